//! Tests of the `env_file` of a step. A lab test compares the syntax with a real systemd.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

use quorate_settings::env_file::{parse, parse_for_daemon};

#[test]
fn a_value_is_unquoted_but_never_expanded() {
    for (written, value) in [
        ("", ""),
        ("  two  words\t ", "two  words"),
        ("$home `id`# it's; \"so\"", "$home `id`# it's; \"so\""),
        (r"a\\b\n\ ", r"a\bn "),
        ("one \\\ntwo", "one two"),
        ("' a\\\n\"b '", " a\\\n\"b "),
        (r#""\"\$\\\n" 'x' y"#, r#""$\\nxy"#),
        ("\"one\\\ntwo\"", "onetwo"),
    ] {
        let file = parse(format!("# A=1\n\n ; B=2\n NAME ={written}\n").into_bytes());
        assert_eq!(file.variables, [("NAME".to_owned(), value.into())], "{written}");
        assert_eq!(file.warnings, []);
    }
}

#[test]
fn line_endings_and_encodings_do_not_change_the_variables() {
    let text = "\u{feff}A=é\r\nB=\"x\\\r\ny\"";
    let utf16 = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [text.into(), text.replace('\n', "").into(), utf16] {
        let expected = [("A".to_owned(), "é".into()), ("B".to_owned(), "xy".into())];
        assert_eq!(parse(bytes).variables, expected);
    }

    let latin1 = parse(b"# \xe9\nA=\xe9".into());
    assert_eq!(latin1.variables, [("A".to_owned(), OsString::from_vec(vec![0xe9]))]);
}

#[test]
fn a_doubtful_line_is_reported_by_its_number_and_never_quoted() {
    let text =
        "A='x\ny'\nexport B=hunter2\nhunter2\nhunter2+==\nQUORATE_TERM=9\nC=\0\nD='hunter2\n";
    let file = parse(text.into());

    let names: Vec<_> = file.variables.iter().map(|(name, _)| name).collect();
    let lines: Vec<_> = file.warnings.iter().map(|(line, _)| *line).collect();
    assert_eq!(names, ["A", "D"]);
    assert_eq!(lines, [3, 4, 5, 6, 7, 8]);
    assert!(!format!("{:?}", file.warnings).contains("hunter2"));
}

#[test]
fn a_list_of_peers_with_spaces_is_one_value() {
    let text = b"QUORATE_PEERS=a=10.0.0.1, b=10.0.0.2 c=10.0.0.3\n";
    let file = parse_for_daemon(text.to_vec());
    let list = "a=10.0.0.1, b=10.0.0.2 c=10.0.0.3";
    assert_eq!(file.variables, [("QUORATE_PEERS".to_owned(), list.into())]);
}

#[test]
fn a_comment_after_a_value_stays_in_the_value_and_causes_a_warning() {
    let text =
        "A=4 # hunter2 # b\nB='x'\t#hunter2\nC= # c\nD=#fff\nE=a#b\nF='a # b'\nG=a\\ #b\n # h\n";
    let file = parse(text.into());

    let lines: Vec<_> = file.warnings.iter().map(|(line, _)| *line).collect();
    assert_eq!(lines, [1, 2, 3]);
    assert_eq!(file.variables[0].1, "4 # hunter2 # b");
    assert!(!format!("{:?}", file.warnings).contains("hunter2"));
    assert_eq!(parse_for_daemon(text.into()).warnings, []);
}

#[test]
fn a_reference_to_a_variable_stays_in_the_value_and_causes_a_warning() {
    let text = "A=${HUNTER2}/a\nB=\"$PATH:/b\"\nC=$(id)\nD= '${A}'\nE=\\${A}\nF=$2b$10$x$\n";
    let file = parse(text.into());

    let values: Vec<_> = file.variables.iter().map(|(_, value)| value).collect();
    let lines: Vec<_> = file.warnings.iter().map(|(line, _)| *line).collect();
    assert_eq!(values, ["${HUNTER2}/a", "$PATH:/b", "$(id)", "${A}", "${A}", "$2b$10$x$"]);
    assert_eq!(lines, [1, 2, 3]);
    assert!(!format!("{:?}", file.warnings).contains("HUNTER2"));
}
