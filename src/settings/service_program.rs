//! Parser for the keys that only a `command` step of a service has.

use std::collections::BTreeMap;

use quorate_protocol::runner::program::{ProgramSetup, SignalTarget, StopRequest, StopSignal};

use super::env_file::check_name;
use super::error::ConfigError;
use super::keys::{Shape, Type, choice, column_of, keys, text};
use super::reader::{Field, Table};

/// The maximum total length of the names and values in `env`. They are sent to the program's
/// supervisor in one message.
const ENV_BYTES_MAX: usize = 8192;

const PATH: Type<String> = text("an absolute path", path);
const SIGNAL_NAMES: [&str; StopSignal::NAMED.len()] = column_of!(StopSignal::NAMED, 0);
const SIGNAL: Type<StopSignal> = Type::choice(&SIGNAL_NAMES, |field, _| signal(field));

keys! {
    pub(super) struct ProgramKeys {
        /// The working directory of `command`.
        dir: Option<String> = PATH.without("the root directory"),
        /// Variables for `command`. Put passwords into `env_file` instead.
        env: BTreeMap<String, String> =
            text("a mapping of at most 64 names and 8192 bytes", variables)
                .shape(Shape::Pairs)
                .or_empty(),
        /// A file with variables for `command`, as for systemd's `EnvironmentFile=`. It is read at
        /// each start, and takes precedence over `env`.
        env_file: Option<String> = PATH,
        /// A file to which the output of `command` is appended. It is opened as `user`.
        log: Option<String> = PATH.without("the log of the service runner"),
        /// The signal that asks `command` to stop.
        signal: StopSignal = SIGNAL.or("TERM"),
        /// Which processes of `command` get `signal`: all, or only the one that quorate started.
        signal_to: SignalTarget =
            choice!["all" => SignalTarget::All, "first" => SignalTarget::First].or("all"),
    }
}

pub(super) fn read(step: &Table<'_>) -> Result<(ProgramSetup, StopRequest), ConfigError> {
    let ProgramKeys { dir, env, env_file, log, signal, signal_to } = ProgramKeys::read(step)?;
    let setup = ProgramSetup { dir, env, env_file, log, ..ProgramSetup::default() };
    Ok((setup, StopRequest { signal, to: signal_to }))
}

/// Rejects these keys in a script step. Its output appears in the status, and its `stop` has to
/// work even if a directory or a file has gone.
pub(super) fn refuse_keys(step: &Table<'_>) -> Result<(), ConfigError> {
    let mut names = ProgramKeys::KEYS.iter().map(|key| key.name);
    let Some(name) = names.find(|name| step.find(name).is_some()) else { return Ok(()) };

    let problem = step.problem_with(name, format!("only a step with `command` can have `{name}`"));
    Err(problem.hint("do this in the programs of `start` and `stop`"))
}

fn path(field: &Field<'_>) -> Result<String, ConfigError> {
    field.absolute_path()?;
    without_zero_byte(field, field.text()?)
}

fn signal(field: &Field<'_>) -> Result<StopSignal, ConfigError> {
    StopSignal::named(&field.literal()?).ok_or_else(|| {
        field.invalid("a signal for stopping", &format!("valid values: {}", StopSignal::names()))
    })
}

fn variables(field: &Field<'_>) -> Result<BTreeMap<String, String>, ConfigError> {
    let entries = field.entries().map_err(|error| {
        error.hint("write env: {NAME: VALUE}, or run.env.NAME=VALUE on the command line")
    })?;

    let mut variables = BTreeMap::new();
    for (name, value) in entries {
        check_name(name).map_err(|why| value.problem(format!("{}: {why}", field.name())))?;
        variables.insert(name.to_owned(), without_zero_byte(&value, value.exact_text()?)?);
    }

    let bytes: usize = variables.iter().map(|(name, value)| name.len() + value.len()).sum();
    if bytes > ENV_BYTES_MAX {
        let message = format!("{} is longer than {ENV_BYTES_MAX} bytes", field.name());
        return Err(field.problem(message).hint("move the variables to an `env_file`"));
    }
    Ok(variables)
}

fn without_zero_byte(field: &Field<'_>, text: &str) -> Result<String, ConfigError> {
    if text.contains('\0') {
        return Err(field.problem(format!("{} contains a zero byte", field.name())));
    }
    Ok(text.to_owned())
}
