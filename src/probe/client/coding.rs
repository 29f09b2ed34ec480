//! Streaming decoders for HTTP content codings (RFC 9110, section 8.4.1). A decoder buffers no more
//! than its window, so the caller can limit memory and time by limiting how much it reads.
//!
//! Brotli is not supported. Servers send it only on request, and its decoder would add 180 kB to
//! the binary.

use std::io::{self, BufRead, BufReader, ErrorKind, Read};

use miniz_oxide::inflate::stream::{InflateState, inflate};
use miniz_oxide::{DataFormat, MZError, MZFlush, MZStatus};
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
            Self::Gzip => {
                let mut gzip = Gzip { data: Inflater::new(source, DataFormat::Raw), crc: !0 };
                let has_member = gzip.begin_member()?;
                if !has_member {
                    return Err(ErrorKind::InvalidData.into());
                }
                Box::new(gzip)
            }
            // A `deflate` body should have the zlib wrapper of RFC 1950, but some servers omit it.
            Self::Deflate => {
                let start: [u8; 2] = read_array(&mut source)?;
                let format = if is_zlib_header(start) { DataFormat::Zlib } else { DataFormat::Raw };

                // Put the two bytes back in front of the remaining data.
                let whole: Source<'_> = Box::new(io::Cursor::new(start).chain(source));
                Box::new(Inflater::new(BufReader::new(whole), format))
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
fn read_array<const N: usize>(source: &mut dyn Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    source.read_exact(&mut bytes).map(|()| bytes)
}

/// Reads and discards exactly `count` bytes.
fn skip(source: &mut dyn Read, count: u32) -> io::Result<()> {
    let skipped = io::copy(&mut source.take(count.into()), &mut io::sink())?;
    if skipped != u64::from(count) {
        return Err(ErrorKind::UnexpectedEof.into());
    }
    Ok(())
}

/// A DEFLATE decoder (RFC 1951). It consumes no bytes beyond the end of the compressed data.
struct Inflater<'a> {
    source: BufReader<Source<'a>>,
    state: Box<InflateState>,
    has_ended: bool,
}

impl<'a> Inflater<'a> {
    fn new(source: BufReader<Source<'a>>, format: DataFormat) -> Self {
        Self { source, state: InflateState::new_boxed(format), has_ended: false }
    }
}

impl Read for Inflater<'_> {
    fn read(&mut self, output: &mut [u8]) -> io::Result<usize> {
        while !self.has_ended {
            // Inflate before waiting for more input, because the decoder may still hold output.
            let step = inflate(&mut self.state, self.source.buffer(), output, MZFlush::None);
            self.source.consume(step.bytes_consumed);
            self.has_ended = step.status == Ok(MZStatus::StreamEnd);

            // `MZError::Buf` only means that the decoder needs more input.
            if step.status.is_err_and(|error| error != MZError::Buf) {
                return Err(ErrorKind::InvalidData.into());
            }
            if step.bytes_written > 0 {
                return Ok(step.bytes_written);
            }

            // No output was produced, so wait for more input. Fail if the source has ended, or if
            // the decoder is stuck: it has input but consumes none of it.
            let is_stuck = step.bytes_consumed == 0 && !self.source.buffer().is_empty();
            if !self.has_ended && (is_stuck || self.source.fill_buf()?.is_empty()) {
                return Err(ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(0)
    }
}

/// A gzip decoder (RFC 1952). A gzip stream consists of one or more members, each with a header and
/// a checksum.
struct Gzip<'a> {
    data: Inflater<'a>,
    /// The running CRC-32 of the current gzip member. It starts with all bits set, and is inverted
    /// at the end.
    crc: u32,
}

impl Gzip<'_> {
    /// Reads the header of the next member. Returns false if no member follows.
    fn begin_member(&mut self) -> io::Result<bool> {
        const HAS_CRC: u8 = 2;
        const HAS_EXTRA: u8 = 4;
        const HAS_NAME: u8 = 8;
        const HAS_COMMENT: u8 = 16;

        // The fixed part of the header has ten bytes. The first four are the magic bytes 0x1f and
        // 0x8b, the method (8 is DEFLATE), and the flags.
        let source = &mut self.data.source;
        if source.fill_buf()?.first() != Some(&0x1f) {
            return Ok(false);
        }
        let [_, 0x8b, 8, flags, ..] = read_array::<10>(source)? else {
            return Err(ErrorKind::InvalidData.into());
        };

        // Skip the optional fields. The name and the comment each end with a zero byte.
        if flags & HAS_EXTRA != 0 {
            let length = u16::from_le_bytes(read_array(source)?);
            skip(source, length.into())?;
        }
        if flags & HAS_NAME != 0 {
            source.skip_until(0)?;
        }
        if flags & HAS_COMMENT != 0 {
            source.skip_until(0)?;
        }
        if flags & HAS_CRC != 0 {
            skip(source, 2)?;
        }

        self.data.state.reset(DataFormat::Raw);
        self.data.has_ended = false;
        self.crc = !0;
        Ok(true)
    }
}

impl Read for Gzip<'_> {
    fn read(&mut self, output: &mut [u8]) -> io::Result<usize> {
        loop {
            let count = self.data.read(output)?;
            if count > 0 {
                self.crc = update_crc(self.crc, &output[..count]);
                return Ok(count);
            }

            // The member has ended. Its trailer holds the CRC-32, followed by the length.
            let trailer = read_array::<8>(&mut self.data.source)?;
            let crc = !self.crc;
            if !trailer.starts_with(&crc.to_le_bytes()) {
                return Err(ErrorKind::InvalidData.into());
            }

            let has_next_member = self.begin_member()?;
            if !has_next_member {
                return Ok(0);
            }
        }
    }
}

/// Returns the running CRC-32 `crc`, continued over `bytes`.
fn update_crc(mut crc: u32, bytes: &[u8]) -> u32 {
    for byte in bytes {
        let [low_byte, ..] = crc.to_le_bytes();
        crc = (crc >> 8) ^ CRC_TABLE[usize::from(low_byte ^ byte)];
    }
    crc
}
/// The lookup table for CRC-32 (RFC 1952, section 8).
static CRC_TABLE: [u32; 256] = {
    let mut table = [0; 256];
    let mut byte = 0_u32;
    while byte < 256 {
        let mut crc = byte;
        let mut bit = 0;
        while bit < 8 {
            // Shift by one bit, and apply the polynomial if the bit that was shifted out is set.
            crc = crc >> 1 ^ ((crc & 1) * 0xedb8_8320);
            bit += 1;
        }
        table[byte as usize] = crc;
        byte += 1;
    }
    table
};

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
