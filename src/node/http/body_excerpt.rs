//! The body of a beat: any output of a job, of any length, also in chunks (RFC 9112, section 7.1).
//! Its beginning may have fields and its end the reason of a failure; the rest is discarded.

use std::io::{self, BufRead, ErrorKind, Read};

use quorate_config::wire::http::HttpRequest;

/// How much is kept of each end.
const KEPT_BYTES: usize = 16 << 10;
/// Longest line before a chunk.
const LINE_BYTES_MAX: u64 = 1024;

#[derive(Default)]
struct Excerpt {
    head: Vec<u8>,
    tail: Vec<u8>,
    has_gap: bool,
}

/// Both ends of the body in `source`. A long body that does not end in time is cut.
pub(super) fn read(source: &mut dyn BufRead, request: &HttpRequest<'_>) -> io::Result<Vec<u8>> {
    let mut excerpt = Excerpt::default();
    let outcome = match request.is_chunked {
        true => excerpt.read_chunks(source),
        false => excerpt.read(source, request.body_bytes as u64),
    };
    match outcome {
        Err(error) if error.kind() != ErrorKind::TimedOut || excerpt.tail.is_empty() => Err(error),
        Ok(()) | Err(_) => {
            let gap: &[u8] = if excerpt.has_gap { b"\n" } else { b"" };
            Ok([&excerpt.head[..], gap, &excerpt.tail[..]].concat())
        }
    }
}

impl Excerpt {
    fn read_chunks(&mut self, source: &mut dyn BufRead) -> io::Result<()> {
        loop {
            let mut line = Vec::new();
            source.take(LINE_BYTES_MAX).read_until(b'\n', &mut line)?;
            let size = match httparse::parse_chunk_size(&line) {
                Ok(httparse::Status::Complete((_, 0))) => return Ok(()),
                Ok(httparse::Status::Complete((_, size))) => size,
                Ok(httparse::Status::Partial) | Err(_) => return Err(ErrorKind::InvalidData.into()),
            };
            self.read(source, size)?;
            let mut end = [0; 2];
            source.read_exact(&mut end)?;
            if end != *b"\r\n" {
                return Err(ErrorKind::InvalidData.into());
            }
        }
    }

    fn read(&mut self, source: &mut dyn BufRead, mut left: u64) -> io::Result<()> {
        while left > 0 {
            let bytes = source.fill_buf()?;
            let count = bytes.len().min(usize::try_from(left).unwrap_or(usize::MAX));
            if count == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            let (head, tail) = bytes[..count].split_at(count.min(KEPT_BYTES - self.head.len()));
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
