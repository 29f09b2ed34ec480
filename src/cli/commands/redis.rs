//! `quorate redis`: runs a step or a probe of the recipe in the crate `redis`.

use std::path::Path;
use std::{env, io};

use quorate_protocol::outlook::PrintedPosition;
use quorate_redis::recipe::{Note, Recipe};
use quorate_redis::settings::RedisSettings;
use quorate_supervisor::oneshot::last_line;
use quorate_system::failure::{Exit, Failure};
use quorate_wire::environment;

use crate::args::Args;
use crate::command::CommandGroup::Services;
use crate::command::{CommandSpec, Operand, Parsed, action, spec};
use crate::terminal::console::{Console, Outcome};

const SETTINGS_FILE: &str = "/etc/quorate/redis.conf";

/// A step or a probe. It returns the position to print, if any, or a message for the operator.
type Task = fn(&mut Recipe<'_>, Note<'_>) -> Result<Option<PrintedPosition>, String>;

const TASKS: [(&str, Task); 9] = [
    ("promote", |recipe, note| recipe.promote(note).map(|()| None)),
    ("demote", |recipe, note| recipe.demote(note).map(|()| None)),
    ("follow", |recipe, note| recipe.follow(note).map(|()| None)),
    ("check-primary", |recipe, _| recipe.check_primary().map(|()| None)),
    ("check-limits", |recipe, _| recipe.check_limits().map(|()| None)),
    ("check-replica", |recipe, _| recipe.check_replica().map(|()| None)),
    ("health", |recipe, _| recipe.health().map(|()| None)),
    ("audit", |recipe, _| recipe.audit().map(|()| None)),
    ("position", |recipe, _| recipe.position().map(Some)),
];

pub(super) const REDIS: CommandSpec = CommandSpec {
    operand: Operand::OneOrTwo("TASK", "FILE"),
    about: "The service file of redis.md runs this command for the Redis or Valkey server\n\
            of this machine. Type only the tasks `health` and `position` yourself, which\n\
            change no role. FILE has the settings, and defaults to\n\
            /etc/quorate/redis.conf.",
    exits: &[(1, "the task has failed; see the message")],
    examples: "quorate redis health",
    ..spec("redis", Services, "run a step or probe of the Redis recipe", parse)
};

fn parse(args: &mut Args) -> Parsed {
    let name = args.operand()?.unwrap_or_default();
    let Some((_, task)) = TASKS.into_iter().find(|(known, _)| *known == name) else {
        let names = TASKS.map(|(known, _)| known).join(", ");
        return Err(args.error(format!("TASK must be one of {names}")));
    };
    let file = args.operands.pop().unwrap_or_else(|| SETTINGS_FILE.into());

    action(move |_, console| {
        let is_resident = env::var_os(environment::RESIDENT).is_some();
        let mode = if is_resident { answer_questions } else { run_once };
        mode(task, Path::new(&file), console)
    })
}

fn run_once(task: Task, file: &Path, console: &mut Console<'_>) -> Outcome {
    match perform(task, file, console) {
        Ok(None) => {}
        Ok(Some(position)) => console.print(&format!("{position}\n"))?,
        // A `Failure` would begin with the program's name, which the service runner adds too.
        Err(why) => {
            console.note(&why);
            return Ok(Exit::No);
        }
    }
    Ok(Exit::Done)
}

/// Runs `task` as a resident probe: once for each line of standard input.
fn answer_questions(task: Task, file: &Path, console: &mut Console<'_>) -> Outcome {
    for question in io::stdin().lines() {
        let id = question
            .map_err(|error| Failure::new(Exit::No, format!("cannot read a question: {error}")))?;
        let answer = match perform(task, file, console) {
            Ok(None) => format!("{id} 0\n"),
            Ok(Some(position)) => format!("{id} 0 {position}\n"),
            Err(why) => format!("{id} 1 {}\n", last_line(why.as_bytes()).unwrap_or_default()),
        };
        console.print(&answer)?;
    }
    Ok(Exit::Done)
}

/// Each run has new connections, because an old one would not show that the server rejects new
/// clients.
fn perform(
    task: Task,
    file: &Path,
    console: &mut Console<'_>,
) -> Result<Option<PrintedPosition>, String> {
    task(&mut Recipe::new(&RedisSettings::read(file)?), &mut |message| console.note(message))
}
