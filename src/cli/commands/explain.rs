//! `quorate explain CODE` prints the meaning of a code and advice on it, from the table in
//! `quorate_wire::codes`. `quorate explain who` asks the daemon in which order the nodes would
//! become master.

use quorate_client::client::{self, ANSWER_LIMIT};
use quorate_settings::paths::ResolvedPath;
use quorate_settings::suggest::nearest;
use quorate_system::failure::{Exit, Failure};
use quorate_system::installation::with_paths;
use quorate_wire::codes::{Code, SECTIONS};
use quorate_wire::control::{CodeReport, RankingReport, SCHEMA, StatusReport};
use serde::Serialize;

use crate::args::{Args, UsageError};
use crate::command::CommandGroup::Query;
use crate::command::{CommandSpec, JSON, Operand, Parsed, action, spec};
use crate::query::render::failback_lines;
use crate::terminal::console::{Console, Format, Outcome};
use crate::terminal::style::{Style, Tone};
use crate::terminal::width;

pub(super) const EXPLAIN: CommandSpec = CommandSpec {
    operand: Operand::Optional("CODE|who"),
    flags: &[JSON],
    about: "CODE is a code from JSON output, such as an event or a reason, or an exit code\n\
            such as 75. Without CODE, all codes are listed. It needs no daemon. With\n\
            --json, it prints one object per line. `explain who` asks the daemon, and\n\
            shows which node would be the next master, and why.",
    examples: "quorate explain alarm-stall\n\
               quorate explain who",
    ..spec("explain", Query, "explain a code, or which node would be the next master", parse)
};

fn parse(args: &mut Args) -> Parsed {
    let format = args.format();
    if args.operands.iter().any(|word| word == "who") {
        return action(move |paths, console| succession(&paths.socket, format, console));
    }
    let code = code(args)?;
    action(move |_, console| explain(code, format, console))
}

/// Parses the CODE operand of `quorate explain`. Returns `None` if there is no operand.
fn code(args: &mut Args) -> Result<Option<Code>, UsageError> {
    let Some(word) = args.operands.pop() else { return Ok(None) };
    let word = word.to_string_lossy();
    if let Some(code) = Code::find(&word) {
        return Ok(Some(code));
    }

    // Suggest the code with the most similar name. Numeric exit codes are never suggested, because
    // an unknown number is not a misspelling of another number.
    let names =
        Code::all().map(Code::name).filter(|name| !name.starts_with(|c: char| c.is_ascii_digit()));
    let suggestion = nearest(&word, names).map(|code| format!("quorate explain {code}"));
    Err(args.error(format!("unknown code {word}")).suggesting(suggestion))
}

/// Prints the explanation of `code`, or a list of all codes if `code` is `None`.
fn explain(code: Option<Code>, format: Format, console: &mut Console<'_>) -> Outcome {
    match (code, format) {
        (Some(code), Format::Text) => console.print(&page(code, console))?,
        (Some(code), Format::Json) => print_json(code, console)?,
        (None, Format::Text) => console.print(&list(console))?,
        (None, Format::Json) => {
            for code in Code::all() {
                print_json(code, console)?;
            }
        }
    }
    Ok(Exit::Done)
}

/// Renders the explanation of one code.
fn page(code: Code, console: &Console<'_>) -> String {
    let name = console.style.paint(Tone::Strong, code.name());
    format!(
        "{name}, {}\n\n  {}\n\n  What to do: {}\n",
        code.row().kind,
        code.row().means,
        with_paths(code.row().advice)
    )
}

/// Renders all codes with their meanings, grouped by section.
fn list(console: &Console<'_>) -> String {
    let mut text = String::new();
    for section in SECTIONS {
        text.push_str(&format!("{}\n", console.style.paint(Tone::Strong, section.title)));
        for code in section.codes {
            text.push_str(&format!("  {:<27} {}\n", code.name(), code.row().means));
        }
        text.push('\n');
    }

    text.push_str("For details: quorate explain CODE\n");
    text
}

fn print_json(code: Code, console: &mut Console<'_>) -> Result<(), Failure> {
    console.print_json(&CodeReport {
        schema: SCHEMA,
        code: code.name().to_owned(),
        kind: code.row().kind.to_owned(),
        means: code.row().means.to_owned(),
        advice: with_paths(code.row().advice),
    })
}

/// The width of the node column in `quorate explain who`.
const NAME_WIDTH: usize = 16;

/// The output of `quorate explain who --json`.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct WhoReport<'a> {
    /// Always [`SCHEMA`].
    schema: u32,
    /// The name of the node that was queried.
    node: &'a str,
    /// The order in which the nodes would become master, according to the queried node.
    ranking: &'a RankingReport,
}

/// Asks the daemon in which order the nodes would become master, and prints that ranking.
fn succession(socket: &ResolvedPath, format: Format, console: &mut Console<'_>) -> Outcome {
    let report = client::status(socket, ANSWER_LIMIT)?;
    match format {
        Format::Json => {
            let StatusReport { node, ranking, .. } = &report;
            console.print_json(&WhoReport { schema: SCHEMA, node, ranking })?;
        }
        Format::Text => console.print(&table(&report, console.style))?,
    }
    Ok(Exit::Done)
}

/// Renders the order of succession as a table, with a heading and notes.
fn table(report: &StatusReport, style: Style) -> String {
    let ranking = &report.ranking;
    let head = format!(
        "order of succession under policy {}, as {} sees it\n",
        ranking.policy, report.node
    );
    let mut text = style.paint(Tone::Quiet, &head);
    let titles = row(style, ["RANK", "NODE", "WHY"]);
    text.push_str(&format!("{}\n", style.paint(Tone::Quiet, &titles)));

    let master = report.master.as_ref().map(|master| master.id.as_str());
    for node in &ranking.nodes {
        let rank = node.rank.map_or_else(|| "-".to_owned(), |rank| rank.to_string());
        let mut reason = node.reason.clone();
        if Some(node.id.as_str()) == master {
            reason.push_str("; master now");
        }

        let line = row(style, [&rank, &node.id, &reason]);
        // Dim the nodes that could not become master at the moment. They have no rank.
        let line = if node.rank.is_some() { line } else { style.paint(Tone::Quiet, &line) };
        text.push_str(&format!("{line}\n"));
    }

    if let Some(next) = &ranking.failback {
        let lines =
            width::wrapped(&format!("{}.", failback_lines(next).join("; ")), style.columns());
        text.push_str(&format!("{}\n", lines.join("\n")));
    }
    if !ranking.automatic {
        text.push_str(
            "Mastership does not move automatically: maintenance, or auto_failover: false. Only \
             the\nlast master can become master again; quorate transfer NODE moves mastership.\n",
        );
    }

    text
}

fn row(style: Style, cells: [&str; 3]) -> String {
    let [rank, node, why] = cells;
    format!("{rank:>4}  {}  {why}", style.fit(node, NAME_WIDTH))
}
