//! Heuristics that find credentials in the arguments of a command.
//!
//! `argument_start` tries these forms in order, and the first match decides where the secret
//! starts:
//!
//! 1. The argument after an option with a sensitive name: `--password SECRET`.
//! 2. A value with a sensitive name: `--password=SECRET` or `X-Token: SECRET`.
//! 3. The value of a short option that often takes a credential: `-p SECRET` or `-pSECRET`.
//! 4. The password of a login: `-u USER:SECRET`.
//!
//! The last two forms also match ordinary settings, which `is_setting` recognizes.

use std::cmp::Reverse;
use std::net::IpAddr;
use std::ops::Range;

use quorate_protocol::sorting::SortOn;

use super::finder::{HIDDEN, is_sensitive, secrets_from, texts_of};

/// The minimum length, in bytes, of a partial secret that is redacted at the end of truncated
/// output. A shorter prefix of a secret would match ordinary words.
const PART_BYTES_MIN: usize = 4;

/// The short options that often take a credential: `-p` of `check_mysql`, `-P` of `check_ldap`,
/// `-a` of `check_http` and `redis-cli`, and `-C`, `-A` and `-X` of `check_snmp`.
const CREDENTIAL_OPTIONS: &str = "pPaACX";
/// Short options whose value is always a password, even if it is a number. Each entry is (prefix of
/// the program's name, letters of its password options).
const PASSWORD_OPTIONS: [(&str, &str); 16] = [
    ("check_disk_smb", "p"),
    ("check_hpjd", "C"),
    ("check_ldap", "P"),
    ("check_mssql", "pP"),
    ("check_mysql", "p"),
    ("check_nt", "s"),
    ("check_pgsql", "p"),
    ("check_radius", "p"),
    ("check_smtp", "P"),
    ("check_snmp", "CAX"),
    ("ipmi", "P"),
    ("ldap", "w"),
    ("mysql", "p"),
    ("redis-cli", "a"),
    ("snmp", "cAX"),
    ("sshpass", "p"),
];
/// Programs of the Monitoring Plugins suite that take no credentials. In these programs, the
/// options in `CREDENTIAL_OPTIONS` take paths and names instead.
const WITHOUT_CREDENTIALS: [&str; 4] = ["check_disk", "check_procs", "check_dns", "check_dig"];
/// Long options that are written with a single dash. For example, `-port` must not be read as `-p`
/// with the value `ort`.
const SINGLE_DASH_OPTIONS: &str = "addr address all auth pass passwd password path port proxy pwd";

/// Returns the secrets in the `words` of a command, for redaction. A word may also be a URL.
pub fn in_words(words: &[String]) -> Vec<String> {
    let words: Vec<_> = words.iter().map(String::as_str).collect();
    let secrets =
        |(index, word): (usize, &&str)| texts_of(word, in_argument(&words[..index], word));
    words.iter().enumerate().flat_map(secrets).collect()
}

/// Returns the `words` of a command with the secrets hidden that a name or a URL gives away. Short
/// options are not judged, because to Docker `-p` and `-a` mean no credentials.
pub(crate) fn without_named_secrets(words: &[String]) -> Vec<String> {
    let hide = |(index, word): (usize, &String)| {
        let previous = words[..index].last().map(String::as_str);
        let long_option = previous.filter(|it| it.starts_with("--") && !word.starts_with('-'));
        let secrets = texts_of(word, in_argument(long_option.as_slice(), word));
        let secrets = secrets.into_iter().filter(|secret| !secret.is_empty());
        secrets.fold(word.clone(), |word, secret| word.replace(&secret, HIDDEN))
    };
    words.iter().enumerate().map(hide).collect()
}

/// Returns the `output` of a program with the secrets from its `arguments` hidden. This also covers
/// output that was truncated in the middle of a secret.
pub fn without_arguments(output: &str, arguments: &[String]) -> String {
    let mut secrets = in_words(arguments);
    secrets.retain(|secret| !secret.is_empty());

    // Replace longer secrets first, because one secret may contain another.
    secrets.sort_on(|secret| Reverse(secret.len()));
    let mut text = secrets.iter().fold(output.to_owned(), |text, it| text.replace(it, HIDDEN));

    // If the output was truncated in the middle of a secret, it ends with a prefix of that secret.
    // Hide that prefix too.
    let prefixes =
        secrets.iter().flat_map(|it| (PART_BYTES_MIN..it.len()).filter_map(|n| it.get(..n)));
    if let Some(length) = prefixes.filter(|prefix| text.ends_with(prefix)).map(str::len).max() {
        text.replace_range(text.len() - length.., HIDDEN);
    }

    text
}

