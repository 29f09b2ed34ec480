//! Fuzz target for the head of an HTTP request. The result, a request or an error, must not depend
//! on how the bytes are split into reads.

use quorate_wire::http::{HEAD_BYTES_MAX, HttpError, Method, head_end, request};

use super::Target;

pub(super) const TARGET: Target = Target {
    name: "http",
    check,
    seeds,
    words: &[
        "GET ",
        "HEAD ",
        "OPTIONS ",
        "POST ",
        "/master",
        "/beat/",
        "*",
        "?",
        " HTTP/1.1\r\n",
        " HTTP/1.0\r\n",
        " HTTP/2.0\r\n",
        "Host: ",
        "localhost",
        "[::1]",
        ":9902",
        "Content-Length: 0\r\n",
        "Content-Length: 5\r\n",
        "Transfer-Encoding: chunked\r\n",
        "\r\n",
        "\r\n\r\n",
        "\n",
        "\r",
        "\0",
        "\t",
        " ",
        "%00",
        "%6d",
        "http://",
        "../",
        "\u{fc}",
    ],
};

/// Parses `bytes` as the head of a request, and returns whether it is complete and valid.
fn check(bytes: &[u8]) -> bool {
    let whole = head_end(bytes, 0);
    assert_eq!(head_end_bytewise(bytes), whole, "the result depends on how the bytes are split");
    let end = match whole {
        Ok(Some(end)) => end,
        Ok(None) => return false,
        Err(refusal) => return check_refusal(refusal),
    };
    assert!(end <= bytes.len() && bytes[..end].ends_with(b"\r\n\r\n"));

    let head = &bytes[..end];
    let parsed = match request(head) {
        Ok(parsed) => parsed,
        Err(refusal) => return check_refusal(refusal),
    };

    assert_eq!(request(head).as_ref(), Ok(&parsed));
    assert!(!parsed.path.contains([' ', '\r', '\n', '\0', '?']), "{parsed:?}");

    // Only a POST, or a job's report to `/beat/NAME`, may have a body.
    assert!(
        parsed.body_bytes == 0
            || parsed.method == Method::Post
            || parsed.path.starts_with("/beat/"),
        "{parsed:?}"
    );

    // A parameter's value is shorter than the query string that it comes from, and a host name
    // contains only harmless characters.
    assert!(parsed.parameter("a").is_none_or(|value| value.len() < parsed.query.len()));
    let is_host = |c: char| c.is_ascii_alphanumeric() || "-._:".contains(c);
    assert!(parsed.host.is_none_or(|host| !host.is_empty() && host.chars().all(is_host)));

    // An accepted head must have no ambiguous headers.
    let text = String::from_utf8_lossy(head).to_ascii_lowercase();
    assert!(
        parsed.is_chunked || !text.contains("\r\ntransfer-encoding:"),
        "Transfer-Encoding was ignored: {text}"
    );
    assert!(text.matches("\r\nhost:").count() <= 1, "two Host headers were accepted: {text}");
    assert!(
        text.matches("\r\ncontent-length:").count() <= 1,
        "two Content-Length headers were accepted: {text}"
    );
    true
}

/// Searches for the end of the head with `head_end`, as if `bytes` arrived one at a time.
fn head_end_bytewise(bytes: &[u8]) -> Result<Option<usize>, HttpError> {
    for count in 1..=bytes.len() {
        match head_end(&bytes[..count], count - 1) {
            Ok(None) => {}
            found => return found,
        }
    }
    Ok(None)
}

/// Checks that the response to a rejected request is a well-formed HTTP error. Always returns
/// false, so that `check` can return the result to mean "not accepted".
fn check_refusal(refusal: HttpError) -> bool {
    let answer = refusal.answer();
    assert!((400..=505).contains(&answer.status) && answer.lines.is_empty());
    let bytes = answer.bytes(None, "now");
    assert!(bytes.starts_with(b"HTTP/1.1 ") && bytes.len() < HEAD_BYTES_MAX);
    // The response to a HEAD request has no body.
    assert!(answer.bytes(Some(Method::Head), "now").ends_with(b"\r\n\r\n"));
    false
}

fn seeds() -> Vec<Vec<u8>> {
    [
        "GET / HTTP/1.1\r\nHost: localhost:9902\r\nUser-Agent: a\r\nAccept: */*\r\n\r\n",
        "OPTIONS /primary HTTP/1.0\r\n\r\n",
        "HEAD /read-only?a=b HTTP/1.1\r\nhost: [::1]\r\ncontent-length: 0\r\n\r\nmore",
        "GET / HTTP/1.1\r\nHost: a\r\nContent-Length: 4\r\nTransfer-Encoding: chunked\r\n\r\n",
        "\r\nGET http://localhost:9902/%6Daster?a HTTP/1.1\r\nHost: a\r\n\r\n",
        "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
    ]
    .map(|text| text.as_bytes().to_vec())
    .into()
}
