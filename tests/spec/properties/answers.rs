//! Fuzz target for the data that monitored hosts send: DNS messages, certificates, ICMP echo
//! replies, HTTP redirects and the output of monitoring plugins. Each input is passed to all of
//! these parsers.

use quorate_probe::client::cookies::CookieJar;
use quorate_probe::client::resolver::Resolver;
use quorate_probe::client::{certificate, charset, dns_message};
use quorate_probe::kinds::command::performance_data;
use quorate_probe::kinds::ping::reply_number;
use quorate_probe::settings::url::Url;
use quorate_settings::redact::redact;
use quorate_settings::spelling::targets::RECORD_TYPES;

use super::Target;

pub(super) const TARGET: Target = Target {
    name: "answers",
    check,
    seeds,
    words: &["\0", "\x0c", "é", "|", "=", "'", "\r\n", "/..", "//", ":", "[", "1e999", "99", " "],
};

/// Sample output of a Nagios-style plugin. Its performance data follows the `|` characters.
const PLUGIN: &str = "OK | /=2MB;5;9 'it''s a'=1,5s\nlong = text | u=U\nrta=500ms;; low=-3%";

/// Passes `bytes` to every parser. Returns whether they are a valid DNS response, certificate or
/// echo reply.
fn check(bytes: &[u8]) -> bool {
    let text = String::from_utf8_lossy(bytes);

    // Check three properties for any input:
    // - Parsing it as plugin output gives only finite numbers.
    // - Parsing it as resolv.conf gives one to three name servers.
    // - Redaction removes a secret that the input surrounds.
    assert!(performance_data(&text).iter().all(|(_, value)| value.is_finite()));
    assert!((1..=3).contains(&Resolver::parse(&text).servers.len()));
    assert!(!redact(&format!("{text}pässword{text}"), &["pässword".into()]).contains("pässword"));

    // Use the input as the target of a redirect. The resulting URL must be printable, and must
    // parse back to the same value.
    if let Ok(url) = Url::parse("https://a.test/b/c?d").expect("the URL is valid").join(&text) {
        assert!(url.to_string().bytes().all(|byte| byte.is_ascii_graphic()), "{url}");
        assert_eq!(Url::parse(&url.to_string()), Ok(url));
    }

    // A cookie never puts control characters into a request header.
    let mut jar = CookieJar::default();
    let site = Url::parse("http://a.test/b").expect("the URL is valid");
    jar.store(&site, &text, 1);
    assert!(jar.header(&site, "", 1).is_none_or(|header| !header.contains(char::is_control)));

    // Decoding turns each input byte into at most three bytes of UTF-8. The limit allows for one
    // extra character.
    assert!(charset::decode(bytes.to_vec(), "").utf8.len() <= 3 * bytes.len() + 3);

    // A DNS response never has more records than its header announces in `counts[0]`, the number of
    // answers.
    let response =
        RECORD_TYPES.iter().find_map(|(_, kind)| dns_message::response(bytes, &query(*kind)));
    assert!(response.iter().all(|it| it.records.len() <= it.counts[0].into()));

    // The expiry date of a certificate is shown in UTC.
    let date = certificate::expiry(bytes).map(certificate::date);
    assert!(date.iter().all(|date| date.ends_with('Z')));

    // An echo reply counts only if it carries the payload of the request.
    let reply = reply_number(bytes, b"payload");
    assert!(reply.is_none() || bytes.ends_with(b"payload"));

    response.is_some() || date.is_some() || reply.is_some()
}

/// Returns a DNS query for the name `a` with the record type `kind`.
fn query(kind: u16) -> Vec<u8> {
    dns_message::query([1, 2], "a", kind).expect("the name is valid")
}

