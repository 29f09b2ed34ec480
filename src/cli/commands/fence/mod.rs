//! `fence-check`: decides whether a term may still write, by the highest term seen before. It needs
//! no daemon and no configuration, so it also works on other machines.

mod token_file;

use core::time::Duration;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use quorate_config::wire::environment::TERM;
use quorate_protocol::types::Term;
use quorate_system::failure::{Exit, Failure};

use crate::args::Args;
use crate::command::CommandGroup::Fence;
use crate::command::{CommandSpec, Operand, Parsed, action, option, spec};
use crate::terminal::console::Outcome;

/// Elections do not leave a larger gap between one master's term and the next.
const BEYOND_ELECTIONS: u64 = 1 << 16;

pub(super) const FENCE_CHECK: CommandSpec = CommandSpec {
    operand: Operand::OneOrTwo("FILE", "TERM"),
    flags: &[option("timeout", "TIME", "time limit for the lock (default 30s)")],
    about: "Protects a resource from a former master. A term is a number that grows with\n\
            each new master. The command stores the highest term that it has seen in FILE,\n\
            and rejects every lower term as stale. TERM is the term of the master that\n\
            wants to write, by default $QUORATE_TERM. Write only if the command exits with\n\
            0, whatever it prints.\n\n\
            The command needs no daemon and no configuration. Keep both FILE and\n\
            FILE.lock. See guarantees.md for the limits.",
    exits: &[
        (1, "stale: a higher term was seen"),
        (65, "FILE does not contain a term, or is not a regular file"),
        (73, "FILE or its lock cannot be created"),
        (74, "reading, writing or flushing failed"),
        (75, "another process has held the lock for too long"),
        (77, "permission denied"),
    ],
    examples: "quorate fence-check /srv/data/term 12",
    ..spec("fence-check", Fence, "exit 0 if no higher term was seen, 1 if stale", parse)
};

fn parse(args: &mut Args) -> Parsed {
    let term = match args.operands.get(1).map(|word| word.to_string_lossy()) {
        None => None,
        Some(word) => Some(token(&word).ok_or_else(|| {
            let word = word.escape_debug();
            args.error(format!("`{word}` is not a term: use a positive integer"))
        })?),
    };
    let timeout = args.duration("timeout", Duration::from_secs(30))?;
    match args.operands.first() {
        Some(file) if !file.is_empty() => {
            let file = PathBuf::from(file);
            action(move |_, _| check(&file, term, std::env::var_os(TERM), timeout))
        }
        Some(_) => Err(args.error("FILE is empty: name the file that stores the term")),
        None => Err(args.error("FILE is missing: the file that stores the highest term")),
    }
}

/// Parses a term: a positive integer without sign, blanks or leading zeros.
pub fn token(text: &str) -> Option<Term> {
    let number = text.parse().ok().filter(|number| *number > 0 && u64::to_string(number) == text);
    number.map(Term)
}

/// Succeeds only if no higher term than `term`, or than the one in `variable`, was seen before.
/// From then on every lower term is stale.
///
/// # Errors
/// The term is stale or missing, or the file cannot be used. Only success allows writing.
pub fn check(
    file: &Path,
    term: Option<Term>,
    variable: Option<OsString>,
    timeout: Duration,
) -> Outcome {
    let term = term.map_or_else(|| term_in(variable), Ok)?;
    let highest = token_file::raise(file, term, timeout)?;
    if highest > term {
        let mut message = format!(
            "stale: term {term} may no longer write, {} has seen term {highest}",
            file.display()
        );
        // Elections do not raise the term that fast: the higher one comes from another generation.
        if highest.0 - term.0 > BEYOND_ELECTIONS {
            message.push_str(&beyond(highest));
        }
        return Err(Failure::new(Exit::No, message));
    }
    Ok(Exit::Done)
}

/// What to do if the current master is refused, not a former one.
fn beyond(highest: Term) -> String {
    format!(
        ". The higher term comes from a forced recovery. If that was a mistake and has been \
         corrected, run `quorate set term={highest}`: the next master then has a higher \
         one"
    )
}

fn term_in(variable: Option<OsString>) -> Result<Term, Failure> {
    let advice = "pass the term of this mastership, a positive integer";
    let Some(text) = variable else {
        let message = format!("TERM is missing, and ${TERM} is not set: {advice}");
        return Err(Failure::new(Exit::Usage, message));
    };
    let text = text.to_string_lossy();
    token(&text).ok_or_else(|| {
        let message = format!("${TERM} is `{}`: {advice}", text.escape_debug());
        Failure::new(Exit::Usage, message)
    })
}
