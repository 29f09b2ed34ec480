//! Bodies of HTTP responses: codings, charsets, limits, and those that never end.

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

fn probed(headers: &str, body: &[u8], expect: &str) -> Probed {
    probe(&format!("http: http://{}, expect: {expect}", answering(page(headers, body))))
}

/// What a shell command writes for `input`, which is in the file `in`.
fn through(command: &str, input: &[u8]) -> Vec<u8> {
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
    let split = |it| format!("head -c -20 in | {it}; tail -c 20 in | {it}");
    let skippable = format!("printf 'P*M\\030\\001\\0\\0\\0x'; {}", split("zstd"));
    for (coding, body) in [
        ("gzip", through("gzip -c in", &text)),
        ("X-Gzip", through(&split("gzip"), &text)),
        ("deflate", compress_to_vec(&text, 6)),
        ("deflate", compress_to_vec_zlib(&text, 6)),
        ("zstd", through(&skippable, &text)),
        ("identity, zstd,gzip\r\nContent-Encoding: zstd", through("zstd | gzip | zstd", &text)),
    ] {
        let header = format!("Content-Encoding: {coding}");
        let whole = probed(&header, &body, "Störung der Datenbank").up("200");
        assert_eq!(whole.measured("probe_http_uncompressed_body_length"), text.len() as f64);
        probed(&header, &body, "{absent: Störung}").down("contains");
        probed(&header, &body, "{absent: other}").up("200");
        probed(&header, &body[..body.len() - 3], "{absent: other}").down("corrupt or cut off");
        probed(&header, b"", "{absent: other}").up("200");
    }
    let mut altered = through("gzip", &text);
    let checksum = altered.len() - 8;
    altered[checksum] ^= 1;
    probed("Content-Encoding: gzip", &altered, "filler").down("corrupt");
    let head = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: gzip\r\n\r\n";
    let at = answering([&head[..], &through("gzip", &text)].concat());
    probe(&format!("http: http://{at}, expect: Störung")).up("200");
}

#[test]
fn a_small_body_that_expands_to_gigabytes_is_read_only_to_the_limit() {
    if !has_compressors() {
        return;
    }
    let zeros = vec![0; 16 << 20];
    let (gzip, zstd) = (through("gzip", &zeros).repeat(256), through("zstd", &zeros).repeat(256));
    let empty_blocks = [0, 0, 0, 0xff, 0xff].repeat(2 << 20);
    let context = node("");
    for (coding, body) in [
        ("gzip, gzip", through("gzip", &gzip)),
        ("zstd", zstd),
        ("gzip, zstd", through("zstd", &gzip)),
        // The last stage would never produce a byte.
        ("deflate, gzip", through("gzip", &empty_blocks)),
    ] {
        assert!(body.len() < 200_000, "{coding}: {}", body.len());
        let at = site(move |_| page(&format!("Content-Encoding: {coding}"), &body));
        let check = format!("http: http://{at}, expect: {{absent: a}}");
        let cut = probe_on(&context, &check).error("longer than the 8 MiB");
        assert!(cut.measured("probe_http_uncompressed_body_length") <= 8_388_608.0);
    }
    let wide = through("zstd --long=27", b"a");
    probed("Content-Encoding: zstd", &wide, "a").error("8 MiB");
    probed("Content-Encoding: zstd", &wide, "{status: 200}").up("200");
}

#[test]
fn only_four_probes_of_a_node_decode_with_a_large_window_at_a_time() {
    const EMPTY_FRAME: &[u8] = b"\x28\xb5\x2f\xfd\x20\0\x01\0\0";
    let (context, quick) = (&node(""), site(|_| page("Content-Encoding: zstd", EMPTY_FRAME)));
    let check =
        |at, timeout| format!("http: http://{at}, timeout: {timeout}, expect: {{absent: a}}");
    let slow = TcpListener::bind("127.0.0.1:0").unwrap();
    let stalled = &check(slow.local_addr().unwrap(), "1m");
    let stall = || {
        let mut stream = slow.accept().unwrap().0;
        request(&stream);
        stream.write_all(b"HTTP/1.1 200\nContent-Encoding: zstd\nContent-Length: 1\n\n").unwrap();
        stream
    };
    let await_full = || {
        eventually("a fifth probe finds no place", || {
            probe_on(context, &check(quick, "500ms")).0.reason.contains("is busy").then_some(())
        });
    };
    let late = &check(slow.local_addr().unwrap(), "4s");
    thread::scope(|scope| {
        let streams = [(); 4].map(|()| {
            scope.spawn(move || probe_on(context, stalled).down("incomplete body"));
            stall()
        });
        await_full();
        // A probe that had to wait does not blame its target for the timeout.
        let waiting = scope.spawn(move || probe_on(context, late));
        let _still_stalled = stall();
        await_full();
        drop(streams);
        waiting.join().unwrap().error("is busy");
        probe_on(context, &check(quick, "1m")).up("200");
    });
}

