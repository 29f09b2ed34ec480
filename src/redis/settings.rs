//! The settings file of the recipe. Every task reads that file and the server's configuration, so a
//! change needs no reload.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;
use std::sync::LazyLock;
use std::time::Duration;

use quorate_health::command::{CommandRunner, ProbeCommand};
use quorate_supervisor::oneshot::ExitStatus;
use quorate_system::poll::Deadline;
use quorate_wire::environment;

use super::client::RedisError;
use super::server_config::ServerConfig;

const CONFIG_DEFAULT: &str = "/etc/redis/redis.conf";
/// The variables of the settings file that have an effect.
const VARIABLES: [&str; 6] =
    ["servers", "config", "cli", "PATH", "REDISCLI_AUTH", "VALKEYCLI_AUTH"];
/// How long a shell may take to evaluate the settings file.
const SHELL_TIMEOUT: Duration = Duration::from_secs(20);
/// Where that shell reads the settings. As an argument, they would show a password to every user.
const SHELL_INPUT: &str = "/proc/self/fd/0";

/// Runs those shells. It lasts as long as a resident probe, and reaps what they leave behind.
static SHELLS: LazyLock<CommandRunner> = LazyLock::new(CommandRunner::default);

type Variables = BTreeMap<String, String>;

pub struct RedisSettings {
    /// The hosts of all servers, including this machine's.
    pub(crate) servers: Vec<String>,
    path: String,
    /// The path of the server's configuration.
    pub(super) config_path: String,
    pub(crate) config: ServerConfig,
    /// Empty if the servers need none.
    pub(crate) password: Vec<u8>,
}

impl RedisSettings {
    pub fn read(path: &Path) -> Result<Self, String> {
        let file = path.display();
        let variables = read_variables(path).map_err(|why| format!("cannot read {file}: {why}"))?;
        let variable = |name| variables.get(name).map(String::as_str).filter(|it| !it.is_empty());

        // Error messages quote these two values, so they must not contain a password.
        for name in ["servers", "config"] {
            if variable(name).is_some_and(|value| value.contains("CLI_AUTH=")) {
                return Err(format!(
                    "`{name}` in {file} contains another setting: check the quotes"
                ));
            }
        }

        let hosts = variable("servers").unwrap_or_default().replace(',', " ");
        let servers: Vec<String> = hosts.split_whitespace().map(str::to_owned).collect();
        if servers.is_empty() {
            return Err(format!("{file} names no `servers`: see redis.md"));
        }
        if let Some(cli) = variable("cli")
            && is_wrapper(cli, variable("PATH").unwrap_or(environment::PATH))
        {
            return Err(format!(
                "`cli` in {file} names a wrapper, which quorate cannot use: remove `cli` if `port` \
                 and `requirepass` suffice to connect"
            ));
        }

        let config_path = variable("config").unwrap_or(CONFIG_DEFAULT).to_owned();
        let config = ServerConfig::read(Path::new(&config_path)).map_err(|error| {
            format!("cannot read {config_path}: {error}; check `config` in {file}")
        })?;

        let mut password = config.password.clone();
        if password.is_empty() {
            // These are the variables of the standard clients (see their `--help`).
            let given = variable("VALKEYCLI_AUTH").or(variable("REDISCLI_AUTH"));
            password = given.unwrap_or_default().into();
        }
        Ok(Self { servers, path: file.to_string(), config_path, config, password })
    }

    /// Returns the message for an error of this machine's server.
    pub(crate) fn explain(&self, error: &RedisError) -> String {
        let Self { path, config_path, config, .. } = self;
        if config.port == 0 {
            return format!(
                "the server has `port 0`, and quorate uses neither TLS nor a Unix socket: set a \
                 `port` in {config_path}, and restart the server"
            );
        }
        let RedisError::Rejected(reply) = error else {
            return format!("the server does not answer: {error}");
        };

        let advice = if reply.starts_with("NOPERM") {
            format!("allow the user `default` all commands and keys in the ACL: {reply}")
        } else if reply.starts_with("NOAUTH") && config.has_acl {
            let (name, file) = if config.password.is_empty() {
                ("REDISCLI_AUTH", path)
            } else {
                ("requirepass", config_path)
            };
            format!(
                "an ACL defines the user `default`: switch that user on, and set `{name}` in \
                 {file} to its password"
            )
        } else {
            format!("compare it with {config_path}: {reply}")
        };
        format!("the server rejects quorate: {advice}")
    }
}

