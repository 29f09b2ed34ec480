//! Parser for command lines: sorts the words into command, flags and operands, and passes them to
//! the parser of that command. It reads no file, socket or environment.

use std::ffi::OsString;
use std::path::PathBuf;

use quorate_config::settings::paths::Flags;
use quorate_config::settings::suggest::nearest;
use quorate_system::installation::with_paths;

use crate::alias;
use crate::args::{Args, UsageError};
use crate::command::{
    Access, Action, CommandGroup, CommandSpec, Flag, GLOBAL_FLAGS, Operand, print,
};
use crate::commands::Group;
use crate::guesses;
use crate::help;

/// Longest path of a socket, in bytes.
const SOCKET_PATH_BYTES_MAX: usize = 107;

/// A valid command line.
pub struct Invocation {
    /// The name of the command.
    pub command: &'static str,
    pub access: Access,
    /// Paths from the command line.
    pub paths: Flags,
    pub action: Action,
}

/// Parses the words after the program's name.
pub fn parse(words: impl IntoIterator<Item = OsString>) -> Result<Invocation, UsageError> {
    let words: Vec<OsString> = words.into_iter().collect();
    invocation(words.clone()).map_err(|error| error.advising(guesses::advice(&words)))
}

fn invocation(words: Vec<OsString>) -> Result<Invocation, UsageError> {
    let CommandLine { spec, group, mut args } = sort(words)?;
    let paths = Flags {
        host: host(spec, &mut args)?,
        operator_key: args.path("operator-key")?,
        config: args.path("config")?,
        state_dir: args.path("state-dir")?,
        socket: socket(&mut args)?,
    };
    let (command, access, action) = if args.has("help") {
        let topic = args.command.or(group.map(|group| group.name));
        (
            "help",
            Access::Local,
            match topic.and_then(help::explain) {
                Some(page) => print(with_paths(&page))?,
                None => print(with_paths(&help::overview()))?,
            },
        )
    } else if args.has("version") {
        ("version", Access::Local, print(help::version())?)
    } else {
        let spec = spec.ok_or_else(|| args.missing_command())?;
        (spec.name, access_of(spec, &args), (spec.parse)(&mut args)?)
    };
    Ok(Invocation { command, access, paths, action })
}

/// The words of a command line, sorted into command, flags and operands.
#[derive(Default)]
pub struct CommandLine {
    spec: Option<&'static CommandSpec>,
    /// The group that was named without a subcommand.
    group: Option<&'static Group>,
    pub args: Args,
}