#[test]
fn what_was_not_read_or_decoded_proves_no_absence() {
    let long = |megabytes: usize| ["a".repeat(megabytes << 20), TEXT.into()].concat().into_bytes();
    probed("A: b", &long(2), "Störung").up("200");
    probed("A: b", &long(2), "{absent: Störung}").down("contains");
    probed("A: b", &long(8), "{absent: Störung}").error("8 MiB");
    probed("A: b", &long(8), "aaa").up("200");
    probed("Content-Encoding: compress", b"\x1f\x9d", "{absent: a}").error("cannot decode");
    probed("Content-Encoding: br", &[6], "{absent: a}").error("ask for gzip");
    probed("Content-Encoding: compress", b"\x1f\x9d", "{status: 200}").up("200");
    probed("Content-Encoding: UTF-8", b"b", "{absent: a}").up("200");
    probed("Content-Encoding: gzip, gzip, gzip, gzip, gzip", b"b", "{absent: a}")
        .error("more often");
    probed("Content-Type: text/plain; charset=utf-32", b"\0\0\0a\0\0\0b", "{absent: ab}")
        .error("charset");
    probed("Content-Type: text/html; charset=utf-8", b"St\xf6rung", "{absent: Störung}")
        .error("charset");
    probed("Content-Type: text/html", b"\xb4\xed\xce\xf3", "{absent: 错误}").error("charset");
    probed("A: b", b"", "{absent: a}, method: HEAD").error("HEAD");
    probed("Content-Length: 1", b"ba", "{absent: a}").down("different lengths");
}

#[test]
fn a_part_that_was_not_asked_for_proves_no_absence() {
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
    part("0-3/4", "expect: {absent: error}").up("206");
    part("0-3/9", "expect: {absent: error}, headers: {Range: bytes=0-3}").up("206");
}

#[test]
fn a_page_that_is_not_encoded_as_declared_proves_no_absence() {
    let wide = |before: usize, after: usize| -> Vec<u8> {
        b"error"
            .iter()
            .flat_map(|it| [vec![0; before], vec![*it], vec![0; after]].concat())
            .collect()
    };
    for (headers, body) in [
        ("Content-Type: text/html", through("gzip", &b"error".repeat(50))),
        ("Content-Encoding: gzip", through("gzip | gzip", &b"error".repeat(50))),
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
fn the_charset_is_chosen_by_mark_then_header_then_document() {
    let (html, koi8) = ("text/html", &b"\xd3\xc2\xcf\xca"[..]);
    let pragma = "<META content='text/html; charset = koi8-r' http-equiv=Content-Type>";
    let decoys = "<!-- <meta charset=gbk> --><a title='<meta charset=gbk>'><meta content=\
                  'charset=gbk'><meta charset=nonsense><meta/charset=\"KOI8-R\"/>";
    let late = format!("<style>{}</style><meta charset=koi8-r>", " ".repeat(2000));
    for (media_type, start, bytes, text) in [
        ("text/html; charset=koi8-r", "", &b"\xff\xfe\xfc\0"[..], "ü"),
        ("application/json", "", b"\xfe\xff\0\xfc", "ü"),
        ("text/html; Charset=\"KOI8-R\"", "<meta charset=gbk>", koi8, "сбой"),
        ("text/plain;charset=ISO-8859-1", "", b"\x80\xfc", "€ü"),
        ("text/plain; charset=Shift_JIS", "", b"\x8f\xe1\x8a\x51", "障害"),
        (html, pragma, koi8, "сбой"),
        (html, decoys, koi8, "сбой"),
        (html, &late, koi8, "сбой"),
        (html, "<meta charset=utf-16>", "ü".as_bytes(), "ü"),
        ("application/xml", "<?xml version='1.0' encoding='koi8-r'?>", koi8, "сбой"),
        ("text/plain", "<meta charset=koi8-r>", b"\xfc", "ü"),
        (html, "grün ", b"\xff", "grün"),
        ("text/html; charset=ISO-8859-1", "", "ü".as_bytes(), "ü"),
    ] {
        let (header, body) =
            (format!("Content-Type: {media_type}"), [start.as_bytes(), bytes].concat());
        probed(&header, &body, text).up("200");
        probed(&header, &body, &format!("{{absent: {text}}}")).down("contains");
    }
}

#[test]
fn an_endless_body_is_left_once_it_is_decided_but_a_page_that_hangs_is_down() {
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
fn a_head_may_have_what_browsers_tolerate_and_http_2_is_named_as_a_limit() {
    let many = format!("A: {}{}", "a".repeat(40_000), "\r\nB: b".repeat(400));
    let at = answering([b"\r\n", &page(&many, b"fine")[..]].concat());
    probe(&format!("http: http://{at}, expect: fine")).up("200");
    let at = answering(*b"\0\0\0\x04\0\0\0\0\0");
    probe(&format!("http: http://{at}")).error("only HTTP/2, which quorate does not");
}
