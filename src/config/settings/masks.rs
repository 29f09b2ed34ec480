//! Masks in place of the secrets that cluster.yaml contains: for all output, and back again in a
//! text that was made from that output.
//!
//! A mask is `REDACTED-` and twelve digits. They are a hash of the secret's place, and not of its
//! value, so they reveal nothing and still identify it after its entry was moved or renamed. A mask
//! is valid in a URL and in YAML without quotes, so a masked document is a valid one.
//!
//! The declaration of a key determines which parts of its value are secret (N16), for masks, for
//! the redaction of responses and for the errors of the parser.

use std::cmp::Reverse;
use std::ops::Range;

use super::cluster::{self, hash};
use super::command::quoted;
use super::error::{ConfigError, Location};
use super::keys::{Key, Mapping, Secrecy};
use super::spans::{Spans, Step};
use super::yaml::{self, YamlNode};

const PREFIX: &str = "REDACTED-";
const DIGITS: usize = 12;
/// Stands for a secret in a message.
const HIDDEN: &str = "<secret>";
/// A shorter beginning of a secret would match ordinary words.
const PART_BYTES_MIN: usize = 4;
const UNREADABLE: &str =
    "# This text is not shown: it may contain secrets, and cannot be parsed.\n";
/// Headers whose value is not secret.
const PUBLIC_HEADERS: [&str; 6] =
    ["accept", "accept-language", "cache-control", "content-type", "host", "user-agent"];
/// A name or a request that contains one of these is taken to carry a credential.
const WORDS: [&str; 10] =
    ["pass", "pwd", "token", "secret", "key", "auth", "login", "sig", "cred", "community"];
/// A value in a query that is this long is taken for a token, whatever its name.
const TOKEN_BYTES_MIN: usize = 16;
/// A path of up to this many small letters, such as `/hook`, can be guessed and is no credential.
const WORD_BYTES_MAX: usize = 8;

/// The short options that often take a credential: `-p` of `check_mysql`, `-P` of `check_ldap`,
/// `-a` of `check_http` and `redis-cli`, and `-C`, `-A` and `-X` of `check_snmp`.
const CREDENTIAL_OPTIONS: &str = "pPaACX";
/// Programs, by the start of their name, and the options in which even a number is a password.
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
/// Monitoring Plugins that take no credentials, and use those letters for paths and names.
const WITHOUT_CREDENTIALS: [&str; 4] = ["check_disk", "check_procs", "check_dns", "check_dig"];
/// Long options with a single dash, which are not a short option and its value.
const SINGLE_DASH_OPTIONS: &str = "addr address all auth pass passwd password path port proxy pwd";

/// A text value that has secrets or masks.
struct Scalar {
    /// Where it is in the document, with its quotes.
    span: Range<usize>,
    value: String,
    /// Where its secrets are in `value`, in order, and their masks.
    secrets: Vec<(Range<usize>, String)>,
}

impl Scalar {
    /// The value with each secret replaced by what `new` returns for it and its mask.
    fn with(&self, new: &dyn Fn(&str, &str) -> String) -> String {
        let mut value = self.value.clone();
        for (range, mask) in self.secrets.iter().rev() {
            value.replace_range(range.clone(), &new(&self.value[range.clone()], mask));
        }
        value
    }

    fn secret_texts(&self) -> Vec<String> {
        texts_of(&self.value, self.secrets.iter().map(|(range, _)| range.clone()).collect())
    }
}

/// `body` as output shows it. Everything but its secrets stays as it is.
pub fn masked(body: &str) -> String {
    masked_beside(body, "", "")
}

/// The same for a comparison: `mark` follows the mask of each secret that has another value in
/// `other`.
pub fn masked_beside(body: &str, other: &str, mark: &str) -> String {
    masked_by(scalars, body, other, mark)
}

/// Finds the values with secrets or masks in one kind of file.
type ScalarSearch = fn(&str) -> Option<Vec<Scalar>>;

