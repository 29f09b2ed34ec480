//! Tests of parsing HTTP request heads and of formatting responses.

use quorate_wire::http::{
    HEAD_BYTES_MAX, HEADERS_MAX, HttpError, HttpRequest, HttpResponse, Method, head_end, request,
};

const DATE: &str = "Sun, 06 Nov 1994 08:49:37 GMT";

fn read(text: &str) -> Result<HttpRequest<'_>, HttpError> {
    match head_end(text.as_bytes(), 0)? {
        Some(end) => request(&text.as_bytes()[..end]),
        None => panic!("{text:?} is not a complete request head"),
    }
}

#[test]
fn the_method_path_and_host_of_a_request_are_parsed() {
    let text =
        "HEAD /read-only?a=/b?c HTTP/1.1\r\nAccept: */*\r\nhOsT: Shop.example:80\r\n\r\nmore";
    let parts = |text| read(text).map(|request| (request.method, request.path, request.host));
    assert_eq!(parts(text), Ok((Method::Head, "/read-only".into(), Some("Shop.example"))));
    assert_eq!(parts("OPTIONS * HTTP/1.0\r\n\r\n"), Ok((Method::Options, "*".into(), None)));

    for (host, name) in [
        ("[2001:db8::1]:9902", "2001:db8::1"),
        ("[::1]", "::1"),
        ("10.0.0.1", "10.0.0.1"),
        ("a.:", "a."),
    ] {
        let text = format!("GET / HTTP/1.1\r\nHost: {host}\r\n\r\n");
        assert_eq!(read(&text).unwrap().host, Some(name), "{host}");
    }
}

#[test]
fn the_end_of_a_head_is_found_wherever_the_input_is_split() {
    let head = b"GET / HTTP/1.1\r\nHost: a\r\n\r\n";
    for cut in 1..head.len() {
        // The second argument of `head_end` is the number of bytes that were already searched.
        assert_eq!(head_end(&head[..cut], 0), Ok(None), "{cut}");
        assert_eq!(head_end(head, cut), Ok(Some(head.len())), "{cut}");
    }
}

/// RFC 9112, 2.2
#[test]
fn one_empty_line_before_a_request_is_ignored() {
    let head = b"\r\nGET / HTTP/1.1\r\nHost: a\r\n\r\n";
    for cut in 1..head.len() {
        assert_eq!(head_end(&head[..cut], 0), Ok(None), "{cut}");
        assert_eq!(head_end(head, cut), Ok(Some(head.len())), "{cut}");
    }

    assert_eq!(request(head).unwrap().path, "/");
}

/// RFC 9112, 3.2.2 and RFC 3986, 6.2.2.2
#[test]
fn request_targets_are_normalized_and_their_host_overrides_the_host_header() {
    for (target, path, host) in [
        ("/master", "/master", "a"),
        ("/%6Daster?%20", "/master", "a"),
        ("/m%61%73ter%2f%zz%2", "/master%2f%zz%2", "a"),
        ("/%256daster", "/%256daster", "a"),
        ("http://b/master?x=http://c/", "/master", "b"),
        ("HTTP://b:9902/master", "/master", "b"),
        ("http://[::1]:9902", "/", "::1"),
        ("http://b?x", "/", "b"),
        ("https://b/master", "https://b/master", "a"),
    ] {
        let text = format!("GET {target} HTTP/1.1\r\nHost: a\r\n\r\n");
        let found = read(&text).unwrap();
        assert_eq!((&*found.path, found.host), (path, Some(host)), "{target}");
    }

    for target in ["http://", "http:///master", "http://me@b/", "http://b:x/"] {
        let text = format!("GET {target} HTTP/1.1\r\nHost: a\r\n\r\n");
        assert_eq!(read(&text), Err(HttpError::Malformed), "{target}");
    }
}

#[test]
fn an_unsupported_method_is_reported_before_an_unexpected_body() {
    let text = "POST /master HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\n\r\nhello";
    assert_eq!(read(text), Err(HttpError::Method));
    assert_eq!(read(&text.replace("POST", "GET")), Err(HttpError::Body));
}

/// H49
#[test]
fn a_head_is_rejected_as_soon_as_it_exceeds_the_size_or_header_limit() {
    let mut head = b"GET / HTTP/1.1\r\nX: ".to_vec();
    head.resize(HEAD_BYTES_MAX - 1, b'a');
    assert_eq!(head_end(&head, 0), Ok(None));
    head.push(b'a');
    assert_eq!(head_end(&head, HEAD_BYTES_MAX - 1), Err(HttpError::TooLarge));

    let lines =
        |count: usize| format!("GET / HTTP/1.1\r\nHost: a\r\n{}\r\n", "X: 1\r\n".repeat(count - 1));
    assert!(read(&lines(HEADERS_MAX)).is_ok());
    assert_eq!(read(&lines(HEADERS_MAX + 1)), Err(HttpError::TooLarge));
}

#[test]
fn a_line_ending_other_than_crlf_is_rejected_immediately() {
    let starts = ["GET / HTTP/1.1\n", "GET / HTTP/1.1\r\nA: b\n", "GET / HTTP/1.1\rA", "\rA", "\n"];
    for start in starts.into_iter().chain(["\r\n\r", "\r\n\n"]) {
        assert_eq!(head_end(start.as_bytes(), 0), Err(HttpError::Malformed), "{start:?}");
    }
}

#[test]
fn a_response_has_a_content_length_and_no_body_for_head_and_options() {
    let answer = HttpResponse::json(503, "{\"é\":1}\n");
    let text = |method| String::from_utf8(answer.bytes(method, DATE)).unwrap();

    let full = text(Some(Method::Get));
    let start = format!("HTTP/1.1 503 Service Unavailable\r\nDate: {DATE}\r\n");
    assert!(full.starts_with(&start), "{full}");
    assert!(
        full.ends_with("\r\n\r\n{\"é\":1}\n") && full.contains("Content-Length: 9\r\n"),
        "{full}"
    );

    let head = text(Some(Method::Head));
    assert!(head.ends_with("\r\n\r\n") && head.contains("Content-Length: 9\r\n"), "{head}");

    let options = text(Some(Method::Options));
    assert!(
        options.ends_with("\r\n\r\n") && options.contains("Content-Length: 0\r\n"),
        "{options}"
    );

    assert_eq!(text(None), full);
}

#[test]
fn the_body_length_of_a_beat_request_must_be_unambiguous() {
    let length = |lines: &str| {
        read(&format!("POST /beat/job HTTP/1.0\r\n{lines}\r\n\r\n"))
            .map(|request| request.body_bytes)
    };

    assert_eq!(length("Accept: */*"), Ok(0));
    assert_eq!(length("Content-Length: 1073741824"), Ok(1 << 30));
    assert!(read("PUT /beat/a HTTP/1.0\r\nTransfer-Encoding: Chunked\r\n\r\n").unwrap().is_chunked);

    assert_eq!(length("Transfer-Encoding: gzip, chunked"), Err(HttpError::BeatBody));
    for wrong in ["+5", "5, 5", "5\r\nContent-Length: 5", "5\r\nTransfer-Encoding: chunked"] {
        assert_eq!(length(&format!("Content-Length: {wrong}")), Err(HttpError::BeatBody));
    }
}

#[test]
fn parameters_are_decoded_once() {
    let found = read("GET /?msgs=no&msg=a+b%2B%c3%bc%2541%zz%&msg=no HTTP/1.0\r\n\r\n").unwrap();
    assert_eq!(found.parameter("msg").as_deref(), Some("a b+\u{fc}%41%zz%"));
    assert_eq!(found.parameter("ms"), None);
}