/// Returns the byte ranges of the secrets in `word`, one argument of a command. `before` holds the
/// preceding arguments.
///
/// A `word` with spaces is searched as several arguments. It may be the script of `sh -c`, or a
/// YAML list in which the user forgot the commas.
pub(super) fn in_argument(before: &[&str], word: &str) -> Vec<Range<usize>> {
    let secret_start = argument_start(before, word);
    if secret_start.is_some() {
        return secrets_from(secret_start, word);
    }
    if !word.contains(' ') {
        return secrets_from(None, word);
    }

    // Examine each space-separated part, without its quotes, as an argument of its own.
    let mut secrets = Vec::new();
    let mut earlier = Vec::new();
    let mut part_start = 0;
    for part in word.split(' ') {
        let bare = part.trim_matches(['"', '\'']);
        let opening_quotes = part.len() - part.trim_start_matches(['"', '\'']).len();
        let start = part_start + opening_quotes;
        if !bare.is_empty() {
            let found = secrets_from(argument_start(&earlier, bare), bare);
            secrets.extend(found.into_iter().map(|it| start + it.start..start + it.end));
            earlier.push(bare);
        }
        part_start += part.len() + 1;
    }

    secrets
}

/// Returns the offset at which a secret starts in the command argument `word`, if it has one.
/// `before` holds the preceding arguments.
fn argument_start(before: &[&str], word: &str) -> Option<usize> {
    let previous = before.last().copied().unwrap_or_default();
    // After an option such as `--password`, the whole argument is secret.
    if previous.starts_with('-') && !previous.contains('=') && is_sensitive(previous) {
        return Some(0);
    }

    named_value_start(word)
        .or_else(|| short_option_start(before, word))
        .or_else(|| login_start(previous, word))
}

/// Returns the offset of the value in an argument such as `--password=VALUE`, `PASSWORD=VALUE` or
/// `X-Token: VALUE`, if the name suggests a credential.
fn named_value_start(word: &str) -> Option<usize> {
    let end = word.find(|c: char| !c.is_ascii_alphanumeric() && !"-_.".contains(c))?;
    let separator = ["=", ": "].into_iter().find(|it| word[end..].starts_with(it))?;
    is_sensitive(&word[..end]).then_some(end + separator.len())
}

/// Returns the offset of the secret in `word`, if `word` holds the secret value of a short option,
/// as in `-p VALUE`, `-vp VALUE` or `-pVALUE`.
///
/// The meaning of an option depends on the program. To be safe, the value of an option that often
/// takes a credential counts as secret, unless the value is known to be harmless.
fn short_option_start(before: &[&str], word: &str) -> Option<usize> {
    let program = *before.first()?;
    let previous = *before.last()?;
    if WITHOUT_CREDENTIALS.contains(&file_name(program)) {
        return None;
    }

    // `word` may be the value of a preceding short option. Up to three options can be grouped, and
    // the value then belongs to the last one: in `-vp VALUE`, it belongs to `-p`.
    if let Some(letters) = previous.strip_prefix('-')
        && letters.len() <= 3
        && letters.bytes().all(|byte| byte.is_ascii_alphabetic())
        && let Some(letter) = letters.chars().next_back()
        && is_secret_value(before, letter, word)
    {
        return Some(0);
    }

    // The value may also be attached to the option, as in `-pVALUE`. Long options with a single
    // dash, such as `-port`, must not be read that way.
    let option = word.strip_prefix('-')?;
    let is_long = SINGLE_DASH_OPTIONS.split(' ').any(|it| option.split('=').next() == Some(it));
    if is_long {
        return None;
    }

    let (letter, value) = option.split_at_checked(1)?;
    is_secret_value(before, letter.chars().next()?, value).then_some(word.len() - value.len())
}

/// Returns whether `value` is a secret if it is given to the short option `letter`. `before` holds
/// the preceding arguments.
fn is_secret_value(before: &[&str], letter: char, value: &str) -> bool {
    is_password_option(before, letter)
        || (CREDENTIAL_OPTIONS.contains(letter) && !is_harmless(value))
}

