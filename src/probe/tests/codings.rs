//! Tests of compressed HTTP bodies.

use std::io::{Read, Write};

use flate2::Compression;
use flate2::read::{DeflateEncoder, GzEncoder, ZlibEncoder};
use quorate_probe::client::coding::decoded_start;

use super::{probe, request, server};

/// Returns a text that is longer than the buffers of the reader chain, and ends in `fine`.
fn text() -> Vec<u8> {
    format!("{}fine", "filler, ".repeat(9000)).into_bytes()
}

/// Returns `text` as gzip, as `deflate` with the zlib wrapper, and as `deflate` without it.
fn compressed(text: &[u8]) -> [(&'static str, Vec<u8>); 3] {
    let all = |encoder: &mut dyn Read| {
        let mut bytes = Vec::new();
        encoder.read_to_end(&mut bytes).unwrap();
        bytes
    };
    [
        ("gzip", all(&mut GzEncoder::new(text, Compression::default()))),
        ("deflate", all(&mut ZlibEncoder::new(text, Compression::default()))),
        ("deflate", all(&mut DeflateEncoder::new(text, Compression::default()))),
    ]
}

#[test]
fn bytes_after_the_compressed_data_are_ignored() {
    for (coding, body) in compressed(&text()) {
        for rest in ["", "\n", "\0\0\0\0", "<!-- served in 3 ms -->"] {
            let body = [&body, rest.as_bytes()].concat();
            assert!(decoded_start(coding, &body, u64::MAX) == Some(text()), "{coding} {rest:?}");
        }
    }
}

#[test]
fn compressed_data_that_is_cut_off_anywhere_is_rejected() {
    for (coding, body) in compressed(&text()) {
        for end in 1..body.len() {
            assert!(decoded_start(coding, &body[..end], u64::MAX).is_none(), "{coding} {end}");
        }
    }
}

#[test]
fn every_member_of_a_gzip_stream_is_decoded_and_verified() {
    let [(_, member), ..] = compressed(b"fine");
    let mut body = member.repeat(2);
    assert_eq!(decoded_start("gzip", &body, u64::MAX).unwrap(), b"finefine");
    assert_eq!(decoded_start("gzip", &body, 6).unwrap(), b"finefi");
    assert_eq!(decoded_start("gzip", &body[..member.len() + 5], u64::MAX), None);

    // A member ends with a 4-byte checksum and a 4-byte length.
    let checksum = body.len() - 8;
    body[checksum] ^= 1;
    assert_eq!(decoded_start("gzip", &body, u64::MAX), None);
}

#[test]
fn a_text_in_an_endless_gzip_stream_is_found_without_waiting_for_more_data() {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(&text()).unwrap();
    encoder.flush().unwrap();

    let at = server(move |mut stream| {
        request(&stream);
        stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n")?;
        stream.write_all(b"Content-Encoding: gzip\r\n\r\n")?;
        stream.write_all(encoder.get_ref())?;
        // Block until the client closes the connection.
        stream.peek(&mut [0]).map(drop)
    });
    probe(&format!("http: http://{at}, expect: fine")).up("200");
}