fn masked_by(scalars: ScalarSearch, body: &str, other: &str, mark: &str) -> String {
    let Some(own) = scalars(body) else { return UNREADABLE.to_owned() };
    let others = scalars(other).unwrap_or_default();
    let mask = |secret: &str, mask: &str| {
        let differs = secret_of(&others, mask).is_some_and(|other| other != secret);
        [mask, if differs { mark } else { "" }].concat()
    };
    rewritten(body, &own, &|scalar| Some(quoted(&scalar.with(&mask))))
}

/// A service file in its usual spelling, as output shows it.
pub fn masked_service(text: &str) -> String {
    masked_service_beside(text, "", "")
}

/// [`masked_beside`] for service files.
pub fn masked_service_beside(text: &str, other: &str, mark: &str) -> String {
    masked_by(service_scalars, text, other, mark)
}

/// The service file `text` with the secrets of `known` in place of their masks. None if `known`
/// lacks the secret of a mask.
pub fn restored_service(text: &str, known: &str) -> Option<String> {
    let text = restored_by(service_scalars, text, known);
    let has_mask = |all: Vec<Scalar>| all.iter().any(|it| find_mask(&it.value).is_some());
    (find_mask(&text).is_none() || !service_scalars(&text).is_none_or(has_mask)).then_some(text)
}

/// `text` with the secrets of `known` in place of their masks. Other masks stay, and
/// `refuse_masks` reports them. A text that a user has edited must also pass
/// [`refuse_moved_masks`](super::destination::refuse_moved_masks).
pub fn restored(text: &str, known: &str) -> String {
    restored_by(scalars, text, known)
}

fn restored_by(scalars: ScalarSearch, text: &str, known: &str) -> String {
    let Some(own) = find_mask(text).and_then(|_| scalars(text)) else { return text.to_owned() };
    let originals = scalars(known).unwrap_or_default();
    let unmask = |part: &str, own_mask: &str| {
        let Some(mask) = find_mask(part) else { return part.to_owned() };
        let mut secret = secret_of(&originals, mask);
        // A text that renames an entry has the masks of the old name when it is applied again.
        if secret.is_none() && mask == part {
            secret = secret_of(&originals, own_mask);
        }
        match secret {
            Some(secret) => part.replace(mask, secret),
            None => part.to_owned(),
        }
    };
    let write = |scalar: &Scalar| Some(scalar.with(&unmask)).filter(|value| *value != scalar.value);
    let safe = rewritten(text, &own, &|scalar| Some(quoted(&write(scalar)?)));
    // An unchanged value keeps its quotes, so that an unchanged text is the same document.
    let faithful = rewritten(text, &own, &|scalar| {
        let value = write(scalar)?;
        let place = scalar.secrets.first().map(|(_, mask)| mask);
        // The small build masks names too, which changes the places below them.
        let masks = [place.map(String::as_str), find_mask(&scalar.value)];
        let is_same = |it: &&Scalar| {
            it.value == value && masks.contains(&it.secrets.first().map(|(_, mask)| mask.as_str()))
        };
        let original = originals.iter().find(is_same);
        Some(original.map_or_else(|| quoted(&value), |it| known[it.span.clone()].to_owned()))
    });
    if yaml::read(&faithful, "") == yaml::read(&safe, "") { faithful } else { safe }
}

/// Makes sure that a mask is never stored as if it were the secret.
pub(super) fn refuse_masks(text: &str, file: &str) -> Result<(), ConfigError> {
    let Some(first) = find_mask(text) else { return Ok(()) };
    let offset = match scalars(text) {
        Some(all) => all.iter().find(|it| find_mask(&it.value).is_some()).map(|it| it.span.start),
        None => text.find(first),
    };
    let Some(offset) = offset else { return Ok(()) };
    Err(ConfigError::new(
        file,
        "this value has the mask of a secret that is not in the committed cluster.yaml",
    )
    .at(Location::of(text, offset))
    .hint("write the secret itself; cluster.yaml in a member's state directory has no masks"))
}

