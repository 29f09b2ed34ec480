//! `quorate redis`: the steps and probes of the recipe for Redis and Valkey (redis.md).
//!
//! A primary overwrites its replicas, so a server with older data must not be promoted:
//!
//! 1. Every server starts as a replica of an address at which nothing listens. A replica without a
//!    link to its primary refuses to be copied (NOMASTERLINK), so the other servers keep their data.
//! 2. A server that has not had such a link since then is promoted only if no running server is, or
//!    may be, ahead. If it is empty, all other servers have to answer. If it was not the last
//!    primary, they get two minutes from its start, because that primary may have saved more.
//! 3. Each promotion raises the epoch, which is stored in a key and so is part of every copy. It is
//!    the high part of the position. `max_lag_on_failover` therefore excludes a copy of an earlier
//!    epoch, even while the later copy is switched off.
//!
//! Nodes may still run the shell script of 1.0.0, so the key, the mark file and the positions must
//! keep their formats. The C files that the comments cite are those of Redis.

mod recipe;
pub(crate) mod dataset;
pub(crate) mod client;
pub(crate) mod settings;

use std::path::Path;

use quorate_system::failure::Exit;

use crate::args::Args;
use crate::command::CommandGroup::Services;
use crate::command::{CommandSpec, Operand, Parsed, action, spec};
use crate::terminal::console::Console;
use recipe::Recipe;
use settings::RedisSettings;

const SETTINGS_FILE: &str = "/etc/quorate/redis.conf";

/// A step or a probe. Its error is a message for the operator.
type Task = fn(&mut Recipe<'_>, &mut Console<'_>) -> Result<(), String>;

const TASKS: [(&str, Task); 9] = [
    ("promote", |recipe, console| recipe.promote(console)),
    ("demote", |recipe, console| recipe.demote(console)),
    ("follow", |recipe, _| recipe.follow()),
    ("check-primary", |recipe, _| recipe.check_primary()),
    ("check-limits", |recipe, _| recipe.check_limits()),
    ("check-replica", |recipe, _| recipe.check_replica()),
    ("health", |recipe, _| recipe.health()),
    ("audit", |recipe, _| recipe.audit()),
    ("position", |recipe, console| {
        console.print(&format!("{}\n", recipe.position()?)).map_err(|failure| failure.message)
    }),
];

pub(super) const REDIS: CommandSpec = CommandSpec {
    operand: Operand::OneOrTwo("TASK", "FILE"),
    about: "The service file of redis.md runs this command for the Redis or Valkey server\n\
            of this machine. Type only the tasks `health` and `position` yourself, which\n\
            change nothing. FILE has the settings, and defaults to\n\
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
        let outcome = RedisSettings::read(Path::new(&file))
            .and_then(|settings| task(&mut Recipe::new(&settings), console));
        let Err(why) = outcome else { return Ok(Exit::Done) };

        // A `Failure` would begin with the program's name, which the service runner adds too.
        console.note(&why);
        Ok(Exit::No)
    })
}
