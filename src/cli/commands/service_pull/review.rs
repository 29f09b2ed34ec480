//! Fetches one service file for `quorate service pull`, checks it, and shows it to the user.
//! Nothing is written here.
//!
//! The file comes from another node, which is not trusted. It is checked for invisible characters,
//! parsed, and compared with the expected digest before its diff is printed.

use quorate_client::input;
use quorate_settings::service::{self, Service};
use quorate_system::failure::{Exit, Failure};
use quorate_wire::services::{FileAnswer, FileQuery};

use super::source::Source;
use super::{Pull, PulledFile, printable};
use crate::commands::services::{self, file_of};
use crate::terminal::console::Console;

impl Pull<'_> {
    /// Fetches the file of the service `name` from `source`, shows how it differs from the local
    /// file, and checks that this node could run it. Returns `None` if there is nothing to install.
    pub(super) fn review(
        &self,
        name: &str,
        Source { node: source, digest }: Source<'_>,
        console: &mut Console<'_>,
    ) -> Result<Option<PulledFile>, Failure> {
        let old = self.local_text(name)?;

        // If this node is the best source and has the file, there is nothing to fetch.
        if source == self.status.node && !old.is_empty() {
            let why = match (digest, self.master()? == source) {
                (_, true) => "this node is master",
                (Some(_), false) => "this node has the wanted definition",
                (None, false) => "the master lacks it",
            };
            console.print(&format!("{name}: nothing to pull, because {why}\n"))?;
            return Ok(None);
        }

        // Fetch the file, and check that it is readable, valid, and the expected version.
        let FileAnswer::Text(text) = self.fetch(source, FileQuery::Text(name.to_owned()))? else {
            return Err(self.unexpected_reply());
        };
        let origin = printable(&format!("{name}.yaml on {source}"));
        refuse_invisible(&text, &origin)?;
        let new = service::parse(name, &text, &origin).map_err(input::invalid)?;
        if digest.is_some_and(|it| *it != new.digest) {
            let why = format!("it has just been changed on {source}: repeat the command");
            return Err(Failure::new(Exit::TryAgain, why));
        }

        // Interface names can differ between nodes. If the local file names an interface that the
        // new file does not, replacing the file requires `--force`.
        let local = service::parse(name, &old, "").ok();
        let local_only_interface = if !self.is_forced
            && let Some(local) = &local
        {
            lost_interface(local, &new)
        } else {
            None
        };

        if text == old && self.is_in_force(&new) {
            console.print(&format!("{name} is up to date\n"))?;
            return Ok(None);
        }

        // Keep the local file if it differs from the new one only in the names of network
        // interfaces. A definition's digest leaves out those names, so equal digests mean that
        // nothing else differs.
        if let Some(interface) = local_only_interface
            && local.as_ref().is_some_and(|it| it.digest == new.digest)
        {
            console.print(&format!(
                "{name} differs only in its interfaces, and keeps {interface}; --force replaces it\n"
            ))?;
            return Ok(None);
        }

        let path = file_of(self.paths, name).display().to_string();
        // The pulled text may equal a local file that is not in effect yet. The diff would then be
        // empty, so show the whole file instead.
        let compared = if text == old { "" } else { &old };
        console.print(&self.difference(compared, &text, [&path, &origin]))?;

        if let Some(interface) = local_only_interface {
            let why = format!(
                "skipped, because only the local file names the interface {interface}. Make the \
                 change here with quorate service set {name}, or replace the file with --force"
            );
            return Err(Failure::new(Exit::NeedsForce, why));
        }
        if !services::run_preflight(self.paths, &new, &old, console)? && !self.is_forced {
            let why = "skipped, because this node could not run it. Correct the errors above and \
                       repeat the command, or install the file anyway with --force";
            return Err(Failure::new(Exit::NeedsForce, why));
        }

        Ok(Some(PulledFile { name: name.to_owned(), old, text }))
    }

    /// Returns whether this node already uses this definition of `service`, and reports no error in
    /// its file.
    fn is_in_force(&self, service: &Service) -> bool {
        let report = services::find(&self.status, &service.name);
        let own = report.and_then(|it| it.on(&self.status.node));
        own.is_some_and(|it| it.digest.as_ref() == Some(&service.digest) && it.mistake.is_none())
    }
}

/// Fails if `text` contains an invisible character. The YAML parser already rejects control
/// characters, but it accepts zero-width characters, which a reviewer would not see.
fn refuse_invisible(text: &str, origin: &str) -> Result<(), Failure> {
    // `escape_debug` leaves a printable character as it is, and expands any other to an escape
    // sequence. It also escapes a combining mark at the start of a string, so put an "a" before
    // `c`. If the result has more than these two characters, `c` is unprintable.
    let is_invisible = |c: &char| {
        !c.is_ascii_graphic() && *c != '\t' && format!("a{c}").escape_debug().count() > 2
    };

    for (number, line) in (1_usize..).zip(text.lines()) {
        if let Some(code) = line.chars().find(is_invisible).map(u32::from) {
            let why = format!(
                "line {number} of {origin} contains the invisible character U+{code:04X}: remove \
                 the character there, and reload quorate"
            );
            return Err(Failure::new(Exit::BadData, why));
        }
    }

    Ok(())
}

/// Returns a network interface name that occurs in the `local` definition but not in the `new` one.
/// Interface names may differ between nodes, so the local name may be the right one for this node.
fn lost_interface<'a>(local: &'a Service, new: &Service) -> Option<&'a String> {
    interfaces(local).find(|name| interfaces(new).all(|other| other != *name))
}

/// Returns all network interface names that occur in `service`.
fn interfaces(service: &Service) -> impl Iterator<Item = &String> {
    let of_addresses = service.addresses.iter().filter_map(|it| it.interface.as_ref());
    let of_routes = service.routes.iter().filter_map(|it| it.interface.as_ref());
    of_addresses.chain(of_routes).chain(&service.interfaces)
}