/// Whether a valid document has masks in place of secrets.
pub fn has_masks(body: &str) -> bool {
    refuse_masks(body, "").is_err()
}

/// Whether `text` has exactly the masks of `known`, and no secret of its own. The answer does not
/// depend on the values of the secrets, so it confirms no guess.
pub fn keeps_masks(text: &str, known: &str) -> bool {
    let values = |text: &str| -> Option<Vec<String>> {
        Some(scalars(text)?.into_iter().map(|it| it.value).collect())
    };
    values(text) == values(&masked(known))
}

/// Whether a file with this text has to be private.
pub fn has_secrets(body: &str) -> bool {
    scalars(body).is_none_or(|all| !all.is_empty())
}

fn find_mask(text: &str) -> Option<&str> {
    masks_in(text).next()
}

pub(super) fn masks_in(text: &str) -> impl Iterator<Item = &str> {
    let starts = text.match_indices(PREFIX);
    let masks = starts.filter_map(|(at, _)| text.get(at..at + PREFIX.len() + DIGITS));
    masks.filter(|mask| mask[PREFIX.len()..].bytes().all(|byte| byte.is_ascii_hexdigit()))
}

fn secret_of<'a>(scalars: &'a [Scalar], mask: &str) -> Option<&'a str> {
    scalars.iter().find_map(|scalar| {
        let (range, _) = scalar.secrets.iter().find(|(_, own)| own == mask)?;
        Some(&scalar.value[range.clone()])
    })
}

/// `text` with the YAML that `new` returns, if any, in place of each of its `scalars`.
fn rewritten(text: &str, scalars: &[Scalar], new: &dyn Fn(&Scalar) -> Option<String>) -> String {
    let mut result = String::with_capacity(text.len());
    let mut done = 0;
    for scalar in scalars {
        if let Some(yaml) = new(scalar) {
            result += &text[done..scalar.span.start];
            result += &yaml;
            done = scalar.span.end;
        }
    }
    result + &text[done..]
}

/// None if `text` may have secrets, but cannot be parsed.
fn scalars(text: &str) -> Option<Vec<Scalar>> {
    let mut found = Vec::new();
    let top = cluster::file().top;
    let sections = || top.keys().into_iter().filter(|key| key.has_secrets());
    if !sections().any(|section| text.contains(section.name)) {
        return Some(found);
    }
    let tree = yaml::read(text, "").ok()?;
    if sections().all(|section| tree.at(&[Step::Key(section.name.into())]).is_none()) {
        return Some(found);
    }
    Spans::scan(text, &tree)?.visit_texts(&mut |path, value, span| {
        if !is_in_secret_section(top, path) {
            return;
        }
        let ranges = SecretFinder { top, tree: &tree }.secrets_in(path, value);
        let secrets = with_masks(ranges, &tree, path);
        if !secrets.is_empty() || find_mask(value).is_some() {
            found.push(Scalar { span, value: value.to_owned(), secrets });
        }
    });
    Some(found)
}

/// The same for a service file.
fn service_scalars(text: &str) -> Option<Vec<Scalar>> {
    let top = super::service::file().top;
    let mut found = Vec::new();
    if text.is_empty() {
        return Some(found);
    }
    let tree = yaml::read(text, "").ok()?;
    Spans::scan(text, &tree)?.visit_texts(&mut |path, value, span| {
        let ranges = match is_in_secret_section(top, path) {
            true => SecretFinder { top, tree: &tree }.secrets_in(path, value),
            // Outside of probes, only the arguments of programs can be secret.
            false => in_argument(&previous_items(&tree, path), value),
        };
        let secrets = with_masks(ranges, &tree, path);
        if !secrets.is_empty() || find_mask(value).is_some() {
            found.push(Scalar { span, value: value.to_owned(), secrets });
        }
    });
    Some(found)
}

