//! The command-line parser. It splits the arguments into command, flags and operands, and passes
//! them to that command's own parser. It does not access files, sockets or the environment, except
//! that a hint may look up the init system.

use std::ffi::OsString;
use std::path::PathBuf;

use quorate_settings::paths::Flags;
use quorate_settings::suggest::nearest;
use quorate_system::installation::with_paths;

use crate::args::{Args, UsageError};
use crate::command::{
    Access, Action, CommandGroup, CommandSpec, Flag, GLOBAL_FLAGS, Operand, print,
};
use crate::commands::Group;
use crate::{alias, guesses, help};

/// The maximum length of a Unix socket path: the size of `sun_path`, less the terminating NUL.
const SOCKET_PATH_BYTES_MAX: usize = 107;

/// A valid command line.
pub struct Invocation {
    /// The name of the command.
    pub command: &'static str,
    pub access: Access,
    /// The global flags that select the files, the socket or the remote host.
    pub paths: Flags,
    pub action: Action,
}

/// Parses the program's arguments, excluding the program name.
pub fn parse(words: impl IntoIterator<Item = OsString>) -> Result<Invocation, UsageError> {
    let words: Vec<OsString> = words.into_iter().collect();
    invocation(words.clone()).map_err(|error| error.advising(guesses::advice(&words)))
}

/// Parses the global flags, and then runs the command's own parser.
fn invocation(words: Vec<OsString>) -> Result<Invocation, UsageError> {
    let CommandLine { spec, group, mut args } = sort(words)?;
    let paths = Flags {
        host: host(spec, &mut args)?,
        operator_key: args.path("operator-key")?,
        home: args.path("home")?,
        config: args.path("config")?,
        state_dir: args.path("state-dir")?,
        socket: socket(&mut args)?,
    };

    if args.has("help") {
        let topic = args.command.or(group.map(|group| group.name));
        let page = topic.and_then(help::explain).unwrap_or_else(help::overview);
        let action = print(with_paths(&page))?;
        return Ok(Invocation { command: "help", access: Access::Local, paths, action });
    }
    if args.has("version") {
        let action = print(help::version())?;
        return Ok(Invocation { command: "version", access: Access::Local, paths, action });
    }

    let spec = spec.ok_or_else(|| args.missing_command())?;
    let access = access_of(spec, &args);
    let action = (spec.parse)(&mut args)?;
    Ok(Invocation { command: spec.name, access, paths, action })
}

/// A command line, split into command, flags and operands.
#[derive(Default)]
pub struct CommandLine {
    spec: Option<&'static CommandSpec>,
    /// The command group, if the line names a group such as `service` without a subcommand.
    group: Option<&'static Group>,
    pub args: Args,
}

/// Splits `words` into command, flags and operands, according to the command table.
pub fn sort(words: impl IntoIterator<Item = OsString>) -> Result<CommandLine, UsageError> {
    let mut line = CommandLine::default();
    let words: Vec<OsString> = words.into_iter().collect();

    // Resolve the command's name first, because it may be an alias or consist of two words. The
    // parsing loop below must skip the words of the name, and counts them down in `name_words`.
    let (name, mut name_words) = match alias::resolve(&words) {
        Some(command) => (command.name, command.words),
        None => (String::new(), 0),
    };

    let mut parser = lexopt::Parser::from_args(&words);
    loop {
        if line.is_at_trailing_args() {
            let rest = parser.raw_args().map_err(|error| line.args.error(error.to_string()))?;
            line.args.operands.extend(rest);

            // Record whether the user has put `--` directly before the other program's name.
            let own_words = &words[..words.len() - line.args.operands.len()];
            line.args.has_separator = own_words.last().is_some_and(|word| word == "--");
            return Ok(line);
        }
        if line.takes_program()
            && let Some(mut rest) = parser.try_raw_args()
            && rest.next_if(|word| word == "--").is_some()
        {
            line.args.has_separator = true;
            line.args.program.extend(rest);
            return Ok(line);
        }

        match parser.next().map_err(|error| line.args.error(error.to_string()))? {
            None => break,
            Some(lexopt::Arg::Short(short)) => {
                let long = line.long_of(short)?;
                line.take_flag(long, &mut parser)?;
            }
            Some(lexopt::Arg::Long(long)) => {
                let long = long.to_owned();
                line.take_flag(&long, &mut parser)?;
            }
            Some(lexopt::Arg::Value(_)) if name_words > 0 => {
                name_words -= 1;
                line.select(&name)?;
            }
            Some(lexopt::Arg::Value(word)) => line.take_operand(word)?,
        }
    }

    // A group without a subcommand is valid only with `--help`.
    match line.group {
        Some(group) if !line.args.has("help") => {
            let subcommands: Vec<_> = group.commands().map(|(_, second, _)| second).collect();
            let message =
                format!("{} needs a subcommand: {}", group.name, subcommands.join(" or "));
            Err(line.args.error(message))
        }
        Some(_) | None => Ok(line),
    }
}