/// Reads the settings file, which has the syntax of the shell. A shell is started only if the file
/// has more than comments and literal assignments.
fn read_variables(path: &Path) -> io::Result<Variables> {
    let bytes = fs::read(path)?;
    let saved = String::from_utf8_lossy(&bytes);
    let text = saved.trim_start_matches('\u{feff}');
    let lines = text.lines().map(str::trim).filter(|it| !it.is_empty() && !it.starts_with('#'));

    match lines.map(literal_assignment).collect() {
        Some(variables) => Ok(variables),
        None => evaluate(&text.replace("\r\n", "\n")),
    }
}

/// Parses `NAME=VALUE`, unless a shell might do more with `line` than remove a pair of quotes.
pub fn literal_assignment(line: &str) -> Option<(String, String)> {
    let (name, word) = line.split_once('=')?;
    let quoted = ['"', '\''].into_iter().find_map(|it| word.strip_circumfix(it, it));
    let value = quoted.unwrap_or(word);

    let punctuation = if quoted.is_some() { "._-:/%, " } else { "._-:/%," };
    let is_literal = value.chars().all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c));
    (is_literal && VARIABLES.contains(&name)).then(|| (name.to_owned(), value.to_owned()))
}

/// Runs `text` in a shell, and returns the values of `VARIABLES`.
fn evaluate(text: &str) -> io::Result<Variables> {
    let values = VARIABLES.map(|name| format!(r#""${{{name}-}}""#)).join(" ");
    let script = format!(
        r#"servers= config={CONFIG_DEFAULT} cli=; . "$1" >/dev/null; printf '%s\0' {values}"#
    );
    let argv = &["/bin/sh", "-eufc", &script, "sh", SHELL_INPUT].map(str::to_owned);
    let inherited: Vec<_> = std::env::vars_os()
        .map(|(name, value)| (name.display().to_string(), value.display().to_string()))
        .collect();

    let stdin = text.as_bytes();
    let command = ProbeCommand { argv, environment: &inherited, stdin, account: None };
    let ran = SHELLS.run_until(command, Deadline::after(SHELL_TIMEOUT));

    let printed = String::from_utf8_lossy(&ran.stdout);
    if ran.end != ExitStatus::Code(0) || printed.matches('\0').count() != VARIABLES.len() {
        // The shell's own message may quote a password.
        let line = failed_line(&String::from_utf8_lossy(&ran.stderr), SHELL_INPUT);
        let place = line.map_or("before its end".to_owned(), |it| format!("at line {it}"));
        return Err(io::Error::other(format!(
            "the shell has stopped {place}: write each setting as NAME='VALUE', without spaces \
             around `=`"
        )));
    }
    let pairs = VARIABLES.into_iter().zip(printed.split('\0'));
    Ok(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
}

/// Returns the number of the line of `file` that a shell has complained about. dash writes
/// `sh: 2: FILE: …`, and bash and BusyBox write `FILE: line 2: …`.
fn failed_line(complaint: &str, file: &str) -> Option<u32> {
    let (before, after) = complaint.lines().find_map(|line| line.split_once(file))?;
    let numbered = after.strip_prefix(": line ").or(before.strip_prefix("sh: "))?;
    numbered.split_once(':')?.0.parse().ok()
}

/// Returns whether `cli` is anything but a standard client, which need not be installed. A wrapper
/// may add TLS or a user, or lead to another server, so it must not be ignored.
fn is_wrapper(cli: &str, search_path: &str) -> bool {
    // Some distributions put the version into the name, as in redis6-cli.
    let name = cli.rsplit('/').next().unwrap_or(cli).replace(|c: char| c.is_ascii_digit(), "");
    if !matches!(name.as_str(), "redis-cli" | "valkey-cli" | "keydb-cli") {
        return true;
    }

    // If `cli` is absolute, `join` discards the directory.
    let mut candidates = search_path.split(':').map(|directory| Path::new(directory).join(cli));
    let Some(program) = candidates.find(|path| path.is_file()) else { return false };

    let mut magic = [0; 4];
    let read = File::open(program).and_then(|mut file| file.read_exact(&mut magic));
    read.is_err() || magic != *b"\x7fELF"
}