/// Each secret of the value at `path`, with its mask.
fn with_masks(
    secrets: Vec<Range<usize>>,
    tree: &YamlNode,
    path: &[Step],
) -> Vec<(Range<usize>, String)> {
    let with_mask = |(index, range)| {
        let digits = hash(&format!("{}{index}", place(tree, path))).to_string();
        (range, [PREFIX, &digits[..DIGITS]].concat())
    };
    secrets.into_iter().enumerate().map(with_mask).collect()
}

/// `path` as text, with the name of an entry in place of its index.
fn place(tree: &YamlNode, path: &[Step]) -> String {
    let mut place = String::new();
    for (depth, step) in path.iter().enumerate() {
        let name = tree.at(&path[..=depth]).and_then(|it| it.at(&[Step::Key("name".into())]));
        match (step, name) {
            (Step::Key(key) | Step::Name(key), _) | (_, Some(YamlNode::Text(key))) => place += key,
            (Step::Item(index), _) => place += &index.to_string(),
        }
        place.push('\t');
    }
    place
}

/// Finds the secrets in a parsed file, whose top level has the keys of `top`.
#[derive(Clone, Copy)]
pub(super) struct SecretFinder<'a> {
    pub(super) top: &'a Mapping,
    pub(super) tree: &'a YamlNode,
}

impl SecretFinder<'_> {
    /// The parts of `value`, which is at `path`, that are secret, in order.
    fn secrets_in(self, path: &[Step], value: &str) -> Vec<Range<usize>> {
        let secrecy = secrecy_at(self.top, path);
        if secrecy == Secrecy::Arguments {
            return in_argument(&previous_items(self.tree, path), value);
        }
        in_value(secrecy, value)
    }

    /// The secrets at and below `path`, for redaction.
    pub(super) fn all_at(self, path: &[Step]) -> Vec<String> {
        let below = |step| self.all_at(&[path, &[step]].concat());
        match self.tree.at(path) {
            Some(YamlNode::Text(value)) => texts_of(value, self.secrets_in(path, value)),
            Some(YamlNode::List(items)) => {
                (0..items.len()).map(Step::Item).flat_map(below).collect()
            }
            Some(YamlNode::Table(entries)) => {
                entries.iter().map(|(key, _)| Step::Key(key.clone())).flat_map(below).collect()
            }
            _ => Vec::new(),
        }
    }

    /// `value`, which is at `path`, as an error may quote it. It is invalid, so it may be a whole
    /// command line, or a login before a host.
    pub(super) fn quotable(self, path: &[Step], value: &str) -> String {
        // It is usually a secret that was written in place of its path.
        if path.last().and_then(key_of) == Some("file") && !value.contains('/') {
            return HIDDEN.to_owned();
        }
        let mut secrets = texts_of(value, self.secrets_in(path, value));
        secrets.extend(in_words(&value.split_whitespace().map(str::to_owned).collect::<Vec<_>>()));
        let login = value.rsplit_once('@').filter(|(login, _)| !login.contains("://"));
        secrets.extend(login.and_then(|(login, _)| Some(login.split_once(':')?.1.to_owned())));
        secrets.retain(|secret| !secret.is_empty());
        secrets.iter().fold(value.to_owned(), |text, secret| text.replace(secret, HIDDEN))
    }
}

/// Whether `path` is below a key of `top` that can hold secrets.
pub(super) fn is_in_secret_section(top: &Mapping, path: &[Step]) -> bool {
    path.first().and_then(key_of).and_then(|name| top.get(name)).is_some_and(Key::has_secrets)
}

