//! Reads the body of a *beat*, the request by which a monitored job reports that it has run.
//!
//! The body can be any output of the job, of any length, and may be chunked (RFC 9112, section
//! 7.1). Only its two ends are kept: the start may contain fields, and the end may explain a
//! failure.

use std::io::{self, BufRead, ErrorKind, Read};

use quorate_wire::http::HttpRequest;

/// The number of bytes that are kept from the start of the body. At least as many are kept from the
/// end.
const KEPT_BYTES: usize = 16 << 10;
/// The maximum length of the line that announces a chunk's size.
const LINE_BYTES_MAX: u64 = 1024;

/// The start and the end of a body.
#[derive(Default)]
struct Excerpt {
    head: Vec<u8>,
    tail: Vec<u8>,
    /// Whether bytes between `head` and `tail` were discarded.
    has_gap: bool,
}

/// Reads the body of `request`, the report of a monitored job, from `source`. Returns the start and
/// the end of the body. If the middle was discarded, a line break separates the two.
///
/// If the read times out after more than `KEPT_BYTES` have arrived, the part that was read is
/// returned instead of an error.
pub fn read(source: &mut dyn BufRead, request: &HttpRequest<'_>) -> io::Result<Vec<u8>> {
    let mut excerpt = Excerpt::default();
    let outcome = if request.is_chunked {
        excerpt.read_chunks(source)
    } else {
        excerpt.read(source, request.body_bytes as u64)
    };

    if let Err(error) = outcome {
        // A very long body may not arrive in time. After a timeout, use the part that was read,
        // provided that it exceeds `KEPT_BYTES`. Only bytes beyond that limit go to `tail`, so it
        // is enough to test whether `tail` has data.
        let is_long_body = !excerpt.tail.is_empty();
        let is_tolerated = error.kind() == ErrorKind::TimedOut && is_long_body;
        if !is_tolerated {
            return Err(error);
        }
    }

    let gap: &[u8] = if excerpt.has_gap { b"\n" } else { b"" };
    Ok([&excerpt.head[..], gap, &excerpt.tail[..]].concat())
}

impl Excerpt {
    /// Reads a body in the chunked transfer coding.
    fn read_chunks(&mut self, source: &mut dyn BufRead) -> io::Result<()> {
        loop {
            // Each chunk begins with a line that gives its size. A size of zero ends the body.
            let mut line = Vec::new();
            source.take(LINE_BYTES_MAX).read_until(b'\n', &mut line)?;
            let size = match httparse::parse_chunk_size(&line) {
                Ok(httparse::Status::Complete((_, 0))) => return Ok(()),
                Ok(httparse::Status::Complete((_, size))) => size,
                Ok(httparse::Status::Partial) | Err(_) => return Err(ErrorKind::InvalidData.into()),
            };

            self.read(source, size)?;

            // Each chunk ends with CRLF.
            let mut end = [0; 2];
            source.read_exact(&mut end)?;
            if end != *b"\r\n" {
                return Err(ErrorKind::InvalidData.into());
            }
        }
    }

    /// Reads exactly `left` bytes from `source` into the excerpt.
    fn read(&mut self, source: &mut dyn BufRead, mut left: u64) -> io::Result<()> {
        while left > 0 {
            let bytes = source.fill_buf()?;
            let count = bytes.len().min(usize::try_from(left).unwrap_or(usize::MAX));
            if count == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }

            // Fill `head` first. Later bytes go to `tail`, which is trimmed whenever it gets too
            // long.
            let room_in_head = KEPT_BYTES - self.head.len();
            let (head, tail) = bytes[..count].split_at(count.min(room_in_head));
            self.head.extend_from_slice(head);
            self.tail.extend_from_slice(tail);
            if self.tail.len() > 2 * KEPT_BYTES {
                self.tail.drain(..self.tail.len() - KEPT_BYTES);
                self.has_gap = true;
            }

            source.consume(count);
            left -= count as u64;
        }
        Ok(())
    }
}
