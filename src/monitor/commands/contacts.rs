//! The commands `quorate contact list` and `quorate contact show`.

use quorate_cli::args::Args;
use quorate_cli::command::CommandGroup::Monitor;
use quorate_cli::command::{CommandSpec, JSON, Operand, Parsed, action, spec};
use quorate_cli::edit::current::CurrentDocument;
use quorate_cli::query::selection::{SELECTING, Selection};
use quorate_cli::terminal::console::Format;
use quorate_cli::terminal::style::{Style, Tone};
use quorate_cli::terminal::table::TextTable;
use quorate_settings::names;
use quorate_system::failure::Exit;
use quorate_wire::control::SCHEMA;
use serde::Serialize;

use crate::settings::{self, Monitoring, review};

pub(crate) const LIST: CommandSpec = CommandSpec {
    operand: Operand::Optional("CONTACT"),
    flags: &[JSON],
    about: "`quorate contact show NAME` shows the settings of a contact. `quorate\n\
            incidents` shows messages that could not be delivered.",
    exits: SELECTING,
    examples: "quorate contact list",
    ..spec("contact list", Monitor, "list the recipients of alerts", list)
};

pub(crate) const SHOW: CommandSpec = CommandSpec {
    name: "contact show",
    operand: Operand::One("CONTACT"),
    summary: "show a contact and its settings",
    about: "Secrets are masked, as in `quorate show`.\n\
            With --json, the output is that of `quorate contact list CONTACT`.",
    examples: "quorate contact show phone",
    ..LIST
};

/// One contact in the output of `quorate contact list --json`, which prints one object per line.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ContactReport {
    /// Always 1.
    pub schema: u32,
    /// The name of the contact.
    pub name: String,
    /// The key that selects the contact's provider, such as `ntfy`.
    pub kind: &'static str,
    /// Whether this is a default contact. Default contacts are listed in the top-level `notify`,
    /// which applies to checks that have no `notify` of their own.
    pub default: bool,
    /// Whether the contact is paused, and so gets no messages.
    pub paused: bool,
    /// The checks that alert this contact.
    pub checks: Vec<String>,
    /// The name of the fallback contact, which gets the alerts that cannot be delivered to this
    /// contact. It is null if there is no fallback.
    pub otherwise: Option<String>,
}

fn list(args: &mut Args) -> Parsed {
    let mut selection = Selection::parse(args)?;
    let format = args.format();

    action(move |paths, console| {
        let document = CurrentDocument::of(&paths.socket)?.document;
        let settings = settings::of(&document);
        let defaults = review::default_contacts(document.source.tree());
        let mut contacts = settings.map_or_else(Vec::new, |settings| reports(settings, &defaults));
        selection.retain(&mut contacts, |contact| &contact.name)?;

        match format {
            Format::Json => contacts.iter().try_for_each(|contact| console.print_json(contact))?,
            Format::Text if contacts.is_empty() => {
                console.note("there are no contacts: quorate contact add NAME ntfy=URL --default");
            }
            Format::Text => {
                console.print(table(&contacts, console.style).trim_start_matches('\n'))?
            }
        }

        selection.print_settings(&document.source, console)?;
        Ok(Exit::Done)
    })
}

/// Returns a report for each contact. `defaults` are the names of the default contacts.
fn reports(settings: &Monitoring, defaults: &[String]) -> Vec<ContactReport> {
    let config = &settings.config;
    let all = settings.contacts.iter().map(|contact| {
        let policy = config.contacts.get(&contact.name);
        let checks = config.checks.iter().filter(|(_, check)| check.notify.contains(&contact.name));
        ContactReport {
            schema: SCHEMA,
            name: contact.name.to_string(),
            kind: contact.kind(),
            default: defaults.iter().any(|name| **name == *contact.name),
            paused: policy.is_some_and(|it| it.is_paused),
            checks: checks.map(|(name, _)| name.to_string()).collect(),
            otherwise: policy.and_then(|it| it.otherwise.as_deref()).map(str::to_owned),
        }
    });
    all.collect()
}

fn table(contacts: &[ContactReport], style: Style) -> String {
    let mut table = TextTable::new(&["contact", "kind", "alerted about"], style);
    for contact in contacts {
        let mut remarks = Vec::new();
        if contact.paused {
            remarks.push("paused".to_owned());
        }
        if contact.default {
            remarks.push("default".to_owned());
        }
        if let Some(other) = &contact.otherwise {
            remarks.push(format!("otherwise {other}"));
        }

        let cells =
            [contact.name.as_str(), contact.kind, &names::count(contact.checks.len(), "check")];
        let tone = if contact.paused { Tone::Warn } else { Tone::Strong };
        table.add(&cells, tone, &remarks.join("; "));
    }
    table.text()
}