/// What the key at the end of `path` declares. A key of a later release may be a secret, unless it
/// is in a mapping that has none so far.
pub(super) fn secrecy_at(top: &Mapping, path: &[Step]) -> Secrecy {
    if !is_in_secret_section(top, path) {
        return Secrecy::Plain;
    }
    let names: Vec<_> = path.iter().filter_map(key_of).collect();
    let mut key = top.get(names[0]);
    let mut below = &names[1..];
    while let (Some(mapping), [name, rest @ ..]) = (key.and_then(|key| key.mapping), below)
        && mapping.has_secrets()
    {
        (key, below) = (mapping.get(name), rest);
    }
    match (key.map(|key| key.secrecy), below) {
        (Some(Secrecy::Shown), _) => Secrecy::Shown,
        (Some(Secrecy::Headers), [name]) if is_public_header(name) => Secrecy::Public,
        (Some(Secrecy::Headers), [_]) => Secrecy::Whole,
        _ if names.last() == Some(&"file") => Secrecy::Plain,
        (secrecy, _) => secrecy.unwrap_or(Secrecy::Whole),
    }
}

fn key_of(step: &Step) -> Option<&str> {
    match step {
        Step::Key(key) => Some(key),
        Step::Name(_) | Step::Item(_) => None,
    }
}

/// Whether the value of a header of this name is no secret.
pub fn is_public_header(name: &str) -> bool {
    PUBLIC_HEADERS.iter().any(|public| public.eq_ignore_ascii_case(name))
}

/// The secret parts of a `value` that has no arguments before it, in order.
pub(super) fn in_value(secrecy: Secrecy, value: &str) -> Vec<Range<usize>> {
    let start = match secrecy {
        Secrecy::Shown => return Vec::new(),
        Secrecy::Plain | Secrecy::Public => None,
        Secrecy::Whole | Secrecy::Headers => Some(0),
        Secrecy::IfSensitive => is_sensitive(value).then_some(0),
        Secrecy::UrlPath => path_start(value),
        Secrecy::UnguessableUrlPath => path_start(value).filter(|at| !is_word(&value[*at..])),
        Secrecy::Arguments => return in_argument(&[], value),
    };
    secrets_from(start, value)
}

/// All from `start` on, and the secrets of a URL before that.
fn secrets_from(start: Option<usize>, value: &str) -> Vec<Range<usize>> {
    let mut secrets = in_url(&value[..start.unwrap_or(value.len())]);
    secrets.extend(start.map(|start| start..value.len()));
    secrets.retain(|range| !range.is_empty());
    secrets
}

/// The secrets in the text of cluster.yaml, for redaction. None if it cannot be parsed.
pub fn in_document(body: &str) -> Option<Vec<String>> {
    Some(scalars(body)?.iter().flat_map(Scalar::secret_texts).collect())
}

/// The same for a service file.
pub fn in_service(text: &str) -> Option<Vec<String>> {
    Some(service_scalars(text)?.iter().flat_map(Scalar::secret_texts).collect())
}

/// The same for the contents of a secret file. The scheme and the host of a URL are no secret.
pub fn in_secret_file(contents: &str) -> Vec<String> {
    let is_url = contents.starts_with("https://") || contents.starts_with("http://");
    let secrecy = if is_url { Secrecy::UrlPath } else { Secrecy::Whole };
    texts_of(contents, in_value(secrecy, contents))
}

/// The secrets in the words of a command, or in a URL, for redaction.
pub fn in_words(words: &[String]) -> Vec<String> {
    let words: Vec<_> = words.iter().map(String::as_str).collect();
    let secrets =
        |(index, word): (usize, &&str)| texts_of(word, in_argument(&words[..index], word));
    words.iter().enumerate().flat_map(secrets).collect()
}

