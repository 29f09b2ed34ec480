//! Framing of control requests and responses. A frame is a four-byte big-endian length, followed by
//! that many bytes of JSON. A frame longer than [`CONTROL_FRAME_MAX`] is rejected before any memory
//! is allocated for it (H44).

use core::fmt;
use std::io::{self, Read, Write};

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::codec::quoted;
use crate::control::{CONTROL_FRAME_MAX, Response};

/// The size of a frame's header, which holds the length of the JSON.
const HEADER_BYTES: usize = 4;

/// Why a frame could not be read or written. The stream cannot be used any more.
#[derive(Debug)]
pub enum ControlFrameError {
    /// The peer closed the stream between two frames.
    Closed,
    /// The stream failed, or its deadline passed.
    Stream(io::Error),
    /// The frame is longer than allowed.
    TooLong {
        /// The length of the frame, in bytes.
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
            // Truncate serde's message, which quotes unknown input in full. The error is sent back
            // to the client and has to fit into a frame.
            Self::Malformed(error) => {
                write!(f, "invalid frame: {}", quoted(error))
            }
        }
    }
}

impl core::error::Error for ControlFrameError {}

/// Reads one frame, and decodes its JSON as a `T`.
pub fn read<T: DeserializeOwned>(from: &mut impl Read) -> Result<T, ControlFrameError> {
    let mut header = [0; HEADER_BYTES];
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

/// Like [`read`]. Each crate that called that function would get its own copy of the large decoder
/// of responses.
pub fn read_response(mut from: &mut dyn Read) -> Result<Response, ControlFrameError> {
    read(&mut from)
}

/// Reads the four bytes of the header. End of file before the first byte is a clean close, and is
/// reported as `Closed`.
fn read_header(
    from: &mut impl Read,
    header: &mut [u8; HEADER_BYTES],
) -> Result<(), ControlFrameError> {
    // Read the first byte separately, to tell a clean close before the header from a truncated
    // header. `read_exact` would report the same error for both.
    let bytes_read = loop {
        match from.read(&mut header[..1]) {
            Ok(count) => break count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(ControlFrameError::Stream(error)),
        }
    };

    if bytes_read == 0 {
        return Err(ControlFrameError::Closed);
    }
    from.read_exact(&mut header[1..]).map_err(ControlFrameError::Stream)
}

/// Writes `value` as one frame from a single buffer, and flushes the stream.
///
/// # Errors
/// Returns `TooLong`, without writing anything, if the frame is too large. Returns `Stream` if the
/// write fails.
pub fn write<T: Serialize>(to: &mut impl Write, value: &T) -> Result<(), ControlFrameError> {
    // Leave room for the header, which is filled in once the length is known.
    let mut frame = vec![0; HEADER_BYTES];
    serde_json::to_writer(&mut frame, value).map_err(ControlFrameError::Malformed)?;

    let length = frame.len() - HEADER_BYTES;
    let header = match u32::try_from(length) {
        Ok(header) if length <= CONTROL_FRAME_MAX => header,
        Ok(_) | Err(_) => {
            return Err(ControlFrameError::TooLong {
                bytes: u64::try_from(length).unwrap_or(u64::MAX),
            });
        }
    };

    frame[..HEADER_BYTES].copy_from_slice(&header.to_be_bytes());
    to.write_all(&frame).and_then(|()| to.flush()).map_err(ControlFrameError::Stream)
}
