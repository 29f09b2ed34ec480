//! Parses the code blocks and the `<!-- lab: … -->` directives of a page of the manual into test
//! steps.

use crate::support::pages::{Piece, Typed, pieces, typed};

/// One step in testing a page of the manual.
#[derive(Debug)]
pub(super) enum Step<'a> {
    /// Begins a scenario on the named machines. If `founded` is set, they already form a running
    /// cluster.
    Begin { names: Vec<&'a str>, founded: bool },
    /// Ends the scenario.
    End,
    /// The words of a directive that injects a fault or verifies a condition.
    Scene(Vec<&'a str>),
    /// A command that the test runs although the page does not show it. The fields are the machine
    /// and the command.
    Hidden(&'a str, &'a str),
    /// A file that the reader installs on every machine: its path and its lines.
    File(&'a str, Vec<&'a str>),
    /// A command that the page shows. The fields are the machine on which to run it, and the
    /// command with its expected output.
    Type(&'a str, Typed<'a>),
    /// A machine, and the lines that its log must contain.
    Log(&'a str, Vec<&'a str>),
    /// A code block that is not run because it is outside any scenario, although the page does not
    /// mark it as `not played`. The fields are its line number and its lines.
    Idle(usize, Vec<&'a str>),
}

/// Parses the Markdown text of a page into steps.
pub(super) fn steps(page: &str) -> Vec<Step<'_>> {
    let mut steps = Vec::new();

    // The parser's state:
    // - `machine` is the machine on which the next commands run.
    // - `is_in_story` is set inside a test scenario.
    // - `skips_next` is set right after a `not played` comment.
    // - `announced_file` is the path from a `file` directive whose code block is still to come.
    let mut machine = "";
    let mut is_in_story = false;
    let mut skips_next = false;
    let mut announced_file = None;

    for piece in pieces(page) {
        // A `not played` comment applies only to the piece that directly follows it.
        let is_skipped = core::mem::take(&mut skips_next);
        match piece {
            Piece::Prose(_, prose) => machine = named_in(prose).unwrap_or(machine),
            // An HTML comment in the page (`Piece::Hidden`) may hold a directive for this test.
            // Most directives become a step. The exceptions are `not played`, `lab: on` and `lab:
            // file`, which only affect how the following code blocks are read.
            Piece::Hidden(_, words) if words.starts_with("not played: ") => skips_next = true,
            Piece::Hidden(_, words) => {
                let Some(words) = words.strip_prefix("lab: ") else { continue };
                match parse_directive(words) {
                    Step::Scene(words) if words[0] == "on" => machine = words[1],
                    Step::Scene(words) if words[0] == "file" => announced_file = Some(words[1]),
                    step => {
                        // Any step other than `End` opens or continues a scenario.
                        is_in_story = !matches!(step, Step::End);
                        steps.push(step);
                    }
                }
            }
            // The remaining arms handle code blocks. The second field of a `Block` is the block's
            // language, which is empty for a transcript with shell prompts.
            Piece::Block(..) if is_skipped => {}
            Piece::Block(_, _, lines) if announced_file.is_some() => {
                steps.push(Step::File(announced_file.take().unwrap(), lines));
            }
            Piece::Block(line, "sh" | "", lines) if !is_in_story => {
                steps.push(Step::Idle(line, lines));
            }
            Piece::Block(..) if !is_in_story => {}
            Piece::Block(_, "log", lines) => steps.push(Step::Log(machine, lines)),
            Piece::Block(_, "sh" | "", lines) => {
                for typed in typed(&lines) {
                    machine = typed.machine.unwrap_or(machine);
                    steps.push(Step::Type(machine, typed));
                }
            }
            // Blocks in other languages, such as YAML, are not tested.
            Piece::Block(..) => {}
        }
    }

    assert!(!is_in_story, "the last story has no end");
    steps
}

/// Returns the machine name from the last "On `NAME`" in `prose`.
fn named_in(prose: &str) -> Option<&str> {
    prose.rsplit_once("On `").and_then(|(_, rest)| rest.split('`').next())
}

/// Parses the text that follows `lab: ` in a directive.
fn parse_directive(words: &str) -> Step<'_> {
    if let Some((machine, line)) = words.strip_prefix("sh ").and_then(|w| w.split_once(": ")) {
        return Step::Hidden(machine, line);
    }

    let words: Vec<&str> = words.split(' ').collect();
    match words[0] {
        "cluster" => Step::Begin { names: words[1..].to_vec(), founded: true },
        "machines" => Step::Begin { names: words[1..].to_vec(), founded: false },
        "end" => Step::End,
        _ => Step::Scene(words),
    }
}

#[test]
fn only_directives_and_shell_blocks_that_are_not_skipped_become_steps() {
    let page = "```sh\nzero\n```\n<!-- lab: cluster alpha -->\nOn `alpha`:\n\n```sh\none\n```\n\
                ```yaml\na: b\n```\n<!-- not played: why -->\n```sh\ntwo\n```\n\
                <!-- lab: sh bravo: three four -->\n```\nbravo# five\nsix\n```\n\
                <!-- lab: end -->\n";

    let parsed: Vec<String> = steps(page)
        .iter()
        .map(|step| match step {
            Step::Type(machine, typed) => {
                format!("{machine}: {} -> {}", typed.text(), typed.answer.join("/"))
            }
            Step::Hidden(machine, line) => format!("{machine}: {line}"),
            Step::Begin { names, .. } => names.join(" "),
            Step::Idle(line, lines) => format!("{line}: {}", lines.join(" ")),
            _ => "end".to_owned(),
        })
        .collect();

    let wanted = ["2: zero", "alpha", "alpha: one -> ", "bravo: three four", "bravo: five -> six"];
    let wanted = [&wanted[..], &["end"]].concat();
    assert_eq!(parsed, wanted);
}