/// Returns a DNS response to `query(kind)`, with one record that contains `data`.
fn answer(kind: u16, data: &[u8]) -> Vec<u8> {
    let [high, low] = kind.to_be_bytes();
    let length = u8::try_from(data.len()).expect("the data is shorter than 256 bytes");
    // The start of a DNS record: a pointer to the name in the question (2 bytes), the type (2), the
    // class IN (2), a TTL of 0 (4) and the length of the data (2).
    let record = [0xc0, 12, high, low, 0, 1, 0, 0, 0, 0, 0, length];

    let mut bytes = [&query(kind)[..], &record, data].concat();
    bytes[2] = 0x81; // Flags: response, recursion desired.
    bytes[7] = 1; // The number of answer records.
    bytes
}

fn seeds() -> Vec<Vec<u8>> {
    vec![
        // DNS records of the types A (1), MX (15), TXT (16) and CAA (257).
        answer(1, &[127, 0, 0, 1]),
        answer(15, b"\0\x0a\x01b\xc0\x0c"),
        answer(16, b"\x01a\x02bc"),
        answer(257, b"\0\x05issueca"),
        // A CNAME record (type 5) whose target name is a compression pointer that points to itself.
        // The pointer is at offset 31 of the message.
        answer(5, &[0xc0, 31]),
        // A minimal certificate in DER, which is valid from 1970 to 9999.
        b"\x30\x35\x30\x2e\xa0\0\x02\0\x30\0\x30\0\x30\x20\x17\x0d700101000000Z\
          \x18\x0f99991231235959Z\x30\0\x30\0\x30\0\x03\x01\0"
            .into(),
        // A DNS record of the type HTTPS.
        answer(65, b"\0\x01\0\0\x01\0\x03\x02h2\0\x04\0\x04\x7f\0\0\x01"),
        // A cookie, and an HTML page that declares its character set.
        "a=b; Domain=.a.test; Path=/; Expires=Sun, 06-Nov-2094 08:49:37 GMT; Max-Age=9".into(),
        "<!-- a --><p b='c'><meta http-equiv=content-type content=\"a; charset=gbk\">".into(),
        // An echo reply: an IP header, an ICMP header and the payload.
        [&[0x45; 20][..], &[0; 8], b"payload"].concat(),
        // Two seeds: the target URL of a redirect, and a resolv.conf.
        "http://[::1]:81/a/../b c?d#e".into(),
        "nameserver ::1\nsearch a. b\noptions ndots:2".into(),
        PLUGIN.into(),
    ]
}

#[test]
fn performance_data_is_read_in_base_units() {
    let expected = [("/", 2_097_152.0), ("it's a", 1.5), ("rta", 0.5), ("low", -3.0)];
    assert_eq!(performance_data(PLUGIN), expected.map(|(label, value)| (label.into(), value)));
}

#[test]
fn a_secret_is_redacted_even_if_it_is_partial_or_encoded() {
    let secrets = ["a&ü\"".into(), "0123456789abcdef".into()];
    // The first four forms are the first secret in percent-encoding, JSON, HTML and Base64. The
    // last is a part of the second secret.
    for form in ["a%26%c3%bc%22", "a&\\u00fc\\\"", "a&amp;ü&quot;", "YSbDvCI", "23456789ab"] {
        assert_eq!(redact(&format!("({form})"), &secrets), "(<secret>)");
    }
}

#[test]
fn a_password_is_removed_from_basic_authentication_with_any_user() {
    // Each case has `USER:PASSWORD` in Base64, and its redacted form. The users are `a`, `ab` and
    // `abc`, so the password starts at a different offset each time.
    //
    // Base64 encodes groups of three bytes. If the password starts in the middle of a group, that
    // group is not redacted. Up to two bytes of the password then stay visible.
    let logins = [
        ("YTowMTIzNDU2Nzg5YWJjZGVm", "YTow<secret>"),
        ("YWI6MDEyMzQ1Njc4OWFiY2RlZg", "YWI6<secret>"),
        ("YWJjOjAxMjM0NTY3ODlhYmNkZWY", "YWJjOjAx<secret>"),
    ];

    for (login, shown) in logins {
        assert_eq!(redact(login, &["0123456789abcdef".into()]), shown);
    }
}
