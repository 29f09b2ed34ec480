//! Framing of the protocol between nodes. A frame consists of one class byte, a four-byte
//! big-endian length, and the payload.
//!
//! The length is checked before any memory is allocated for the payload (H14). The buffer is never
//! more than one chunk larger than the data that has arrived (H15).

use std::fmt;
use std::io::{self, Read};

use crate::codec::BODY_MAX;

/// The size of the frame header (class and length), in bytes.
const HEADER: usize = 5;
/// The payload buffer grows in steps of this many bytes.
const CHUNK: usize = 16 << 10;

/// The type of a frame's payload. Each class has its own length limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Class {
    /// The first frame that each side sends in a session.
    Hello,
    /// A message that carries no cluster.yaml.
    Message,
    /// A message that carries a cluster.yaml.
    Document,
    /// A request to join the cluster.
    Join,
    /// The answer to a join request, which may carry a cluster.yaml.
    Welcome,
    /// The number of times that the sender has written its state to disk, which lets peers detect a
    /// rolled-back disk (R54). This frame is sent ahead of a message, to peers that support it.
    Progress,
    /// A periodic message, encoded as its difference from the previous one. It is sent only to
    /// peers that support it.
    Delta,
    /// The hashes that identify the sender's version of cluster.yaml, so that the peer can send
    /// patches against that version. This frame is sent ahead of a message, to peers that support
    /// patches.
    Holdings,
    /// One part of a patch for cluster.yaml. Other frames may be sent between the parts.
    Part,
    /// The last part of a patch, or its only one.
    LastPart,
    /// Asks the peer to open a connection to the sender of this frame. The payload is a ticket that
    /// identifies the requested connection.
    ///
    /// A connection between nodes normally carries messages in only one direction. This frame is an
    /// exception: it is sent by the receiving side.
    Callback,
    /// The problems that the sender has found on its own node. This frame is sent only to peers
    /// that support it.
    Findings,
}

impl Class {
    /// Returns the maximum payload length of this class, in bytes (H14).
    pub fn limit(self) -> usize {
        match self {
            Self::Hello | Self::Join => 1 << 10,
            Self::Message => 4 << 10,
            Self::Document | Self::Welcome => BODY_MAX + (4 << 10),
            Self::Progress => 20,
            Self::Delta => 128,
            Self::Holdings => 64,
            Self::Callback => 16,
            Self::Findings => 8 << 10,
            Self::Part | Self::LastPart => 2 << 10,
        }
    }

    /// Returns the byte that stands for this class in a frame header.
    fn byte(self) -> u8 {
        match self {
            Self::Hello => b'H',
            Self::Message => b'M',
            Self::Document => b'D',
            Self::Join => b'J',
            Self::Welcome => b'W',
            Self::Progress => b'P',
            Self::Delta => b'd',
            Self::Holdings => b'h',
            Self::Part => b'p',
            Self::LastPart => b'l',
            Self::Callback => b'c',
            Self::Findings => b'f',
        }
    }

    /// Returns the class for which `byte` stands, or `None` if this release knows no such class.
    fn of(byte: u8) -> Option<Self> {
        let all = [
            Self::Hello,
            Self::Message,
            Self::Document,
            Self::Join,
            Self::Welcome,
            Self::Progress,
            Self::Delta,
            Self::Holdings,
            Self::Part,
            Self::LastPart,
            Self::Callback,
            Self::Findings,
        ];
        all.into_iter().find(|class| class.byte() == byte)
    }
}

/// A complete frame.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Frame {
    /// The type of the payload.
    pub class: Class,
    /// The payload, which has at least one byte.
    pub payload: Vec<u8>,
}

/// The reason why no further frame can be read. The session must be closed.
#[derive(Debug)]
pub enum FrameError {
    /// The stream ended between two frames.
    Ended,
    /// The stream ended inside a frame.
    CutShort,
    /// The class byte is unknown.
    UnknownClass(u8),
    /// The payload is empty.
    Empty,
    /// The payload is longer than its class allows.
    TooLong { class: Class, length: u64 },
    /// The stream failed.
    Io(io::Error),
}

