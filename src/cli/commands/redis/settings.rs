//! The settings file of the recipe, and the directives that it needs from the server's
//! configuration. Every task reads both files, so a change needs no reload.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;
use std::sync::LazyLock;
use std::time::Duration;

use quorate_config::wire::environment;
use quorate_node::probes::command::{CommandRunner, ProbeCommand};
use quorate_supervisor::oneshot::{ExitStatus, last_line};
use quorate_system::poll::Deadline;

/// The arguments of REPLICAOF for an address at which nothing listens.
pub(super) const NOWHERE: [&str; 2] = ["127.0.0.1", "1"];
const CONFIG_DEFAULT: &str = "/etc/redis/redis.conf";
const PORT_DEFAULT: u16 = 6379;
/// The variables of the settings file that have an effect.
const VARIABLES: [&str; 6] =
    ["servers", "config", "cli", "PATH", "REDISCLI_AUTH", "VALKEYCLI_AUTH"];
/// How long a shell may take to evaluate the settings file.
const SHELL_TIMEOUT: Duration = Duration::from_secs(20);

/// Runs those shells. It lasts as long as a resident probe, and reaps what they leave behind.
static SHELLS: LazyLock<CommandRunner> = LazyLock::new(CommandRunner::default);

type Variables = BTreeMap<String, String>;

pub(crate) struct RedisSettings {
    /// The hosts of all servers, including this machine's.
    pub(crate) servers: Vec<String>,
    /// The path of the server's configuration.
    pub(super) config: String,
    /// The port of all servers.
    pub(crate) port: u16,
    /// Empty if the servers need none.
    pub(crate) password: Vec<u8>,
    /// Whether the server starts as a replica of `NOWHERE`.
    pub(crate) starts_detached: bool,
    /// Whether a replica without a link answers reads.
    pub(crate) serves_stale_data: bool,
}

impl RedisSettings {
    pub(crate) fn read(path: &Path) -> Result<Self, String> {
        let file = path.display();
        let variables = read_variables(path).map_err(|why| format!("cannot read {file}: {why}"))?;
        let variable = |name| variables.get(name).map(String::as_str).filter(|it| !it.is_empty());

        let hosts = variable("servers").unwrap_or_default().split_whitespace();
        let servers: Vec<String> = hosts.map(str::to_owned).collect();
        if servers.is_empty() {
            return Err(format!("{file} names no `servers`: see redis.md"));
        }
        if let Some(cli) = variable("cli")
            && is_wrapper(cli, variable("PATH").unwrap_or(environment::PATH))
        {
            return Err(format!(
                "`cli` in {file} names a wrapper, which quorate cannot use: remove `cli` if `port` \
                 and `requirepass` suffice to connect, or keep the quorate-redis of 1.0.0"
            ));
        }

        let config = variable("config").unwrap_or(CONFIG_DEFAULT);
        let mut settings = Self {
            servers,
            config: config.to_owned(),
            port: PORT_DEFAULT,
            password: Vec::new(),
            starts_detached: false,
            serves_stale_data: true,
        };
        settings
            .read_directives()
            .map_err(|error| format!("cannot read {config}: {error}; check `config` in {file}"))?;

        // The clients read these variables (see their `--help`), so a file for 1.0.0 may set one.
        if settings.password.is_empty() {
            let password = variable("VALKEYCLI_AUTH").or(variable("REDISCLI_AUTH"));
            settings.password = password.unwrap_or_default().into();
        }
        Ok(settings)
    }

    /// Reads the server's configuration, without its includes. The last value of a directive
    /// counts (`loadServerConfigFromString` in config.c).
    fn read_directives(&mut self) -> io::Result<()> {
        let mut file = BufReader::new(File::open(&self.config)?);

        while let Some(first) = file.fill_buf()?.first() {
            // The shipped file has thousands of comment lines, and every probe reads it.
            if matches!(first, b'#' | b'\n') {
                file.skip_until(b'\n')?;
                continue;
            }

            let mut line = Vec::new();
            file.read_until(b'\n', &mut line)?;
            line.retain(|byte| *byte != b'"');
            let Some(space) = line.iter().position(|byte| *byte == b' ') else { continue };

            let value = line[space..].trim_ascii();
            match &line[..space] {
                b"port" => {
                    let port = String::from_utf8_lossy(value).parse();
                    self.port = port.map_err(|_| io::Error::other("`port` is invalid"))?;
                }
                b"requirepass" => self.password = value.to_vec(),
                b"replicaof" => self.starts_detached = value == NOWHERE.join(" ").as_bytes(),
                b"replica-serve-stale-data" => self.serves_stale_data = value != b"no",
                _ => {}
            }
        }
        Ok(())
    }
}

/// Reads the settings file, which has the syntax of the shell. A shell is started only if the file
/// has more than comments and literal assignments.
fn read_variables(path: &Path) -> io::Result<Variables> {
    let bytes = fs::read(path)?;
    let text = String::from_utf8_lossy(&bytes);
    let lines = text.lines().map(str::trim).filter(|it| !it.is_empty() && !it.starts_with('#'));

    match lines.map(literal_assignment).collect() {
        Some(variables) => Ok(variables),
        None => evaluate(path),
    }
}

/// Parses `NAME=VALUE`, unless a shell might do more with `line` than remove a pair of quotes.
fn literal_assignment(line: &str) -> Option<(String, String)> {
    let (name, word) = line.split_once('=')?;
    let quoted = ['"', '\''].into_iter().find_map(|it| word.strip_prefix(it)?.strip_suffix(it));
    let value = quoted.unwrap_or(word);

    let punctuation = if quoted.is_some() { "._-:/% " } else { "._-:/%" };
    let is_literal = value.chars().all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c));
    (is_literal && VARIABLES.contains(&name)).then(|| (name.to_owned(), value.to_owned()))
}

/// Runs the file in a shell, and returns the values of `VARIABLES`.
fn evaluate(path: &Path) -> io::Result<Variables> {
    let values = VARIABLES.map(|name| format!(r#""${{{name}-}}""#)).join(" ");
    let script = format!(
        r#"servers= config={CONFIG_DEFAULT} cli=; . "$1" >/dev/null; printf '%s\0' {values}"#
    );
    let file = std::path::absolute(path)?.display().to_string();
    let argv = &["/bin/sh", "-eufc", &script, "sh", &file].map(str::to_owned);
    let inherited: Vec<_> = std::env::vars_os()
        .map(|(name, value)| (name.display().to_string(), value.display().to_string()))
        .collect();

    let command = ProbeCommand { argv, environment: &inherited, ..ProbeCommand::default() };
    let ran = SHELLS.run_until(command, Deadline::after(SHELL_TIMEOUT));

    let printed = String::from_utf8_lossy(&ran.stdout);
    if ran.end != ExitStatus::Code(0) || printed.matches('\0').count() != VARIABLES.len() {
        let why = last_line(&ran.stderr).unwrap_or("the shell has not reached its end".to_owned());
        return Err(io::Error::other(why));
    }
    let pairs = VARIABLES.into_iter().zip(printed.split('\0'));
    Ok(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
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
