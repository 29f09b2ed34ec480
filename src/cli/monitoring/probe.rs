//! `quorate check FILE|CHECK --now`: has all nodes probe once, and prints their results.

use std::path::Path;

use super::{failure, report};
use crate::cli::client::committed;
use crate::cli::config::{self, invalid};
use crate::cli::edit::apply::require_secrets;
use crate::cli::flags::command::Format;
use crate::cli::query::watch::Printable;
use crate::cli::terminal::console::{CommandError, Console, Outcome};
use crate::cli::terminal::exit::Exit;
use crate::settings::monitoring::{self, review};
use crate::settings::paths::ResolvedPath;
use crate::settings::yaml_edit::entries;
use crate::wire::control::SCHEMA;
use crate::wire::monitoring::{MonitorRequest, ProbesReport};

/// Probes the check called `word`, or else the checks in that file.
pub(super) fn probe(
    socket: &ResolvedPath,
    word: &Path,
    format: Format,
    console: &mut Console<'_>,
) -> Outcome {
    let document = committed(socket)?.body;
    let mut settings = monitoring::parse(&document).map_err(invalid)?;
    let (known, name) = (review::check_names(settings.as_ref()), word.to_string_lossy());
    let (body, names) = if known.contains(&&*name) {
        (None, vec![name.into_owned()])
    } else if name != "-" && matches!(word.try_exists(), Ok(false)) {
        let why = review::unknown_name("check", &name, &known);
        return Err(CommandError::new(Exit::NoInput, format!("there is no such file, and {why}")));
    } else {
        require_secrets(&document)?;
        let (text, file) = (config::read(word)?, config::name_of(word));
        let (body, names) = entries::complete(&text, &file, &document).map_err(invalid)?;
        settings = monitoring::parse(&body).map_err(invalid)?;
        (Some(body), names)
    };
    let mut exit = Exit::Done;
    for check in names {
        let found = settings.as_ref().and_then(|settings| settings.check(&check));
        let results = if found.is_some_and(|check| check.probe.is_none()) {
            ProbesReport { schema: SCHEMA, check, probes: Vec::new() }
        } else {
            report(socket, MonitorRequest::Probe(check, body.clone())).map_err(failure)?
        };
        results.print(format, console)?;
        if results.probes.iter().any(|probe| probe.outcome != "up") {
            exit = Exit::No;
        }
    }
    Ok(exit)
}