impl fmt::Display for FrameError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ended => f.write_str("connection closed by the peer"),
            Self::CutShort => f.write_str("connection closed in the middle of a frame"),
            Self::UnknownClass(byte) => write!(f, "a frame of unknown class {byte:#04x}"),
            Self::Empty => f.write_str("an empty frame"),
            Self::TooLong { class, length } => write!(
                f,
                "a {class:?} frame of {length} bytes; at most {} are allowed",
                class.limit()
            ),
            Self::Io(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for FrameError {}

/// Returns the header to send ahead of `payload`. Fails if the payload is empty or too long for
/// `class`.
pub fn header(class: Class, payload: &[u8]) -> Result<[u8; HEADER], FrameError> {
    let length = checked_length(class, u64::try_from(payload.len()).unwrap_or(u64::MAX))?;
    let length = u32::try_from(length).expect("every class is limited far below 4 GiB");
    let [a, b, c, d] = length.to_be_bytes();
    Ok([class.byte(), a, b, c, d])
}

/// Converts `length` to `usize`. Fails if it is zero or exceeds the limit of `class`.
fn checked_length(class: Class, length: u64) -> Result<usize, FrameError> {
    match usize::try_from(length) {
        Ok(0) => Err(FrameError::Empty),
        Ok(size) if size <= class.limit() => Ok(size),
        Ok(_) | Err(_) => Err(FrameError::TooLong { class, length }),
    }
}

/// An incremental frame decoder, which keeps a partly received frame between reads.
#[derive(Debug, Default)]
pub struct Frames {
    header: [u8; HEADER],
    /// The number of header bytes received so far.
    header_len: usize,
    /// The payload received so far. It is `None` until the header is complete.
    body: Option<Body>,
}

/// The payload of a partly received frame, whose header has been validated.
#[derive(Debug)]
struct Body {
    class: Class,
    /// The payload length that the header announced.
    wanted: usize,
    bytes: Vec<u8>,
}

impl Frames {
    /// Returns whether a frame has been partly received, so that the deadline for completing it
    /// applies.
    pub fn is_inside(&self) -> bool {
        self.header_len > 0
    }

    /// Returns the class of the partly received frame, once its header is complete.
    pub fn announced(&self) -> Option<Class> {
        self.body.as_ref().map(|body| body.class)
    }

    /// Reads from `source` until a frame is complete. Returns `None` if the source would block
    /// first.
    pub fn read(&mut self, source: &mut impl Read) -> Result<Option<Frame>, FrameError> {
        while self.header_len < HEADER {
            let Some(count) = self.read_header_part(source)? else { return Ok(None) };
            self.header_len += count;
            if self.header_len == HEADER {
                self.body = Some(Body::announced(self.header)?);
            }
        }

        while let Some(body) = &mut self.body {
            if body.bytes.len() == body.wanted {
                break;
            }
            let has_progressed = body.read_some(source)?;
            if !has_progressed {
                return Ok(None);
            }
        }

        // The frame is complete. Reset the decoder for the next one.
        self.header_len = 0;
        Ok(self.body.take().map(|body| Frame { class: body.class, payload: body.bytes }))
    }

    /// Reads more of the header, and returns the number of bytes read, or `None` if the source
    /// would block.
    fn read_header_part(&mut self, source: &mut impl Read) -> Result<Option<usize>, FrameError> {
        match try_read(source, &mut self.header[self.header_len..])? {
            Some(0) if self.header_len == 0 => Err(FrameError::Ended),
            Some(0) => Err(FrameError::CutShort),
            count => Ok(count),
        }
    }
}

impl Body {
    /// Validates `header`, and returns an empty body of the class and length that it announces.
    fn announced(header: [u8; HEADER]) -> Result<Self, FrameError> {
        let [class, a, b, c, d] = header;
        let class = Class::of(class).ok_or(FrameError::UnknownClass(class))?;
        let wanted = checked_length(class, u64::from(u32::from_be_bytes([a, b, c, d])))?;
        Ok(Self { class, wanted, bytes: Vec::new() })
    }

    /// Reads at most one chunk of the payload. Returns `false` if the source would block.
    fn read_some(&mut self, source: &mut impl Read) -> Result<bool, FrameError> {
        let have = self.bytes.len();
        let room = CHUNK.min(self.wanted - have);
        self.bytes.reserve_exact(room);
        self.bytes.resize(have + room, 0);

        // Shrink the buffer to the bytes that have arrived, even if the read has failed.
        let outcome = try_read(source, &mut self.bytes[have..]);
        let count = if let Ok(Some(count)) = outcome { count } else { 0 };
        self.bytes.truncate(have + count);

        match outcome? {
            Some(0) => Err(FrameError::CutShort),
            Some(_) => Ok(true),
            None => Ok(false),
        }
    }
}

/// Reads once from `source`, and retries if interrupted. Returns `None` if the source would block,
/// and `Some(0)` at the end of the stream.
fn try_read(source: &mut impl Read, into: &mut [u8]) -> Result<Option<usize>, FrameError> {
    loop {
        match source.read(into) {
            Ok(count) => return Ok(Some(count)),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(None),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(Some(0)),
            Err(error) => return Err(FrameError::Io(error)),
        }
    }
}
