//! Framing of control requests and answers: four bytes of length, big-endian, then that many bytes
//! of JSON, at most [`CONTROL_FRAME_MAX`]. A longer frame is refused before anything is allocated
//! (H44).

use core::fmt;
use std::io::{self, Read, Write};

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::wire::codec::quoted;
use crate::wire::control::CONTROL_FRAME_MAX;

/// Why a frame could not be read or written. The stream cannot be used any more.
#[derive(Debug)]
pub enum ControlFrameError {
    /// The peer closed the stream between two frames.
    Closed,
    /// The stream failed, or its deadline passed.
    Stream(io::Error),
    /// The frame is longer than allowed.
    TooLong {
        /// Its length in bytes.
        bytes: u64,
    },
    /// The frame is not the expected JSON.
    Malformed(serde_json::Error),
}

impl fmt::Display for ControlFrameError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Closed => f.write_str("the connection was closed"),
            Self::Stream(error) => write!(f, "{error}"),
            Self::TooLong { bytes } => {
                write!(f, "frame of {bytes} bytes exceeds the limit of {CONTROL_FRAME_MAX}")
            }
            // The text is sent back in a frame, and serde repeats unknown input in full.
            Self::Malformed(error) => {
                write!(f, "invalid frame: {}", quoted(error))
            }
        }
    }
}

impl core::error::Error for ControlFrameError {}

pub fn read<T: DeserializeOwned>(from: &mut impl Read) -> Result<T, ControlFrameError> {
    let mut header = [0; 4];
    read_header(from, &mut header)?;
    let length = u32::from_be_bytes(header);
    let length = match usize::try_from(length) {
        Ok(length) if length <= CONTROL_FRAME_MAX => length,
        Ok(_) | Err(_) => return Err(ControlFrameError::TooLong { bytes: u64::from(length) }),
    };
    let mut body = vec![0; length];
    from.read_exact(&mut body).map_err(ControlFrameError::Stream)?;
    serde_json::from_slice(&body).map_err(ControlFrameError::Malformed)
}

/// Fills `header`; an end of file before its first byte is a clean close.
fn read_header(from: &mut impl Read, header: &mut [u8; 4]) -> Result<(), ControlFrameError> {
    let first = loop {
        match from.read(&mut header[..1]) {
            Ok(count) => break count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(ControlFrameError::Stream(error)),
        }
    };
    if first == 0 {
        return Err(ControlFrameError::Closed);
    }
    from.read_exact(&mut header[1..]).map_err(ControlFrameError::Stream)
}

/// Writes one frame at once, and flushes it.
///
/// # Errors
/// `TooLong` before anything is written, or `Stream`.
pub fn write<T: Serialize>(to: &mut impl Write, value: &T) -> Result<(), ControlFrameError> {
    let mut frame = vec![0; 4];
    serde_json::to_writer(&mut frame, value).map_err(ControlFrameError::Malformed)?;
    let length = frame.len() - 4;
    let header = match u32::try_from(length) {
        Ok(header) if length <= CONTROL_FRAME_MAX => header,
        Ok(_) | Err(_) => {
            return Err(ControlFrameError::TooLong {
                bytes: u64::try_from(length).unwrap_or(u64::MAX),
            });
        }
    };
    frame[..4].copy_from_slice(&header.to_be_bytes());
    to.write_all(&frame).and_then(|()| to.flush()).map_err(ControlFrameError::Stream)
}
