//! The commands `quorate page list` and `quorate page show`.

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

use crate::settings::{self, Monitoring};

pub(crate) const LIST: CommandSpec = CommandSpec {
    operand: Operand::Optional("PAGE"),
    flags: &[JSON],
    about: "Lists the pages that `quorate page add` has created, without the main page.",
    exits: SELECTING,
    examples: "quorate page list",
    ..spec("page list", Monitor, "list the public pages of groups", list)
};

pub(crate) const SHOW: CommandSpec = CommandSpec {
    name: "page show",
    operand: Operand::One("PAGE"),
    summary: "show a public page and its settings",
    about: "With --json, the output is that of `quorate page list PAGE`.",
    examples: "quorate page show acme",
    ..LIST
};

/// One public page in the output of `quorate page list --json`, which prints one object per line.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PageReport {
    /// Always 1.
    pub schema: u32,
    /// The name of the page.
    pub name: String,
    /// The path of the page's URL.
    pub path: String,
    /// The groups that the page shows.
    pub groups: Vec<String>,
    /// The checks that the page shows.
    pub checks: Vec<String>,
}

fn list(args: &mut Args) -> Parsed {
    let mut selection = Selection::parse(args)?;
    let format = args.format();

    action(move |paths, console| {
        let document = CurrentDocument::of(&paths.socket)?.document;
        let mut pages = settings::of(&document).map_or_else(Vec::new, reports);
        selection.retain(&mut pages, |page| &page.name)?;

        match format {
            Format::Json => pages.iter().try_for_each(|page| console.print_json(page))?,
            Format::Text if pages.is_empty() => {
                console.note("no group has its own page: quorate page add NAME group=GROUP");
            }
            Format::Text => console.print(table(&pages, console.style).trim_start_matches('\n'))?,
        }

        selection.print_settings(&document.source, console)?;
        Ok(Exit::Done)
    })
}

fn reports(settings: &Monitoring) -> Vec<PageReport> {
    let all = settings.pages.iter().map(|page| PageReport {
        schema: SCHEMA,
        name: page.name.to_string(),
        path: settings::pages::path_of(&page.name),
        groups: page.groups.iter().map(ToString::to_string).collect(),
        checks: settings.checks_on(page).iter().map(|check| check.name.to_string()).collect(),
    });
    all.collect()
}

fn table(pages: &[PageReport], style: Style) -> String {
    let mut table = TextTable::new(&["page", "path", "shows", "groups"], style);
    for page in pages {
        let shows = names::count(page.checks.len(), "check");
        let groups = page.groups.join(", ");
        table.add(&[page.name.as_str(), &page.path, &shows, &groups], Tone::Strong, "");
    }
    table.text()
}