/// The `output` of a program without the secrets in its `arguments`. It may have been shortened in
/// the middle of one.
pub fn without_arguments(output: &str, arguments: &[String]) -> String {
    let mut secrets = in_words(arguments);
    secrets.retain(|secret| !secret.is_empty());
    secrets.sort_by_key(|secret| Reverse(secret.len()));
    let mut text = secrets.iter().fold(output.to_owned(), |text, it| text.replace(it, HIDDEN));
    let starts =
        secrets.iter().flat_map(|it| (PART_BYTES_MIN..it.len()).filter_map(|n| it.get(..n)));
    if let Some(length) = starts.filter(|start| text.ends_with(start)).map(str::len).max() {
        text.replace_range(text.len() - length.., HIDDEN);
    }
    text
}

/// The secrets in a `word` of a command, which follows the words `before`. It may be a command line
/// itself: the script of `sh -c`, or a list without its commas.
fn in_argument(before: &[&str], word: &str) -> Vec<Range<usize>> {
    if let start @ Some(_) = argument_start(before, word) {
        return secrets_from(start, word);
    }
    if !word.contains(' ') {
        return secrets_from(None, word);
    }
    let mut secrets = Vec::new();
    let mut earlier = Vec::new();
    let mut at = 0;
    for part in word.split(' ') {
        let bare = part.trim_matches(['"', '\'']);
        let start = at + part.len() - part.trim_start_matches(['"', '\'']).len();
        if !bare.is_empty() {
            let found = secrets_from(argument_start(&earlier, bare), bare);
            secrets.extend(found.into_iter().map(|it| start + it.start..start + it.end));
            earlier.push(bare);
        }
        at += part.len() + 1;
    }
    secrets
}

/// A program may print only the password of `user:password`, or the token of `Bearer token`.
fn texts_of(value: &str, secrets: Vec<Range<usize>>) -> Vec<String> {
    let mut texts = Vec::new();
    for range in secrets {
        let is_login = value[range.end..].starts_with('@');
        let secret = &value[range];
        texts.push(secret.to_owned());
        if is_login && let Some((_, password)) = secret.split_once(':') {
            texts.push(password.to_owned());
        }
        if let Some(token) = secret.strip_prefix("Bearer ") {
            texts.push(token.to_owned());
        }
    }
    texts
}

/// Whether a name or a request is taken to carry a credential.
pub fn is_sensitive(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    WORDS.iter().any(|word| text.contains(word)) || text.contains("redacted-")
}

fn is_word(text: &str) -> bool {
    text.len() <= WORD_BYTES_MAX && text.bytes().all(|byte| byte.is_ascii_lowercase())
}

fn authority(url: &str) -> Option<Range<usize>> {
    let start = url.find("://")? + "://".len();
    Some(start..url[start..].find(['/', '?']).map_or(url.len(), |length| start + length))
}

/// The `@` in the path of `url` that may end a login. A password with a slash makes the user look
/// like the host, as in `http://admin:12/34@db/`. A path such as `/@name` or `/react@18` on a host
/// with a dot and without a port is no such case.
pub fn misread_login_end(url: &str) -> Option<usize> {
    let Range { start, end } = authority(url)?;
    let host = url[start..end].rsplit('@').next()?;
    let path = url[end..].split('?').next()?;
    let at = path.rfind('@').filter(|at| !path[..*at].ends_with('/'))?;
    (host.contains(':') || !host.contains('.')).then_some(end + at)
}

fn path_start(url: &str) -> Option<usize> {
    Some(url.len().min(authority(url)?.end + 1))
}

fn previous_items<'a>(tree: &'a YamlNode, path: &[Step]) -> Vec<&'a str> {
    let Some((Step::Item(index), list)) = path.split_last() else { return Vec::new() };
    let Some(YamlNode::List(items)) = tree.at(list) else { return Vec::new() };
    let text = |item: &'a YamlNode| if let YamlNode::Text(text) = item { &**text } else { "" };
    items[..*index].iter().map(text).collect()
}

/// Where the secret begins in a `word` of a command, which follows the words `before`.
fn argument_start(before: &[&str], word: &str) -> Option<usize> {
    let previous = before.last().copied().unwrap_or_default();
    if previous.starts_with('-') && !previous.contains('=') && is_sensitive(previous) {
        return Some(0);
    }
    named_value_start(word)
        .or_else(|| short_option_start(before, word))
        .or_else(|| login_start(previous, word))
}

