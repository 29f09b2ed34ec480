//! Content codings (RFC 9110, section 8.4.1) as readers. None holds more than its window, so the
//! caller limits memory and time by how much it reads.
//!
//! Brotli is left out: servers send it only on request, and its decoder takes 180 kB of the binary.

use std::io::{self, BufRead, BufReader, ErrorKind, Read};

use miniz_oxide::inflate::stream::{InflateState, inflate};
use miniz_oxide::{DataFormat, MZError, MZFlush, MZStatus};
use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

/// Largest window of zstd in HTTP (RFC 9659, section 3). A larger one is [`ErrorKind::OutOfMemory`].
const ZSTD_WINDOW_BYTES_MAX: u64 = 8 << 20;

pub(super) type Source<'a> = Box<dyn Read + 'a>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Coding {
    Gzip,
    Deflate,
    Zstd,
}

impl Coding {
    /// The coding with this name, in lower case.
    pub(super) fn named(name: &str) -> Option<Self> {
        match name {
            "gzip" | "x-gzip" => Some(Self::Gzip),
            "deflate" => Some(Self::Deflate),
            "zstd" => Some(Self::Zstd),
            _ => None,
        }
    }

    /// Whether its decoder can need megabytes.
    pub(super) fn has_large_window(self) -> bool {
        self == Self::Zstd
    }

    /// The decoded `source`. As in browsers, an empty source is an empty body, and what follows
    /// the compressed data is ignored.
    pub(super) fn decoder(self, source: Source<'_>) -> io::Result<Source<'_>> {
        let mut source = BufReader::new(source);
        if source.fill_buf()?.is_empty() {
            return Ok(Box::new(io::empty()));
        }
        Ok(match self {
            Self::Gzip => {
                let mut gzip = Gzip { data: Inflater::new(source, DataFormat::Raw), crc: !0 };
                gzip.begin_member()?.then_some(()).ok_or(ErrorKind::InvalidData)?;
                Box::new(gzip)
            }
            // It should have the wrapper of RFC 1950, but some servers send bare data.
            Self::Deflate => {
                let start: [u8; 2] = array(&mut source)?;
                let is_zlib = start[0] & 0x8f == 8 && u16::from_be_bytes(start).is_multiple_of(31);
                let format = if is_zlib { DataFormat::Zlib } else { DataFormat::Raw };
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

/// At most `bytes_max` decoded bytes of `body`; none if the coding with this name cannot decode them.
pub fn decoded_start(name: &str, body: &[u8], bytes_max: u64) -> Option<Vec<u8>> {
    let decoder = Coding::named(&name.trim().to_ascii_lowercase())?.decoder(Box::new(body)).ok()?;
    let mut decoded = Vec::new();
    decoder.take(bytes_max).read_to_end(&mut decoded).ok()?;
    Some(decoded)
}

fn array<const N: usize>(source: &mut dyn Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    source.read_exact(&mut bytes).map(|()| bytes)
}

fn skip(source: &mut dyn Read, count: u32) -> io::Result<()> {
    let skipped = io::copy(&mut source.take(count.into()), &mut io::sink())?;
    (skipped == u64::from(count)).then_some(()).ok_or(ErrorKind::UnexpectedEof.into())
}

/// RFC 1951. It consumes nothing behind the compressed data.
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
            // Output may be pending, so the source is not awaited first.
            let step = inflate(&mut self.state, self.source.buffer(), output, MZFlush::None);
            self.source.consume(step.bytes_consumed);
            self.has_ended = step.status == Ok(MZStatus::StreamEnd);
            if step.status.is_err_and(|error| error != MZError::Buf) {
                return Err(ErrorKind::InvalidData.into());
            }
            if step.bytes_written > 0 {
                return Ok(step.bytes_written);
            }
            let is_stuck = step.bytes_consumed == 0 && !self.source.buffer().is_empty();
            if !self.has_ended && (is_stuck || self.source.fill_buf()?.is_empty()) {
                return Err(ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(0)
    }
}

/// RFC 1952: one or more members, each with a header and a checksum.
struct Gzip<'a> {
    data: Inflater<'a>,
    crc: u32,
}

impl Gzip<'_> {
    /// Reads a header; false if no member follows.
    fn begin_member(&mut self) -> io::Result<bool> {
        const HAS_CRC: u8 = 2;
        const HAS_EXTRA: u8 = 4;
        const HAS_NAME: u8 = 8;
        const HAS_COMMENT: u8 = 16;
        let source = &mut self.data.source;
        if source.fill_buf()?.first() != Some(&0x1f) {
            return Ok(false);
        }
        let [_, 0x8b, 8, flags, ..] = array::<10>(source)? else {
            return Err(ErrorKind::InvalidData.into());
        };
        if flags & HAS_EXTRA != 0 {
            let length = u16::from_le_bytes(array(source)?);
            skip(source, length.into())?;
        }
        for _ in 0..(flags & (HAS_NAME | HAS_COMMENT)).count_ones() {
            source.skip_until(0)?;
        }
        skip(source, if flags & HAS_CRC == 0 { 0 } else { 2 })?;
        self.data.state.reset(DataFormat::Raw);
        (self.data.has_ended, self.crc) = (false, !0);
        Ok(true)
    }
}

impl Read for Gzip<'_> {
    fn read(&mut self, output: &mut [u8]) -> io::Result<usize> {
        loop {
            let count = self.data.read(output)?;
            if count > 0 {
                self.crc = output[..count].iter().fold(self.crc, |crc, byte| {
                    crc >> 8 ^ CRC_TABLE[usize::from(crc.to_le_bytes()[0] ^ byte)]
                });
                return Ok(count);
            }
            if !array::<8>(&mut self.data.source)?.starts_with(&(!self.crc).to_le_bytes()) {
                return Err(ErrorKind::InvalidData.into());
            }
            if !self.begin_member()? {
                return Ok(0);
            }
        }
    }
}

/// RFC 1952, section 8.
static CRC_TABLE: [u32; 256] = {
    let mut table = [0; 256];
    let mut byte = 0_u32;
    while byte < 256 {
        let mut crc = byte;
        let mut bit = 0;
        while bit < 8 {
            (crc, bit) = (crc >> 1 ^ ((crc & 1) * 0xedb8_8320), bit + 1);
        }
        table[byte as usize] = crc;
        byte += 1;
    }
    table
};

/// RFC 8878: one or more frames, some of which may be skippable.
struct Zstd<'a> {
    source: BufReader<Source<'a>>,
    frame: FrameDecoder,
}

impl Read for Zstd<'_> {
    fn read(&mut self, output: &mut [u8]) -> io::Result<usize> {
        let Self { source, frame } = self;
        while frame.can_collect() == 0 {
            if !frame.is_finished() {
                let block = frame.decode_blocks(&mut *source, BlockDecodingStrategy::UptoBlocks(1));
                block.map_err(|_| ErrorKind::InvalidData)?;
                continue;
            }
            let stated = frame.get_checksum_from_data();
            if stated.is_some() && stated != frame.get_calculated_checksum() {
                return Err(ErrorKind::InvalidData.into());
            }
            if source.fill_buf()?.is_empty() {
                return Ok(0);
            }
            match frame.reset(&mut *source) {
                Ok(()) => {}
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
