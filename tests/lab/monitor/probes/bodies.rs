//! Tests how the HTTP probe reads response bodies: compression, charsets, size limits and endless
//! bodies.

use std::io::Write;
use std::net::TcpListener;
use std::thread;
use std::time::Duration;

use miniz_oxide::deflate::{compress_to_vec, compress_to_vec_zlib};
use quorate_system::clock::pause;

use super::{Probed, answering, node, page, probe, probe_on, request, server, site};
use crate::lab::support::host::is_installed;
use crate::support::command::must;
use crate::support::polling::eventually;

const TEXT: &str = "<p>Störung der Datenbank</p>";

/// Probes a server that responds with `headers` and `body`. `expect` is the value of the check's
/// `expect` key. Tests that need no header pass the dummy `A: b`.
fn probed(headers: &str, body: &[u8], expect: &str) -> Probed {
    probe(&format!("http: http://{}, expect: {expect}", answering(page(headers, body))))
}

/// Pipes `input` through the shell command `command`, and returns the output. The command can also
/// read the input from the file `in`.
fn piped_through(command: &str, input: &[u8]) -> Vec<u8> {
    let home = tempfile::tempdir().unwrap();
    let path = home.path().display();
    std::fs::write(home.path().join("in"), input).unwrap();
    std::fs::write(home.path().join("run"), format!("cd {path} && ({command}) <in >out")).unwrap();
    must(&[], &format!("sh {path}/run"));
    std::fs::read(home.path().join("out")).unwrap()
}

fn has_compressors() -> bool {
    is_installed("/usr/bin/zstd")
}

#[test]
fn a_compressed_body_is_judged_by_its_text_and_must_be_complete() {
    if !has_compressors() {
        return;
    }

    let text = format!("{}{TEXT}", "filler, ".repeat(9000)).into_bytes();
    // Compresses the input in two parts, which gives two concatenated frames.
    let split = |compressor| format!("head -c -20 in | {compressor}; tail -c 20 in | {compressor}");
    // A shell command that writes three zstd frames. `printf` writes a skippable frame, which a
    // decoder must ignore. The other two frames contain the compressed input.
    let skippable = format!("printf 'P*M\\030\\001\\0\\0\\0x'; {}", split("zstd"));

    for (coding, body) in [
        ("gzip", piped_through("gzip -c in", &text)),
        ("X-Gzip", piped_through(&split("gzip"), &text)),
        ("deflate", compress_to_vec(&text, 6)),
        ("deflate", compress_to_vec_zlib(&text, 6)),
        ("zstd", piped_through(&skippable, &text)),
        (
            "identity, zstd,gzip\r\nContent-Encoding: zstd",
            piped_through("zstd | gzip | zstd", &text),
        ),
    ] {
        let header = format!("Content-Encoding: {coding}");
        let whole = probed(&header, &body, "Störung der Datenbank").up("200");
        assert_eq!(whole.measured("probe_http_uncompressed_body_length"), text.len() as f64);
        probed(&header, &body, "{absent: Störung}").down("contains");
        probed(&header, &body, "{absent: other}").up("200");
        probed(&header, &body[..body.len() - 3], "{absent: other}").down("corrupt or cut off");
        probed(&header, b"", "{absent: other}").up("200");
    }

    // A wrong checksum is detected.
    let mut altered = piped_through("gzip", &text);
    // A gzip stream ends with a 4-byte checksum and a 4-byte length.
    let checksum = altered.len() - 8;
    altered[checksum] ^= 1;
    probed("Content-Encoding: gzip", &altered, "filler").down("corrupt");

    // A transfer coding is decoded too.
    let head = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: gzip\r\n\r\n";
    let at = answering([&head[..], &piped_through("gzip", &text)].concat());
    probe(&format!("http: http://{at}, expect: Störung")).up("200");
}

#[test]
fn a_small_body_that_expands_to_gigabytes_is_read_only_to_the_limit() {
    if !has_compressors() {
        return;
    }

    // The bodies `gzip` and `zstd` each expand to 4 GiB of zeros (256 times 16 MiB). The probe must
    // stop at 8 MiB.
    let zeros = vec![0; 16 << 20];
    let gzip = piped_through("gzip", &zeros).repeat(256);
    let zstd = piped_through("zstd", &zeros).repeat(256);
    let empty_blocks = [0, 0, 0, 0xff, 0xff].repeat(2 << 20);
    let context = node("");

    for (coding, body) in [
        ("gzip, gzip", piped_through("gzip", &gzip)),
        ("zstd", zstd),
        ("gzip, zstd", piped_through("zstd", &gzip)),
        // The inner deflate stream consists of empty blocks, so it never produces any output.
        ("deflate, gzip", piped_through("gzip", &empty_blocks)),
    ] {
        assert!(body.len() < 200_000, "{coding}: {}", body.len());
        let at = site(move |_| page(&format!("Content-Encoding: {coding}"), &body));
        let check = format!("http: http://{at}, expect: {{absent: a}}");
        let cut = probe_on(&context, &check).error("longer than the 8 MiB");
        assert!(cut.measured("probe_http_uncompressed_body_length") <= 8_388_608.0);
    }

    // Decoding this zstd frame needs a window of 128 MiB (2^27 bytes), but the probe allows only 8
    // MiB. A check that searches the body, here for `a`, must report an error. A check that tests
    // only the status must pass.
    let wide = piped_through("zstd --long=27", b"a");
    probed("Content-Encoding: zstd", &wide, "a").error("8 MiB");
    probed("Content-Encoding: zstd", &wide, "{status: 200}").up("200");
}