/// Sorts the words into command, flags and operands, by the table.
pub fn sort(words: impl IntoIterator<Item = OsString>) -> Result<CommandLine, UsageError> {
    let mut line = CommandLine::default();
    let words: Vec<OsString> = words.into_iter().collect();
    let (name, mut name_words) =
        alias::resolve(&words).map(|it| (it.name, it.words)).unwrap_or_default();
    let mut parser = lexopt::Parser::from_args(&words);
    loop {
        if line.leaves_the_rest() {
            let rest = parser.raw_args().map_err(|error| line.args.error(error.to_string()))?;
            line.args.operands.extend(rest);
            let own_words = &words[..words.len() - line.args.operands.len()];
            line.args.has_separator = own_words.last().is_some_and(|word| word == "--");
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
    match line.group {
        Some(group) if !line.args.has("help") => {
            let seconds: Vec<_> = group.commands().map(|(_, second, _)| second).collect();
            let message = format!("{} needs a subcommand: {}", group.name, seconds.join(" or "));
            Err(line.args.error(message))
        }
        Some(_) | None => Ok(line),
    }
}

impl CommandLine {
    /// Whether the remaining words belong to another program: after the first word of CMD, or at
    /// once.
    fn leaves_the_rest(&self) -> bool {
        self.spec.is_some_and(|spec| match spec.operand {
            Operand::Trailing(_) => {
                spec.group == CommandGroup::Internal || !self.args.operands.is_empty()
            }
            Operand::None
            | Operand::One(_)
            | Operand::Optional(_)
            | Operand::OneOrTwo(..)
            | Operand::OneThenMany(..)
            | Operand::Many(_) => false,
        })
    }

    fn flags_here(&self) -> impl Iterator<Item = &'static Flag> {
        self.spec.map_or(&[][..], |spec| spec.flags).iter().chain(GLOBAL_FLAGS)
    }

    fn long_of(&self, short: char) -> Result<&'static str, UsageError> {
        let flag = self.flags_here().find(|flag| flag.short == Some(short));
        flag.map(|flag| flag.long).ok_or_else(|| self.args.error(format!("unknown flag -{short}")))
    }

    fn take_flag(&mut self, long: &str, parser: &mut lexopt::Parser) -> Result<(), UsageError> {
        let Some(flag) = self.flags_here().find(|flag| flag.long == long) else {
            let meant = nearest(long, self.flags_here().map(|flag| flag.long));
            let takes_keys =
                |it: &CommandSpec| matches!(it.operand, Operand::OneThenMany(_, "KEY=VALUE"));
            let as_key = self.spec.filter(|it| takes_keys(it)).map(|_| format!("{long}=VALUE"));
            let meant = meant.map(|meant| format!("--{meant}")).or(as_key);
            return Err(self.args.error(format!("unknown flag --{long}")).suggesting(meant));
        };
        let value = match flag.value {
            Some(_) => parser.value().map_err(|error| self.args.error(error.to_string()))?,
            None => OsString::new(),
        };
        match self.args.flags.insert(flag.long, value) {
            None => Ok(()),
            Some(_) => Err(self.args.error(format!("--{long} is given twice"))),
        }
    }

    /// Selects the command or group with this regular name.
    fn select(&mut self, name: &str) -> Result<(), UsageError> {
        (self.spec, self.group) = (help::find(name), help::find_group(name));
        self.args.command = self.spec.map(|spec| spec.name);
        if self.spec.is_some() || self.group.is_some() {
            return Ok(());
        }
        if let Some(answer) = help::full_build_refusal(name) {
            return Err(self.args.error(answer));
        }
        Err(self.args.error(format!("unknown command {name}")).suggesting(help::nearest_name(name)))
    }

    fn take_operand(&mut self, word: OsString) -> Result<(), UsageError> {
        let room = match self.spec.map_or(Operand::None, |spec| spec.operand) {
            Operand::None => 0,
            Operand::One(_) | Operand::Optional(_) => 1,
            Operand::OneOrTwo(..) => 2,
            Operand::OneThenMany(..) | Operand::Many(_) | Operand::Trailing(_) => usize::MAX,
        };
        if self.args.operands.len() == room {
            return Err(self.args.error(format!("unexpected argument {}", word.to_string_lossy())));
        }
        self.args.operands.push(word);
        Ok(())
    }
}

/// With `--apply`, a command that otherwise only reads files works on the cluster.
fn access_of(spec: &CommandSpec, args: &Args) -> Access {
    if args.has("apply") { Access::Remote } else { spec.access }
}

/// `--host`. A command that would ignore it, and act on this machine, refuses it.
fn host(spec: Option<&CommandSpec>, args: &mut Args) -> Result<Option<String>, UsageError> {
    let host = args.text("host")?;
    let Some(spec) = spec else { return Ok(host) };
    if args.has("help") {
        return Ok(host);
    }
    let path_flag = ["socket", "config", "state-dir"].into_iter().find(|flag| args.has(flag));
    let access = access_of(spec, args);
    let message = match (&host, path_flag) {
        (None, _) if args.has("operator-key") && access == Access::Node => {
            format!("{} is about one node: name it with --host", spec.name)
        }
        (None, _)
            if args.has("operator-key") && !matches!(access, Access::Remote | Access::View) =>
        {
            format!("{} works on this machine only: run it without --operator-key", spec.name)
        }
        (None, Some(flag)) if args.has("operator-key") => {
            format!("use either --operator-key or --{flag}")
        }
        (Some(_), _) if !matches!(access, Access::Remote | Access::View | Access::Node) => {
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