impl CommandLine {
    /// Returns whether the remaining words are arguments for another program, and must not be
    /// parsed. For a command such as `run`, that is the case after the program's name. For an
    /// internal command, it is the case right after the command's own name.
    fn is_at_trailing_args(&self) -> bool {
        self.spec.is_some_and(|spec| match spec.operand {
            Operand::Trailing(_) => {
                spec.group == CommandGroup::Internal || !self.args.operands.is_empty()
            }
            Operand::None
            | Operand::One(_)
            | Operand::Optional(_)
            | Operand::Two(..)
            | Operand::OneOrTwo(..)
            | Operand::OneThenMany(..)
            | Operand::Many(_)
            | Operand::ManyThenProgram(..) => false,
        })
    }

    /// Returns whether a `--` ends the operands, and begins the command line of another program.
    fn takes_program(&self) -> bool {
        self.spec.is_some_and(|spec| matches!(spec.operand, Operand::ManyThenProgram(..)))
    }

    /// Returns the flags that are valid at this point: those of the command, if it is already
    /// known, and the global ones.
    fn flags_here(&self) -> impl Iterator<Item = &'static Flag> {
        self.spec.map_or(&[][..], |spec| spec.flags).iter().chain(GLOBAL_FLAGS)
    }

    /// Returns the long name of the flag `-short`.
    fn long_of(&self, short: char) -> Result<&'static str, UsageError> {
        let flag = self.flags_here().find(|flag| flag.short == Some(short));
        flag.map(|flag| flag.long).ok_or_else(|| self.args.error(format!("unknown flag -{short}")))
    }

    /// Records the flag `long`, and reads its value from `parser` if it takes one.
    fn take_flag(&mut self, long: &str, parser: &mut lexopt::Parser) -> Result<(), UsageError> {
        let Some(flag) = self.flags_here().find(|flag| flag.long == long) else {
            // Suggest a similar flag. Failing that, suggest `KEY=VALUE` if the command accepts such
            // operands.
            let meant = nearest(long, self.flags_here().map(|flag| flag.long));
            let takes_keys = self
                .spec
                .is_some_and(|spec| matches!(spec.operand, Operand::OneThenMany(_, "KEY=VALUE")));
            let as_key = takes_keys.then(|| format!("{long}=VALUE"));
            let meant = meant.map(|meant| format!("--{meant}")).or(as_key);
            return Err(self.args.error(format!("unknown flag --{long}")).suggesting(meant));
        };

        let value = match flag.value {
            Some(_) => parser.value().map_err(|error| self.args.error(error.to_string()))?,
            None => OsString::new(),
        };
        let value = as_typed(value);
        match self.args.flags.get_mut(flag.long) {
            None => drop(self.args.flags.insert(flag.long, value)),
            Some(list) if flag.is_repeatable => list.extend([",".into(), value]),
            Some(_) => return Err(self.args.error(format!("--{long} is given twice"))),
        }
        Ok(())
    }

    /// Selects the command or group called `name`. Aliases must already be resolved.
    fn select(&mut self, name: &str) -> Result<(), UsageError> {
        self.spec = help::find(name);
        self.group = help::find_group(name);
        self.args.command = self.spec.map(|spec| spec.name);
        if self.spec.is_some() || self.group.is_some() {
            return Ok(());
        }

        if let Some(answer) = help::full_build_refusal(name) {
            return Err(self.args.error(answer));
        }
        Err(self.args.error(format!("unknown command {name}")).suggesting(help::nearest_name(name)))
    }

    /// Records `word` as the next operand. Fails if the command takes no further operand.
    fn take_operand(&mut self, word: OsString) -> Result<(), UsageError> {
        let max_operands = match self.spec.map_or(Operand::None, |spec| spec.operand) {
            Operand::None => 0,
            Operand::One(_) | Operand::Optional(_) => 1,
            Operand::Two(..) | Operand::OneOrTwo(..) => 2,
            Operand::OneThenMany(..)
            | Operand::Many(_)
            | Operand::Trailing(_)
            | Operand::ManyThenProgram(..) => usize::MAX,
        };

        if self.args.operands.len() == max_operands {
            return Err(self.args.error(format!("unexpected argument {}", word.to_string_lossy())));
        }
        self.args.operands.push(as_typed(word));
        Ok(())
    }
}