#[test]
fn only_one_probe_of_a_node_decodes_with_a_large_window_at_a_time() {
    /// A zstd frame without any content.
    const EMPTY_FRAME: &[u8] = b"\x28\xb5\x2f\xfd\x20\0\x01\0\0";
    let context = &node("");
    let quick_server = site(|_| page("Content-Encoding: zstd", EMPTY_FRAME));
    let check =
        |at, timeout| format!("http: http://{at}, timeout: {timeout}, expect: {{absent: a}}");

    let slow_server = TcpListener::bind("127.0.0.1:0").unwrap();
    let stalled_check = &check(slow_server.local_addr().unwrap(), "1m");
    // `stall` accepts one connection and sends the response headers, but never the body.
    let stall = || {
        let (mut stream, _) = slow_server.accept().unwrap();
        request(&stream);
        stream.write_all(b"HTTP/1.1 200\nContent-Encoding: zstd\nContent-Length: 1\n\n").unwrap();
        stream
    };

    let await_busy = || {
        eventually("a second probe reports that the node is busy", || {
            let Probed(result) = probe_on(context, &check(quick_server, "500ms"));
            result.reason.contains("is busy").then_some(())
        });
    };
    let late_check = &check(slow_server.local_addr().unwrap(), "4s");

    thread::scope(|scope| {
        // Occupy the decoder with a probe whose body never arrives.
        scope.spawn(move || probe_on(context, stalled_check).down("incomplete body"));
        let stream = stall();
        await_busy();

        // The decoder is busy, so this second probe spends part of its timeout waiting for it.
        // When it times out, the target is not to blame, so the result must be a probe error and
        // not "down".
        let waiting = scope.spawn(move || probe_on(context, late_check));
        let _still_stalled = stall();
        await_busy();

        // Closing the first connection frees the decoder.
        drop(stream);
        waiting.join().unwrap().error("is busy");
        probe_on(context, &check(quick_server, "1m")).up("200");
    });
}

#[test]
fn a_text_does_not_count_as_absent_if_the_body_was_not_fully_read_or_decoded() {
    let long = |megabytes: usize| ["a".repeat(megabytes << 20), TEXT.into()].concat().into_bytes();

    // `long(n)` is a body in which "Störung" follows `n` MiB of the letter `a`. The probe reads
    // only the first 8 MiB. In a longer body it can still find a text, but cannot prove that a text
    // is absent.
    probed("A: b", &long(2), "Störung").up("200");
    probed("A: b", &long(2), "{absent: Störung}").down("contains");
    probed("A: b", &long(8), "{absent: Störung}").error("8 MiB");
    probed("A: b", &long(8), "aaa").up("200");

    // An encoding that is unsupported or nested too deeply is an error, but only if the check needs
    // the body. A charset name such as `UTF-8` is not a valid `Content-Encoding`, and is ignored.
    probed("Content-Encoding: compress", b"\x1f\x9d", "{absent: a}").error("cannot decode");
    probed("Content-Encoding: br", &[6], "{absent: a}").error("ask for gzip");
    probed("Content-Encoding: compress", b"\x1f\x9d", "{status: 200}").up("200");
    probed("Content-Encoding: UTF-8", b"b", "{absent: a}").up("200");
    probed("Content-Encoding: gzip, gzip, gzip, gzip, gzip", b"b", "{absent: a}")
        .error("more often");

    // The charset is unsupported, or does not match the bytes.
    probed("Content-Type: text/plain; charset=utf-32", b"\0\0\0a\0\0\0b", "{absent: ab}")
        .error("charset");
    probed("Content-Type: text/html; charset=utf-8", b"St\xf6rung", "{absent: Störung}")
        .error("charset");
    probed("Content-Type: text/html", b"\xb4\xed\xce\xf3", "{absent: 错误}").error("charset");

    probed("A: b", b"", "{absent: a}, method: HEAD").error("HEAD");
    probed("Content-Length: 1", b"ba", "{absent: a}").down("different lengths");
}

