//! Streaming decoders for HTTP content codings (RFC 9110, section 8.4.1). A decoder buffers no more
//! than its window, so the caller can limit memory and time by limiting how much it reads.
//!
//! Brotli is not supported. Servers send it only on request, and its decoder would add 180 kB to
//! the binary.

use std::io::{self, BufRead, BufReader, ErrorKind, Read};
use std::mem;

use flate2::bufread::{DeflateDecoder, GzDecoder, ZlibDecoder};
use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

/// The largest zstd window that HTTP allows (RFC 9659, section 3). A larger window is reported as
/// [`ErrorKind::OutOfMemory`].
const ZSTD_WINDOW_BYTES_MAX: u64 = 8 << 20;

/// A reader of encoded or decoded bytes. Decoders are stacked by using one as the source of the
/// next.
pub(super) type Source<'a> = Box<dyn Read + 'a>;

/// A supported compression format.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Coding {
    Gzip,
    Deflate,
    Zstd,
}

impl Coding {
    /// Returns the coding called `name`, which must be in lower case.
    pub(super) fn named(name: &str) -> Option<Self> {
        match name {
            "gzip" | "x-gzip" => Some(Self::Gzip),
            "deflate" => Some(Self::Deflate),
            "zstd" => Some(Self::Zstd),
            _ => None,
        }
    }

    /// Returns whether the decoder may need megabytes of memory.
    pub(super) fn has_large_window(self) -> bool {
        self == Self::Zstd
    }

    /// Returns a reader that decodes `source`. As in browsers, an empty source is an empty body,
    /// and any bytes after the compressed data are ignored.
    pub(super) fn decoder(self, source: Source<'_>) -> io::Result<Source<'_>> {
        let mut source = BufReader::new(source);
        if source.fill_buf()?.is_empty() {
            return Ok(Box::new(io::empty()));
        }

        Ok(match self {
            Self::Gzip => Box::new(Gzip(GzDecoder::new(Box::new(source)))),
            // A `deflate` body should have the zlib wrapper of RFC 1950, but some servers omit it.
            Self::Deflate => {
                let mut start = [0; 2];
                source.read_exact(&mut start)?;

                // Put the two bytes back in front of the remaining data.
                let whole = io::Cursor::new(start).chain(source);
                if is_zlib_header(start) {
                    Box::new(ZlibDecoder::new(whole))
                } else {
                    Box::new(DeflateDecoder::new(whole))
                }
            }
            Self::Zstd => {
                let mut frame = FrameDecoder::new();
                frame.set_max_window_size(ZSTD_WINDOW_BYTES_MAX);
                Box::new(Zstd { source, frame })
            }
        })
    }
}

/// Decodes at most `bytes_max` bytes of `body` with the coding `name`. Returns `None` if the coding
/// is unknown or the data is invalid.
pub fn decoded_start(name: &str, body: &[u8], bytes_max: u64) -> Option<Vec<u8>> {
    let decoder = Coding::named(&name.trim().to_ascii_lowercase())?.decoder(Box::new(body)).ok()?;
    let mut decoded = Vec::new();
    decoder.take(bytes_max).read_to_end(&mut decoded).ok()?;
    Some(decoded)
}

/// Returns whether a stream that begins with `start` has a zlib header (RFC 1950, section 2.2).
fn is_zlib_header(start: [u8; 2]) -> bool {
    // The mask `0x8f` selects two things. The low four bits are the compression method, which must
    // be 8 (DEFLATE). The highest bit must be clear, or the window size would be larger than zlib
    // allows.
    let is_deflate = start[0] & 0x8f == 8;
    let has_valid_checksum = u16::from_be_bytes(start).is_multiple_of(31);
    is_deflate && has_valid_checksum
}

/// Reads and discards exactly `count` bytes.
fn skip(source: &mut dyn Read, count: u32) -> io::Result<()> {
    let skipped = io::copy(&mut source.take(count.into()), &mut io::sink())?;
    if skipped != u64::from(count) {
        return Err(ErrorKind::UnexpectedEof.into());
    }
    Ok(())
}

/// A gzip decoder (RFC 1952). A gzip stream consists of one or more members. flate2's own
/// `MultiGzDecoder` is not used, because it rejects any bytes after the last member.
struct Gzip<'a>(GzDecoder<Box<dyn BufRead + 'a>>);

impl Read for Gzip<'_> {
    fn read(&mut self, output: &mut [u8]) -> io::Result<usize> {
        const FIRST_BYTE_OF_MEMBER: u8 = 0x1f;
        let Self(member) = self;

        loop {
            let count = member.read(output)?;
            if count > 0 || output.is_empty() {
                return Ok(count);
            }

            // The member has ended. Continue if another one follows.
            if member.get_mut().fill_buf()?.first() != Some(&FIRST_BYTE_OF_MEMBER) {
                return Ok(0);
            }
            let source = mem::replace(member.get_mut(), Box::new(io::empty()));
            member.reset(source);
        }
    }
}

/// A zstd decoder (RFC 8878). A zstd stream consists of one or more frames, some of which may be
/// skippable.
struct Zstd<'a> {
    source: BufReader<Source<'a>>,
    frame: FrameDecoder,
}

impl Read for Zstd<'_> {
    fn read(&mut self, output: &mut [u8]) -> io::Result<usize> {
        let Self { source, frame } = self;

        // Decode one block at a time until there is output. When a frame is finished, the code
        // below starts the next one. A new decoder also reports `is_finished`, so the first frame
        // is started in the same way.
        while frame.can_collect() == 0 {
            if !frame.is_finished() {
                let block = frame.decode_blocks(&mut *source, BlockDecodingStrategy::UptoBlocks(1));
                block.map_err(|_| ErrorKind::InvalidData)?;
                continue;
            }

            // The frame has ended. Verify its checksum, and start the next frame if there is one.
            let stated = frame.get_checksum_from_data();
            if stated.is_some() && stated != frame.get_calculated_checksum() {
                return Err(ErrorKind::InvalidData.into());
            }

            if source.fill_buf()?.is_empty() {
                return Ok(0);
            }
            match frame.reset(&mut *source) {
                Ok(()) => {}
                // A skippable frame holds only metadata.
                Err(FrameDecoderError::ReadFrameHeaderError(ReadFrameHeaderError::SkipFrame {
                    length,
                    ..
                })) => skip(source, length)?,
                Err(FrameDecoderError::WindowSizeTooBig { .. }) => {
                    return Err(ErrorKind::OutOfMemory.into());
                }
                Err(_) => return Err(ErrorKind::InvalidData.into()),
            }
        }

        frame.read(output)
    }
}