/// Removes the zero-width space that follows each `@` in a chat message, where it prevents a
/// mention. A name such as `postgresql@15-main` can thus be pasted from an alert.
fn as_typed(word: OsString) -> OsString {
    word.into_string().map_or_else(|word| word, |text| text.replace("@\u{200b}", "@").into())
}

/// Returns what the command operates on. A command that normally only reads local files changes the
/// cluster if it is given `--apply`.
fn access_of(spec: &CommandSpec, args: &Args) -> Access {
    if args.has("apply") { Access::Remote } else { spec.access }
}

/// Returns the value of `--host`, after checking that `--host` and `--operator-key` suit the
/// command and the other flags.
///
/// A command that works only locally rejects both flags. Ignoring them would make the command act
/// on the wrong machine.
fn host(spec: Option<&CommandSpec>, args: &mut Args) -> Result<Option<String>, UsageError> {
    let host = args.text("host")?;
    let Some(spec) = spec else { return Ok(host) };
    if args.has("help") {
        return Ok(host);
    }

    let path_flag =
        ["socket", "config", "state-dir", "home"].into_iter().find(|flag| args.has(flag));
    let has_key_flag = args.has("operator-key");

    // For a command about the whole cluster, any node in the operator's key file can be contacted.
    // A command about one node can run remotely only if `--host` names that node.
    let access = access_of(spec, args);
    let is_about_cluster = matches!(access, Access::Remote | Access::View);
    let is_about_node = access == Access::Node;

    let message = match (&host, path_flag) {
        (None, _) if has_key_flag && is_about_node => {
            format!("{} is about one node: name it with --host", spec.name)
        }
        (None, _) if has_key_flag && !is_about_cluster => {
            format!("{} works on this machine only: run it without --operator-key", spec.name)
        }
        (None, Some(flag)) if has_key_flag => {
            format!("use either --operator-key or --{flag}")
        }
        (Some(_), _) if !is_about_cluster && !is_about_node => {
            format!("{} works on this machine only: run it on the node, without --host", spec.name)
        }
        (Some(_), Some(flag)) => format!("use either --host or --{flag}"),
        (Some(host), None) if host.is_empty() || host.contains('/') => {
            "--host must be the name of a node, or HOST[:PORT]".to_owned()
        }
        _ => return Ok(host),
    };
    Err(args.error(message))
}

/// Returns the value of `--socket`. Fails if the path is too long for a Unix socket.
fn socket(args: &mut Args) -> Result<Option<PathBuf>, UsageError> {
    let path = args.path("socket")?;
    let bytes = path.as_ref().map_or(0, |path| path.as_os_str().len());
    if bytes > SOCKET_PATH_BYTES_MAX {
        return Err(args.error(format!(
            "--socket has {bytes} bytes, but the path of a socket can have at most \
                 {SOCKET_PATH_BYTES_MAX}: use a shorter one"
        )));
    }
    Ok(path)
}
