//! Tests of searching HTTP bodies in various charsets.

use super::{Probed, answering, probe};

/// The word "сбой" in the charset KOI8-R.
const KOI8: &[u8] = b"\xd3\xc2\xcf\xca";

/// Probes a server that sends `body` as `content_type`. `keys` begins with the value of `expect`.
fn probed(content_type: &str, body: &[u8], keys: &str) -> Probed {
    let head = format!("HTTP/1.1 200 OK\r\nContent-Type: {content_type}\r\n\r\n");
    probe(&format!("http: http://{}, expect: {keys}", answering([head.as_bytes(), body].concat())))
}

#[test]
fn the_charset_comes_from_the_byte_order_mark_then_the_header_and_is_otherwise_utf_8() {
    for (content_type, body, text) in [
        ("text/html; charset=koi8-r", &b"\xff\xfe\xfc\0a\0"[..], "üa"),
        ("text/html; charset=nonsense", "\u{feff}ü".as_bytes(), "ü"),
        ("application/json", b"\xfe\xff\0\xfc", "ü"),
        ("text/html; Charset=\"KOI8-R\"", KOI8, "сбой"),
        ("text/plain;charset=ISO-8859-1", b"\x80\xfc", "€ü"),
        ("text/plain; charset=Shift_JIS", b"\x8f\xe1\x8a\x51", "障害"),
        ("text/plain; charset=ISO-2022-JP", b"\x1b$B>c32\x1b(B", "障害"),
        ("text/html", "<meta charset=koi8-r>ü".as_bytes(), "ü"),
    ] {
        probed(content_type, body, &format!("{{matches: '(^|>){text}$'}}")).up("200");
        probed(content_type, body, &format!("{{absent: {text}}}")).down("contains");
        probed(content_type, body, "{absent: °}").up("200");
    }
}

#[test]
fn a_page_that_may_be_decoded_wrongly_can_be_searched_only_for_ascii() {
    for (content_type, start, cause) in [
        ("text/html", &b"<meta charset=latin1>St\xf6rung"[..], "names no charset"),
        ("text/html", b"<meta charset=iso-2022-jp>\x1b$B>c32\x1b(B", "names no charset"),
        ("text/html; charset=utf-8", b"St\xf6rung", "not valid in its declared charset, utf-8"),
        ("text/html; charset=ISO-8859-1", "Störung".as_bytes(), "charset is iso-8859-1"),
        ("text/html; charset=nonsense", b"St+APY-rung", "unknown charset"),
    ] {
        let body = [start, b"fine"].concat();
        for keys in [
            "{absent: Störung}",
            "{not_matches: Störung}",
            r"{not_matches: 'St\xf6rung'}",
            "{matches: Störung}",
            "Störung",
            "Störung, invert: true",
        ] {
            probed(content_type, &body, keys).error(cause);
        }

        probed(content_type, &body, "{body: fine, absent: error, not_matches: 'a.*b'}").up("200");
        probed(content_type, &body, "{absent: fine}").down("contains");
        probed(content_type, &body, "other").down("lacks");
    }
}

#[test]
fn a_text_that_the_declared_charset_cannot_express_does_not_count_as_absent() {
    let latin = "text/html; charset=ISO-8859-1";
    probed(latin, KOI8, "{absent: сбой}").error("lacks a character");
    probed(latin, KOI8, "{not_matches: 'сбо[йи]'}").error("lacks a character");
    probed(latin, b"gr\xfcn", "{absent: Störung, not_matches: 'St(ö|oe)rung'}").up("200");
}

#[test]
fn a_text_that_is_found_counts_in_spite_of_a_bad_byte() {
    let body = ["grün".as_bytes(), b"\xff"].concat();
    probed("text/html", &body, "{body: grün, absent: error}").up("200");
    probed("text/html", &body, "{absent: grün}").down("contains");
}

#[test]
fn ascii_does_not_count_as_absent_if_the_charset_may_have_hidden_it() {
    for (charset, body) in [
        // The stray byte 0x8f and the `e` form one character.
        ("Shift_JIS", &b"\x8ferror \xff"[..]),
        ("Shift_JIS", "あerror".as_bytes()),
        ("utf-16le", b"a\0!e\0r\0r\0o\0r\0"),
        ("ISO-2022-JP", b"\x1b$Berror"),
        // The word in EBCDIC.
        ("cp037", b"\x85\x99\x99\x96\x99"),
        ("utf-32", b"\0\0\0e\0\0\0r\0\0\0r\0\0\0o\0\0\0r"),
    ] {
        probed(&format!("text/plain; charset={charset}"), body, "{absent: error}").error("charset");
    }
}

#[test]
fn json_that_may_be_decoded_wrongly_can_be_compared_only_with_ascii() {
    let json = |conditions: &str| {
        let body = r#"{"state": "gestört", "größe": 1, "db": "ok"}"#.as_bytes();
        probed("application/json; charset=ISO-8859-1", body, &format!("{{json: {conditions}}}"))
    };

    json("{/db: ok}").up("200");
    json("{/state: {not: gestört}}").error("looks like UTF-8");
    json("{/state: {not_matches: stört}}").error("looks like UTF-8");
    json("{/größe: {exists: false}}").error("looks like UTF-8");
}
