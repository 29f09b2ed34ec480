//! Fuzz target for the frames between peers.
//!
//! A frame is a header, which has a class byte and a four-byte length, followed by the payload.
//!
//! A stream must give the same frames however it is split into reads. The reader must not allocate
//! memory for bytes that a header announces but that have not arrived.

use std::io::{self, Read};

use quorate_wire::frame::{Class, Frame, FrameError, Frames, header};

use super::Target;

pub(super) const TARGET: Target = Target {
    name: "frames",
    check,
    seeds,
    words: &[
        "H",
        "M",
        "D",
        "J",
        "W",
        "\0\0\0\u{1}",
        "\0\0\u{4}\0",
        "\0\u{10}\0\0",
        "\0\u{10}\u{10}\0",
    ],
};

/// The maximum number of bytes that the frame reader may allocate beyond those it has received.
const CHUNK: usize = 16 << 10;

/// The size of a frame header.
const HEADER_BYTES: usize = 5;

/// Reads a stream of frames twice, at once and in small pieces, and compares the results. The first
/// byte of `bytes` selects the size of the pieces, and the rest is the stream. Returns whether the
/// stream has a complete frame.
fn check(bytes: &[u8]) -> bool {
    let Some((pace, stream)) = bytes.split_first() else { return false };

    let (at_once, end) = read_all(stream);
    let (in_pieces, other_end) = read_all(Pieces { left: stream, pace: *pace, turn: 0 });
    assert_eq!(at_once, in_pieces);
    assert_eq!(format!("{end:?}"), format!("{other_end:?}"));

    // Encoding the frames again must reproduce the start of the stream, and the error must match
    // the remaining bytes.
    let encoded: Vec<u8> = at_once.iter().flat_map(encode_frame).collect();
    assert!(stream.starts_with(&encoded));
    match end {
        FrameError::Ended => assert_eq!(stream.len(), encoded.len()),
        FrameError::CutShort => assert!(stream.len() > encoded.len()),
        FrameError::UnknownClass(class) => assert_eq!(stream[encoded.len()], class),
        FrameError::Empty | FrameError::TooLong { .. } => {
            assert!(stream.len() >= encoded.len() + HEADER_BYTES)
        }
        FrameError::Io(error) => panic!("the stream never fails: {error}"),
    }

    !at_once.is_empty()
}

/// Reads all frames from `stream`. Returns them with the error that ended the stream.
fn read_all(mut stream: impl Read) -> (Vec<Frame>, FrameError) {
    let mut frames = Frames::default();
    let mut found = Vec::new();
    loop {
        match frames.read(&mut stream) {
            Ok(Some(frame)) => {
                // Just after a complete frame, the reader must not be in the middle of another one.
                assert!(!frames.is_inside());
                assert!(frame.payload.capacity() <= frame.payload.len() + CHUNK);
                found.push(frame);
            }
            // The frame is still incomplete, so keep reading.
            Ok(None) => {}
            Err(end) => {
                super::assert_speakable(&end.to_string());
                return (found, end);
            }
        }
    }
}

fn encode_frame(frame: &Frame) -> Vec<u8> {
    let header = header(frame.class, &frame.payload).expect("a decoded frame can be encoded");
    [&header[..], &frame.payload].concat()
}

/// A stream that returns only a few bytes per read. Every third read fails with `WouldBlock` or
/// `Interrupted`.
struct Pieces<'a> {
    /// The bytes that have not been read yet.
    left: &'a [u8],
    /// Controls how the stream behaves. Each read returns at most `1 + pace / 2` bytes. A read that
    /// fails returns `Interrupted` if `pace` is even, and `WouldBlock` if it is odd.
    pace: u8,
    /// The number of reads so far, modulo 256.
    turn: u8,
}

impl Read for Pieces<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.turn = self.turn.wrapping_add(1);
        if !self.left.is_empty() && self.turn.is_multiple_of(3) {
            let kind = if self.pace.is_multiple_of(2) {
                io::ErrorKind::Interrupted
            } else {
                io::ErrorKind::WouldBlock
            };
            return Err(kind.into());
        }

        let count = self.left.len().min(into.len()).min(1 + usize::from(self.pace / 2));
        into[..count].copy_from_slice(&self.left[..count]);
        self.left = &self.left[count..];
        Ok(count)
    }
}

fn seeds() -> Vec<Vec<u8>> {
    let frame = |class, payload: &[u8]| encode_frame(&Frame { class, payload: payload.to_vec() });
    let hello = frame(Class::Hello, br#"{"version":1}"#);
    let message = frame(Class::Message, &[b'm'; 300]);
    let document = frame(Class::Document, &[b'd'; 5_000]);

    // The first byte of each input is not part of the stream. It selects how the stream is split
    // into reads (`Pieces::pace`).
    vec![
        [&[0], &hello[..], &message].concat(),
        [&[3], &hello[..], &document, &message].concat(),
        [&[40], &message[..message.len() - 1]].concat(),
        [&[9], &hello[..], b"GET / HTTP/1.1\r\n\r\n"].concat(),
        [&[7], &frame(Class::Join, &[b'j'; 700])[..], &frame(Class::Welcome, b"{}")].concat(),
        // Two inputs that consist of a frame header without a payload. The leading 1 selects the
        // size of the reads. The header follows: a class letter and a four-byte big-endian length.
        //
        // The first announces a document (`D`) of the largest allowed size. The second announces a
        // message (`M`) that is one byte too long.
        vec![1, b'D', 0, 16, 16, 0],
        vec![1, b'M', 0, 0, 16, 1],
    ]
}