/// The value in `--password=VALUE`, `PASSWORD=VALUE` and `X-Token: VALUE`.
fn named_value_start(word: &str) -> Option<usize> {
    let end = word.find(|c: char| !c.is_ascii_alphanumeric() && !"-_.".contains(c))?;
    let separator = ["=", ": "].into_iter().find(|it| word[end..].starts_with(it))?;
    is_sensitive(&word[..end]).then_some(end + separator.len())
}

/// The value in `-p VALUE`, `-vp VALUE` and `-pVALUE`. What an option means depends on the program,
/// so the value is secret unless it is known not to be.
fn short_option_start(before: &[&str], word: &str) -> Option<usize> {
    let name = |program: &&'_ str| program.rsplit('/').next().unwrap_or_default().to_owned();
    if WITHOUT_CREDENTIALS.contains(&&*name(before.first()?)) {
        return None;
    }
    // The program may follow a wrapper such as sudo or negate.
    let runs = |start: &str| before.iter().any(|word| name(word).starts_with(start));
    let is_secret = |option: char, value: &str| {
        PASSWORD_OPTIONS.iter().any(|(program, options)| options.contains(option) && runs(program))
            || CREDENTIAL_OPTIONS.contains(option) && !is_harmless(value)
    };
    let group = before.last()?.strip_prefix('-');
    let group = group.filter(|it| it.len() <= 3 && it.bytes().all(|c| c.is_ascii_alphabetic()));
    if group.and_then(|it| it.chars().next_back()).is_some_and(|option| is_secret(option, word)) {
        return Some(0);
    }
    let option = word.strip_prefix('-')?;
    let is_long = SINGLE_DASH_OPTIONS.split(' ').any(|it| option.split('=').next() == Some(it));
    let (letter, value) = option.split_at_checked(1)?;
    (!is_long && is_secret(letter.chars().next()?, value)).then_some(word.len() - value.len())
}

/// Whether an argument is a port or thresholds, a variable of a template, or the next option.
fn is_harmless(value: &str) -> bool {
    let is_variable =
        value.strip_prefix("{{").is_some_and(|it| it.find("}}") == it.len().checked_sub(2));
    value.split(',').all(|number| number.parse::<u16>().is_ok())
        || is_variable
        || value.starts_with('-') && (value.len() == 2 || value.starts_with("--"))
}

/// The password in `-u USER:PASSWORD`, as curl takes it, and in `-b` of `check_http`.
fn login_start(previous: &str, word: &str) -> Option<usize> {
    let is_login = ["-u", "-U", "-b", "--user", "--proxy-user"].contains(&previous)
        || ["-u", "-U", "-b", "--user=", "--proxy-user="].iter().any(|it| word.starts_with(it));
    if !is_login || word.contains("://") {
        return None;
    }
    let colon = word.find(':').filter(|at| !word[..*at].contains('/'))?;
    Some(colon + 1)
}

/// The user and password of a URL, and the tokens in its query.
fn in_url(url: &str) -> Vec<Range<usize>> {
    let Some(Range { start, end }) = authority(url) else { return Vec::new() };
    let login_end = misread_login_end(url).or_else(|| Some(start + url[start..end].rfind('@')?));
    let mut secrets = Vec::from_iter(login_end.map(|at| start..at));
    let Some((_, query)) = url[end..].split_once('?') else { return secrets };
    let mut next = url.len() - query.len();
    for pair in query.split('&') {
        let (name, value) = pair.split_once('=').unwrap_or(("", pair));
        let end = next + pair.len();
        if is_sensitive(name) || value.len() >= TOKEN_BYTES_MIN {
            secrets.push(end - value.len()..end);
        }
        next = end + 1;
    }
    secrets
}
