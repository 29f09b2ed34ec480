//! Tests of the parsers for Markdown pages, shell commands and Rust source that the other checks
//! rely on.

use super::pages::{INDENTED, Piece, code_in, links_in, pieces, typed};
use super::shell::calls;
use super::source::{code_of, strings_of};

#[test]
fn a_page_is_split_into_prose_blocks_and_comments_in_order() {
    let text = "On `a`:\nmore\n\n```sh\none\n```\n<!-- lab: end -->\n[b](c.md)\n\n    d\n    e\n";
    let pieces = pieces(text);

    let expected = [
        Piece::Prose(1, "On `a`:\nmore\n"),
        Piece::Block(5, "sh", vec!["one"]),
        Piece::Hidden(7, "lab: end"),
        Piece::Prose(8, "[b](c.md)\n"),
        Piece::Block(10, INDENTED, vec!["d", "e"]),
    ];
    assert_eq!(pieces, expected);

    assert_eq!(code_in("`x\ny` z `w`").collect::<Vec<_>>(), ["x y", "w"]);
    assert_eq!(links_in("[b](c.md) [d](e)").collect::<Vec<_>>(), ["c.md", "e"]);
}

#[test]
fn commands_in_a_shell_session_are_separated_from_their_output() {
    let block = ["alpha# echo 'a", "b'", "a", "", "bravo# true \\", "  x"];
    let [first, second] = typed(&block).try_into().expect("two prompts");

    assert_eq!((first.machine, first.text().as_str()), (Some("alpha"), "echo 'a\nb'"));
    assert_eq!(first.answer, ["a", ""]);
    assert_eq!((second.machine, second.text().as_str()), (Some("bravo"), "true \\\n  x"));

    assert_eq!(typed(&["true", "", "false"]).len(), 2);
}

#[test]
fn calls_of_quorate_are_found_wherever_a_shell_would_run_them() {
    let found =
        |text: &str| calls(text).iter().map(|words| words.join(" ")).collect::<Vec<_>>().join("; ");

    assert_eq!(found("quorate is-master && exit 0  # quorate x"), "is-master");
    assert_eq!(found("*/5 * * * *  quorate run --no-wait -- job"), "run --no-wait -- job");
    assert_eq!(found("ssh delta quorate init | quorate node add -"), "init; node add -");
    assert_eq!(found("term=$(quorate status --json | jq .term)"), "status --json");
    assert_eq!(found("source <(quorate completions bash)"), "completions bash");
    assert_eq!(found("quorate serve 2>/dev/null >log --socket s"), "serve --socket s");
    assert_eq!(found("flock l sh -c '\n  quorate master && x'"), "master");
    assert_eq!(found("systemctl stop quorate; rc-service quorate stop"), "");
    assert_eq!(found("QUORATE_DIR=x sudo /usr/local/bin/quorate \\\n init"), "init");
}

#[test]
fn string_literals_are_extracted_with_their_escapes_resolved() {
    let text = "f(\"a \\\n     b\"); // \"c\"\nlet d = '\"'; g(\"e \\\"f\\\"\")";
    assert_eq!(strings_of(text), ["a b", "e \"f\""]);
}

#[test]
fn comments_and_strings_are_not_code() {
    let text = "let a = \"crate::b\"; // crate::c\nlet d = 'x'; r#\"crate::e\"#;\n&'a str '\"' f";
    let code = code_of(text);

    assert!(!code.contains("crate"), "{code}");
    assert!(code.contains("&'a str") && code.ends_with('f'), "{code}");
    assert_eq!(code.lines().count(), text.lines().count());
}