fn is_password_option(before: &[&str], letter: char) -> bool {
    PASSWORD_OPTIONS
        .iter()
        .any(|(program, letters)| letters.contains(letter) && runs(before, program))
}

/// Returns whether one of `words` names `program`. The name may follow a wrapper such as `sudo` or
/// the Nagios plugin `negate`.
fn runs(words: &[&str], program: &str) -> bool {
    words.iter().any(|word| file_name(word).starts_with(program))
}

/// Returns the part of `path` after its last slash.
fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or_default()
}

/// Returns whether an option's value is clearly not a credential: a port, a list of thresholds, a
/// `{{template}}` variable, or the next option.
fn is_harmless(value: &str) -> bool {
    let is_numbers = value.split(',').all(|number| number.parse::<u16>().is_ok());
    // The value is a template variable if all of it is a single `{{name}}`, with nothing after the
    // first `}}`.
    let is_variable =
        value.strip_prefix("{{").is_some_and(|it| it.find("}}") == it.len().checked_sub(2));
    let is_option = value.starts_with("--") || (value.starts_with('-') && value.len() == 2);

    is_numbers || is_variable || is_option
}

/// Returns the offset of the password in a `USER:PASSWORD` argument, as for `-u` of curl and `-b`
/// of `check_http`.
fn login_start(previous: &str, word: &str) -> Option<usize> {
    let is_login = ["-u", "-U", "-b", "--user", "--proxy-user"].contains(&previous)
        || ["-u", "-U", "-b", "--user=", "--proxy-user="].iter().any(|it| word.starts_with(it));
    if !is_login || word.contains("://") {
        return None;
    }

    // If there is a slash before the colon, the argument is a path and not `USER:PASSWORD`.
    let colon = word.find(':').filter(|at| !word[..*at].contains('/'))?;
    Some(colon + 1)
}

/// Returns whether `range`, a suspected secret in the argument `word`, is an ordinary setting: an
/// option of the JVM, the name of an application, or a port. `before` holds the preceding arguments.
pub(super) fn is_setting(before: &[&str], word: &str, range: &Range<usize>) -> bool {
    let suspect = &word[range.clone()];
    if suspect.contains([' ', '@', '?']) || is_sensitive(suspect) {
        return false;
    }

    // Find the short option to which the suspect belongs, and the whole value of that option.
    let parts = word[..range.end].split(' ').map(|part| part.trim_matches(['"', '\'']));
    let words: Vec<_> = before.iter().copied().chain(parts).filter(|it| !it.is_empty()).collect();
    let (option, value) = match words[..] {
        [.., last] if last.starts_with('-') && last.len() > suspect.len() => {
            last.split_at_checked(2).unwrap_or_default()
        }
        [.., option, value] => (option, value),
        _ => return false,
    };
    if option.chars().any(|letter| is_password_option(&words, letter)) {
        return false;
    }

    let is_port = |text: &str| text.parse::<u16>().is_ok();
    let host = value.rsplit_once(':').filter(|(_, port)| is_port(port)).map(|(host, _)| host);
    match option {
        "-X" => runs(&words, "java") || is_jvm_tuning(value),
        "-A" => runs(&words, "celery") || value.split(['.', ':']).any(|part| part == "app"),
        "-b" => host.is_some_and(|host| runs(&words, "gunicorn") || is_bind_host(host)),
        // A container publishes a port as `[ADDRESS:]PORT:PORT`.
        "-p" | "-a" => {
            host.is_some_and(|host| host.split(':').all(|it| is_port(it) || is_bind_host(it)))
        }
        _ => false,
    }
}

/// Returns whether `-X` and `value` form an option such as `-Xmx32m` or `-XX:+UseG1GC`.
fn is_jvm_tuning(value: &str) -> bool {
    let size = ["mx", "ms", "mn", "ss"].iter().find_map(|name| value.strip_prefix(name));
    let digits = size.map(|size| size.trim_end_matches(['k', 'K', 'm', 'M', 'g', 'G']));
    value.starts_with("X:") || digits.is_some_and(|digits| digits.parse::<u64>().is_ok())
}

/// Returns whether `host` is an address to listen on, and cannot be the name of a user.
fn is_bind_host(host: &str) -> bool {
    matches!(host, "" | "localhost") || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
}
