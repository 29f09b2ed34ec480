//! Tests that malicious or malformed YAML is rejected quickly, and with its position (H58-H64).
//!
//! `SHOP` is a valid sample cluster.yaml, and `shop_with(old, new)` replaces a part of its text.
//! `assert_refused` takes the expected `line:column` of the error, and fragments of its message.

use quorate_protocol::types::Rng;
use quorate_settings::{cluster, config_check, node};

use super::{SHOP, assert_refused, refusal, shop_with};

/// H58
#[test]
fn an_alias_bomb_is_refused_at_its_first_anchor() {
    let bomb = "a: &a [x, x, x]\nb: &b [*a, *a, *a]\nc: [*b, *b, *b]\n";
    assert_refused(bomb, "1:4", &["anchors (`&`) are not supported"]);
    assert_refused("a: &a [*a]\n", "1:4", &["anchors"]);
    assert_refused("a: *a\n", "1:4", &["aliases (`*`) are not supported", "such as Ansible"]);

    // A quote inside an unquoted string must not hide the anchor that follows it.
    assert_refused("{a: x 'y, b: &c z'}\n", "1:14", &["anchors"]);
    assert_refused("{a: x\n 'y, b: &c z'}\n", "2:9", &["anchors"]);
}

/// H59
#[test]
fn deep_nesting_is_refused_without_overflow_or_delay() {
    let openers = ["[", "{", "{a: ", "a: [", "- ", "? ", "[\n"];
    for open in openers {
        for count in [9, 100, 1_000, 10_000, 100_000] {
            let problem = refusal(&open.repeat(count));
            assert!(!problem.message.is_empty(), "{open} {count}");
        }
    }

    let nine = format!("{}1{}", "[".repeat(9), "]".repeat(9));
    assert_refused(&nine, "1:9", &["nested more than 8 deep"]);

    let block = (0..9).map(|n| format!("{}a:\n", " ".repeat(n))).collect::<String>();
    assert_refused(&block, "9:9", &["nested more than 8 deep"]);
}

/// H59
#[test]
fn oversized_texts_are_rejected_by_their_byte_token_or_key_count() {
    let long = format!("{SHOP}#{}\n", "x".repeat(1 << 20));
    assert!(refusal(&long).message.contains("at most 1048576"));

    let fits = format!("{SHOP}#{}\n", "x".repeat(1_000_000));
    assert!(cluster::parse(&fits, "cluster.yaml").is_ok());

    assert!(refusal(&"a,".repeat(500_000)).message.contains("too many"));
    let brackets = format!("{}{}", "a: [".repeat(2_048), "a,".repeat(40_000));
    assert!(refusal(&brackets).message.contains("too many"));

    let keys: String = (0..65).map(|n| format!("k{n}: 1\n")).collect();
    assert_refused(&keys, "65:1", &["more than 64 keys"]);
}

/// H60
#[test]
fn a_file_must_contain_exactly_one_yaml_document() {
    assert!(cluster::parse(&format!("---\n{SHOP}"), "cluster.yaml").is_ok());
    assert!(cluster::parse(&format!("{SHOP}...\n"), "cluster.yaml").is_ok());

    assert_refused(&format!("{SHOP}---\na: 1\n"), "18:1", &["more than one document"]);
    assert!(!refusal(&"---\n".repeat(90_000)).message.is_empty());
    assert_refused("%YAML 1.2\n---\na: 1\n", "1:1", &["directive"]);

    for empty in ["", "\n\n", "# nothing\n", "---\n", "~\n"] {
        assert!(refusal(empty).message.contains("the file is empty"), "{empty:?}");
    }
}

/// H61
#[test]
fn duplicate_merge_and_non_string_keys_are_rejected_with_their_position() {
    let twice = shop_with("generation: 1", "generation: 1\ncluster: b");
    assert_refused(&twice, "5:1", &["duplicate key `cluster`"]);

    let inner = shop_with("stop: 500ms", "stop: 500ms, heartbeat: 1s");
    assert_refused(&inner, "5:57", &["duplicate key `heartbeat`"]);

    // `\x63` is the letter `c`, so this key is `cluster` again.
    let quoted = shop_with("generation: 1", "generation: 1\n\"\\x63luster\": b");
    assert_refused(&quoted, "5:1", &["duplicate key"]);

    assert_refused("<<: {a: 1}\n", "1:1", &["merge keys"]);
    assert_refused("? [a]\n: 1\n", "1:3", &["this key is not text"]);
    assert_refused("1: a\n", "1:1", &["this key is not text"]);
}

