//! `quorate fence-check` protects a resource from a former master. It rejects a term that is lower
//! than the highest term seen so far, which it stores in a file.
//!
//! The command needs no daemon and no configuration, so it also works on machines outside the
//! cluster.

mod token_file;

use core::time::Duration;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use quorate_protocol::types::Term;
use quorate_system::failure::{Exit, Failure};
use quorate_wire::environment::TERM;

use crate::args::Args;
use crate::command::CommandGroup::Fence;
use crate::command::{CommandSpec, Operand, Parsed, action, option, spec};
use crate::terminal::console::Outcome;

/// Normal elections raise the term number by at most this much from one master to the next. A
/// larger jump indicates a forced recovery of the cluster.
const ELECTION_GAP_MAX: u64 = 1 << 16;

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
    // Formatting the number again must give the same text, which excludes a sign and leading zeros.
    let number = text.parse().ok().filter(|number| *number > 0 && u64::to_string(number) == text);
    number.map(Term)
}

/// Checks that `term` is not lower than the term stored in `file`, and then stores it there. Later
/// checks therefore reject all lower terms.
///
/// If `term` is `None`, it is parsed from `variable`, the value of `QUORATE_TERM`.
///
/// # Errors
/// Fails if the term is stale or missing, or if the file cannot be used. The caller may write to
/// the protected resource only after a success.
pub fn check(
    file: &Path,
    term: Option<Term>,
    variable: Option<OsString>,
    timeout: Duration,
) -> Outcome {
    let term = term.map_or_else(|| term_from_variable(variable), Ok)?;
    let highest = token_file::record_term(file, term, timeout)?;

    if highest > term {
        let mut message = format!(
            "stale: term {term} may no longer write, {} has seen term {highest}",
            file.display()
        );
        // Elections never raise the term by this much, so the higher term must come from a forced
        // recovery.
        if highest.0 - term.0 > ELECTION_GAP_MAX {
            message.push_str(&recovery_advice(highest));
        }
        return Err(Failure::new(Exit::No, message));
    }

    Ok(Exit::Done)
}

/// Returns advice for a file whose term, `highest`, comes from a forced recovery.
///
/// A forced recovery raises the term by a large amount. If the recovery is undone, the cluster goes
/// back to low terms, but the file keeps `highest`. The legitimate master is then rejected as
/// stale.
fn recovery_advice(highest: Term) -> String {
    format!(
        ". The higher term comes from a forced recovery. If that was a mistake and has been \
         corrected, run `quorate set term={highest}`: the next master then has a higher \
         one"
    )
}

fn term_from_variable(variable: Option<OsString>) -> Result<Term, Failure> {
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
