//! Tests of measuring, truncating and wrapping text by its width in terminal columns.

use quorate_cli::terminal::style::{Style, Tone};
use quorate_cli::terminal::width::{lines, sanitized, start, width, wrapped};

const UNICODE: Style = Style { is_coloured: true, is_unicode: true, size: None };

#[test]
fn east_asian_characters_and_emoji_take_two_columns_and_combining_marks_none() {
    let table = [
        // The samples cover Latin, Japanese, Chinese and Korean text, full-width and half-width
        // forms, emoji, Thai and Hebrew marks, invisible joiners, quorate's own glyphs, and colour
        // codes.
        ("", 0),
        ("alpha", 5),
        ("gr\u{f6}\u{df}er", 6),
        ("e\u{301}", 1),
        ("\u{30c7}\u{30fc}\u{30bf}", 6),
        ("\u{6570}\u{636e}\u{5e93}", 6),
        ("\u{b370}\u{c774}\u{d130}", 6),
        ("\u{ff57}\u{ff49}", 4),
        ("\u{ff76}\u{ff85}", 2),
        ("\u{2705} \u{1f525}", 5),
        ("\u{e44}\u{e21}\u{e48}", 2),
        ("\u{5e9}\u{5c1}\u{5b8}\u{5dc}", 2),
        ("a\u{200d}b\u{fe0f}", 2),
        ("\u{2192} \u{2194} \u{2501} \u{25cf} \u{2026}", 9),
        ("\u{1b}[31;1mred\u{1b}[0m", 3),
    ];

    for (text, columns) in table {
        assert_eq!(width(text), columns, "{}", text.escape_debug());
    }
}

#[test]
fn text_is_padded_or_truncated_by_its_display_width() {
    let two_wide = "\u{6570}\u{636e}";
    let three_wide = "\u{6570}\u{636e}\u{5e93}";

    assert_eq!(UNICODE.fit(two_wide, 6), format!("{two_wide}  "));
    assert_eq!(UNICODE.fit(three_wide, 4), "\u{6570}\u{2026} ");
    assert_eq!(UNICODE.fit(three_wide, 6), three_wide);

    assert_eq!(UNICODE.cut("e\u{301}e\u{301}e\u{301}", 2), "e\u{301}\u{2026}");
    assert_eq!(UNICODE.cut("alpha", 0), "");
    assert_eq!(Style::PLAIN.cut("alphabet", 5), "alp..");
    assert_eq!(Style::PLAIN.cut("alphabet", 1), ".");

    for columns in 0..20 {
        let cut = UNICODE.fit(&format!("a wide {three_wide} text with \u{2705} e\u{301}"), columns);
        assert_eq!(width(&cut), columns, "{cut}");
    }
}

#[test]
fn truncated_text_still_resets_its_colour() {
    let red = UNICODE.paint(Tone::Bad, "all is lost");
    assert_eq!(start(&red, 3), "\u{1b}[31;1mall\u{1b}[0m");
    assert_eq!(width(&UNICODE.cut(&red, 5)), 5);
}

#[test]
fn each_line_has_its_own_colours() {
    let text = format!("a {}c\nd", UNICODE.paint(Tone::Warn, "one\ntwo"));
    let wanted = ["a \u{1b}[33mone\u{1b}[0m", "\u{1b}[33mtwo\u{1b}[0mc", "d"];
    assert_eq!(lines(&text), wanted);
}

#[test]
fn text_is_wrapped_between_words_by_its_display_width() {
    assert_eq!(wrapped("one two three", 7), ["one two", "three"]);
    let wide = "\u{6570}\u{636e} \u{6570}\u{636e}";
    assert_eq!(wrapped(&format!("{wide} longer-than-that"), 9), [wide, "longer-than-that"]);
    assert_eq!(wrapped("", 9), [""]);
}

#[test]
fn control_characters_are_replaced_by_question_marks() {
    assert_eq!(sanitized("root\u{1b}[2J\u{202e}@a\tb"), "root?[2J?@a?b");
    assert_eq!(sanitized("gr\u{f6}\u{df}e \u{6570}"), "gr\u{f6}\u{df}e \u{6570}");
}