#[test]
fn a_text_does_not_count_as_absent_in_an_unrequested_partial_response() {
    let part = |range: &str, keys: &str| {
        let head = format!("HTTP/1.1 206 Part\r\nContent-Range: bytes {range}\r\n\r\n");
        probe(&format!("http: http://{}, {keys}", answering(head + "fine")))
    };

    for range in ["0-3/9", "5-8/9", "0-3/*"] {
        part(range, "expect: {absent: error}").error("only a part");
    }

    part("0-3/9", "expect: more, invert: true").error("only a part");
    part("0-3/9", "expect: {absent: fine}").down("contains");
    part("0-3/9", "expect: fine").up("206");
    // An `absent` condition normally needs the whole body. A partial response (status 206) is
    // accepted in two cases: its range covers the whole body, or the check itself has asked for a
    // range.
    part("0-3/4", "expect: {absent: error}").up("206");
    part("0-3/9", "expect: {absent: error}, headers: {Range: bytes=0-3}").up("206");
}

#[test]
fn a_text_does_not_count_as_absent_if_the_page_is_not_encoded_as_declared() {
    // Returns the word "error" with `before` zero bytes before each letter and `after` zero bytes
    // after it, as in UTF-16 or UTF-32.
    let wide = |before: usize, after: usize| -> Vec<u8> {
        b"error"
            .iter()
            .flat_map(|letter| [vec![0; before], vec![*letter], vec![0; after]].concat())
            .collect()
    };

    for (headers, body) in [
        ("Content-Type: text/html", piped_through("gzip", &b"error".repeat(50))),
        ("Content-Encoding: gzip", piped_through("gzip | gzip", &b"error".repeat(50))),
        ("Content-Type: application/xml", wide(1, 0)),
        ("Content-Type: text/plain; charset=utf-16", wide(1, 0)),
        ("Content-Type: text/plain; charset=utf-16", b"error!".to_vec()),
        ("Content-Type: text/plain", [b"\xff\xfe\0\0".to_vec(), wide(0, 3)].concat()),
    ] {
        probed(headers, &body, "{absent: 'errorerror', not_matches: '^error'}").error("not text");
        probed(headers, &body, "{matches: '^error'}, invert: true").error("not text");
        probed(headers, &body, "{matches: '^error'}").down("does not match");
    }

    probed("Content-Type: image/png", b"\x89PNG\0", "{absent: error}").up("200");
    probed("Content-Type: text/plain; charset=utf-16", &wide(0, 1), "{absent: other}").up("200");
}

#[test]
fn an_endless_body_is_read_only_until_the_result_is_known_but_a_hanging_page_is_down() {
    // Probes a server whose response never ends. The server sends `data: fine` in two pieces. It
    // then sends `more` again and again, or just keeps the connection open if `more` is empty.
    let endless = |media_type: &'static str, more: &'static str, keys: &str| {
        let at = server(move |mut stream| {
            request(&stream);
            write!(stream, "HTTP/1.1 200 OK\r\nContent-Type: {media_type}\r\n\r\ndata: fi")?;
            pause(Duration::from_millis(10));
            stream.write_all(b"ne\n\n")?;
            while !more.is_empty() {
                stream.write_all(more.as_bytes())?;
                pause(Duration::from_millis(10));
            }
            // Block until the client closes the connection.
            stream.peek(&mut [0]).map(drop)
        });
        probe(&format!("http: http://{at}, {keys}"))
    };

    endless("text/event-stream", "", "expect: fine").up("200");
    endless("text/event-stream", "", "method: GET").up("200");
    endless("text/plain", "", "expect: fine").up("200");
    endless("audio/mpeg", "noise", "method: GET").up("200");

    endless("text/html", "", "timeout: 500ms").down("timed out");
    endless("text/event-stream", "a", "timeout: 300ms, expect: other").down("timed out");
    endless("text/event-stream", "a", "timeout: 300ms, expect: {absent: other}").down("timed out");
}

#[test]
fn oversized_headers_are_tolerated_and_an_http_2_response_is_reported_as_a_limit() {
    let many = format!("A: {}{}", "a".repeat(40_000), "\r\nB: b".repeat(400));
    let at = answering([b"\r\n", &page(&many, b"fine")[..]].concat());
    probe(&format!("http: http://{at}, expect: fine")).up("200");

    // The server sends an empty SETTINGS frame, which is the first thing that an HTTP/2 server
    // sends.
    let at = answering(*b"\0\0\0\x04\0\0\0\0\0");
    probe(&format!("http: http://{at}")).error("only HTTP/2, which quorate does not");
}
