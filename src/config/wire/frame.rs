//! Framing of the node protocol: one byte of class, four of length (big-endian), then the payload.
//! A length is checked before anything is reserved for it (H14), and no more memory is used than
//! what has arrived plus one chunk (H15).

use std::fmt;
use std::io::{self, Read};

use crate::wire::codec::BODY_MAX;

/// Class and length, in bytes.
const HEADER: usize = 5;
/// Memory is reserved in steps of this many bytes.
const CHUNK: usize = 16 << 10;

/// What a frame carries; it limits the length.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Class {
    /// The first frame of a session, each way.
    Hello,
    /// A message without a document.
    Message,
    /// A message with a document.
    Document,
    /// A request to join.
    Join,
    /// The answer to a request to join, possibly with a document.
    Welcome,
    /// How many writes of its state the sender has on disk; sent ahead of a message, to peers that
    /// accept it (R54).
    Progress,
    /// A periodic message as its difference from the last one, to peers that accept it.
    Delta,
    /// The document that the sender has; sent ahead of a message, to peers that accept patches.
    Holdings,
    /// A part of a patch. Other frames may come between the parts.
    Part,
    /// The last part of a patch, or its only one.
    LastPart,
    /// A request for a callback, with its ticket; sent against the direction of messages.
    Callback,
    /// The findings of the sender about itself, to peers that accept them.
    Findings,
}

impl Class {
    /// Longest payload of this class, in bytes (H14).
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
    /// What it carries.
    pub class: Class,
    /// Its payload, at least one byte.
    pub payload: Vec<u8>,
}

/// Why there is no next frame. The session must end.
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

/// The header for `payload`, to be sent ahead of it.
pub fn header(class: Class, payload: &[u8]) -> Result<[u8; HEADER], FrameError> {
    let length = checked(class, u64::try_from(payload.len()).unwrap_or(u64::MAX))?;
    let length = u32::try_from(length).expect("every class is limited far below 4 GiB");
    let [a, b, c, d] = length.to_be_bytes();
    Ok([class.byte(), a, b, c, d])
}

fn checked(class: Class, length: u64) -> Result<usize, FrameError> {
    match usize::try_from(length) {
        Ok(0) => Err(FrameError::Empty),
        Ok(size) if size <= class.limit() => Ok(size),
        Ok(_) | Err(_) => Err(FrameError::TooLong { class, length }),
    }
}

/// Splits a stream into frames, over any number of reads.
#[derive(Debug, Default)]
pub struct Frames {
    header: [u8; HEADER],
    have: usize,
    body: Option<Body>,
}

/// The frame that is arriving; its header has been checked.
#[derive(Debug)]
struct Body {
    class: Class,
    wanted: usize,
    bytes: Vec<u8>,
}

impl Frames {
    /// Whether a frame is incomplete, so that its deadline applies.
    pub fn is_inside(&self) -> bool {
        self.have > 0
    }

    /// Class of the incomplete frame, once its header has arrived.
    pub fn announced(&self) -> Option<Class> {
        self.body.as_ref().map(|body| body.class)
    }

    /// Continues reading. `None` means that the source would block.
    pub fn read(&mut self, source: &mut impl Read) -> Result<Option<Frame>, FrameError> {
        while self.have < HEADER {
            let Some(count) = self.some(source)? else { return Ok(None) };
            self.have += count;
            if self.have == HEADER {
                self.body = Some(Body::announced(self.header)?);
            }
        }
        while let Some(body) = &mut self.body {
            if body.bytes.len() == body.wanted {
                break;
            }
            if !body.read_some(source)? {
                return Ok(None);
            }
        }
        self.have = 0;
        Ok(self.body.take().map(|body| Frame { class: body.class, payload: body.bytes }))
    }

    /// Reads a part of the header; `None` means that the source would block.
    fn some(&mut self, source: &mut impl Read) -> Result<Option<usize>, FrameError> {
        match attempt(source, &mut self.header[self.have..])? {
            Some(0) if self.have == 0 => Err(FrameError::Ended),
            Some(0) => Err(FrameError::CutShort),
            count => Ok(count),
        }
    }
}

impl Body {
    fn announced(header: [u8; HEADER]) -> Result<Self, FrameError> {
        let [class, a, b, c, d] = header;
        let class = Class::of(class).ok_or(FrameError::UnknownClass(class))?;
        let wanted = checked(class, u64::from(u32::from_be_bytes([a, b, c, d])))?;
        Ok(Self { class, wanted, bytes: Vec::new() })
    }

    /// Reads at most one chunk; false means that the source would block.
    fn read_some(&mut self, source: &mut impl Read) -> Result<bool, FrameError> {
        let have = self.bytes.len();
        let room = CHUNK.min(self.wanted - have);
        self.bytes.reserve_exact(room);
        self.bytes.resize(have + room, 0);
        let outcome = attempt(source, &mut self.bytes[have..]);
        let count = outcome.as_ref().ok().copied().flatten().unwrap_or(0);
        self.bytes.truncate(have + count);
        match outcome? {
            Some(0) => Err(FrameError::CutShort),
            Some(_) => Ok(true),
            None => Ok(false),
        }
    }
}

/// One read; `None` means that the source would block.
fn attempt(source: &mut impl Read, into: &mut [u8]) -> Result<Option<usize>, FrameError> {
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