/// H61
#[test]
fn tags_and_block_scalars_are_rejected() {
    for tag in
        ["!!python/object:os.system x", "!include /etc/passwd", "!!str shop", "! x", "!<a> b"]
    {
        let text = shop_with("cluster: shop", &format!("cluster: {tag}"));
        assert_refused(&text, "2:10", &["tags (`!`) are not supported"]);
    }

    let block = shop_with("cluster: shop", "cluster: |\n  shop");
    assert_refused(&block, "2:10", &["a block scalar"]);
}

#[test]
fn special_characters_inside_strings_and_comments_are_not_yaml_syntax() {
    let comment = shop_with("# our shop", "# *our* & 'their shop! 100% > | \" [{[{");
    assert!(cluster::parse(&comment, "cluster.yaml").is_ok());

    assert_refused(
        &shop_with("cluster: shop", "cluster: a&b"),
        "2:10",
        &["`a&b` is not a valid name"],
    );
    assert_refused(&shop_with("cluster: shop", "cluster: \"&b\""), "2:10", &["`&b` is not"]);
}

/// H62
#[test]
fn a_scalar_that_yaml_parses_as_another_type_is_rejected() {
    for word in ["1.5e3", "0x10", "12", ".nan", "null", "~", "true", ""] {
        let text = shop_with("cluster: shop", &format!("cluster: {word}"));
        assert!(refusal(&text).message.starts_with("`cluster` must be text, but is"), "{word}");
    }

    assert_refused(&shop_with("cluster: shop", "cluster: 12"), "2:10", &["put it in quotes"]);

    // These words are accepted as text, because YAML 1.1 tools write them without quotes.
    for word in ["no", "yes", "off", "2026-01-01", "1e400", "1e3", "0o17"] {
        let text = shop_with("cluster: shop", &format!("cluster: {word}"));
        assert_eq!(&*cluster::parse(&text, "cluster.yaml").unwrap().name, word);
    }

    for priority in ["1_000", "-1", "1.5", "4294967296", "\"0100\"", "010", "1e2"] {
        let text = shop_with("priority: 100", &format!("priority: {priority}"));
        assert_refused(&text, "8:66", &["`priority` must be"]);
    }
}

/// H64
#[test]
fn control_and_invisible_characters_are_rejected_with_their_position() {
    assert_refused(&format!("\u{feff}{SHOP}"), "1:1", &["byte order mark", "remove it"]);
    assert_refused("a: b\nc: \u{0}d\n", "2:4", &["U+0000"]);
    assert_refused("a: \u{1b}[31m\n", "1:4", &["U+001B"]);
    assert_refused("# \u{202e}x\na: 1\n", "1:3", &["U+202E"]);
    assert_refused("a: b\rc: d\n", "1:5", &["U+000D"]);
    assert_refused("a:\n\tb: 1\n", "2:1", &["not valid YAML", "spaces"]);
    assert!(cluster::parse(&SHOP.replace('\n', "\r\n"), "cluster.yaml").is_ok());
}

#[test]
fn a_syntax_error_has_a_position_and_a_hint() {
    assert_refused("a: b: c\n", "1:5", &["not valid YAML: mapping values", "in quotes"]);
    assert_refused("a: [1, 2\nb: 3\n", "2:2", &["not valid YAML", "close the bracket"]);
    assert_refused("a: 'x\n", "2:1", &["unexpected end of stream", "close the quote"]);
    assert_refused("- a\n", "1:1", &["the file must be a mapping, but is a list"]);
    assert_refused("é: {ü: @}\n", "1:8", &["cannot start any token"]);
}

#[test]
fn errors_point_out_pasted_code_fences_and_no_break_spaces() {
    assert_refused(&format!("```yaml\n{SHOP}```\n"), "1:1", &["code fences"]);
    let no_break_space = shop_with("generation: 1", "generation:\u{a0}1");
    assert_refused(&no_break_space, "4:12", &["no-break space"]);
    let em_space = shop_with("generation: 1", "generation:\u{2003}1");
    assert!(refusal(&em_space).to_string().contains("is a special character"), "{em_space}");
}

/// H64
#[test]
fn invalid_utf8_and_utf16_are_rejected_with_their_position() {
    assert_eq!(quorate_settings::text(b"a: \xc3\xa9", "f").unwrap(), "a: é");

    let latin_1 = quorate_settings::text(b"a: b\n# caf\xe9\n", "f").unwrap_err().to_string();
    assert!(latin_1.starts_with("f:2:6: byte 0xE9 is not UTF-8"), "{latin_1}");
    assert!(latin_1.contains("save the file as UTF-8"), "{latin_1}");

    let with_cr_line_endings =
        quorate_settings::text(b"a: b\r# caf\xe9\r", "f").unwrap_err().to_string();
    assert!(with_cr_line_endings.starts_with("f:2:6: "), "{with_cr_line_endings}");

    let lone_surrogate =
        quorate_settings::text(b"\xff\xfea\0\n\0b\0\0\xd8c\0", "f").unwrap_err().to_string();
    assert!(lone_surrogate.starts_with("f:2:2: 0xD800 is not UTF-16"), "{lone_surrogate}");

    let truncated = quorate_settings::text(b"\xfe\xff\0a\0", "f").unwrap_err().to_string();
    assert!(truncated.starts_with("f:1:2: the file ends in the middle"), "{truncated}");
}

/// Applies one to four random edits to `text`, imitating mistakes in typing and pasting. Each edit
/// deletes a short range, duplicates it, or replaces it by a piece of YAML syntax.
fn mutated(text: &str, rng: &mut Rng) -> String {
    const PIECES: [&str; 24] = [
        "[",
        "]",
        "{",
        "}",
        ":",
        ": ",
        "- ",
        "\n",
        "  ",
        "\t",
        "'",
        "\"",
        "#",
        "&a ",
        "*a",
        "!",
        "~",
        "---\n",
        "\u{0}",
        "é",
        "<<: ",
        "? ",
        "|\n",
        "99999999999999999999",
    ];

    let mut pick = |count: usize| {
        usize::try_from(rng.bits() % count as u64).expect("the result is less than `count`")
    };

    let mut letters: Vec<char> = text.chars().collect();
    for _ in 0..=pick(4) {
        let start = pick(letters.len() + 1);
        let end = (start + pick(12)).min(letters.len());
        let piece: Vec<char> = match pick(4) {
            0 => Vec::new(),
            1 => letters[start..end].repeat(2),
            _ => PIECES[pick(PIECES.len())].chars().collect(),
        };
        letters.splice(start..end, piece);
    }

    letters.into_iter().collect()
}

#[test]
fn mutated_cluster_yaml_never_panics_and_errors_point_at_an_existing_line() {
    let mut rng = Rng::new(58);
    let mut accepted = 0;
    let mut refused = 0;

    for _ in 0..4_000 {
        let text = mutated(SHOP, &mut rng);
        let Err(problem) = config_check(&text, "cluster.yaml") else {
            accepted += 1;
            continue;
        };
        refused += 1;
        assert!(!problem.message.contains('\n'), "{problem}");
        let lines = text.lines().count() + 1;
        assert!(problem.line.is_none_or(|line| (1..=lines).contains(&line)), "{problem}\n{text}");
    }

    // The mutations must exercise both outcomes.
    assert!(accepted > 50 && refused > 1_000, "{accepted} accepted, {refused} refused");
}

#[test]
fn mutated_node_yaml_never_panics() {
    let text = "id: alpha\nlisten: 0.0.0.0:9901\nlog: {level: info, format: text}\nhttp: off\n";
    let mut rng = Rng::new(59);
    let mutations = (0..4_000).map(|_| mutated(text, &mut rng));
    let refused = mutations.filter(|mutation| node::parse(mutation, "node.yaml").is_err());
    assert!(refused.count() > 1_000);
}
