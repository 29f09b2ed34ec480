//! Fuzz target for the control socket's requests, responses and frames. Any input must give either
//! a value that survives a round trip, or a printable error.

use std::assert_matches;
use std::fmt::Debug;

use quorate_wire::control::{CONTROL_FRAME_MAX, Request, Response};
use quorate_wire::control_frame::{self, ControlFrameError};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Target;

pub(super) const TARGET: Target = Target {
    name: "control",
    check,
    seeds,
    words: &[
        "ask",
        "answer",
        "status",
        "show",
        "transfer",
        "to",
        "step-down",
        "hold_off_ms",
        "events",
        "history",
        "follow",
        "document",
        "handover",
        "event",
        "end-of-events",
        "error",
        "message",
        "retry",
        "{",
        "}",
        "[",
        "]",
        "\"",
        ":",
        ",",
        "null",
        "true",
        "-1",
        "1e9",
        "18446744073709551615",
        "\\u0000",
        "\\ud800",
        "\0\0\0\u{2}",
        "[[[[[[[[",
    ],
};

/// Parses `bytes` twice: as a stream of frames, and as the body of a single frame. Returns whether
/// either was accepted.
fn check(bytes: &[u8]) -> bool {
    let is_stream = check_stream(bytes);
    let framed = framed(bytes);
    let is_request = check_one::<Request>(&framed);
    let is_answer = check_one::<Response>(&framed);
    is_stream || is_request || is_answer
}

/// Wraps `body` in a control frame by prefixing its length. A body above the size limit is
/// truncated.
pub(super) fn framed(body: &[u8]) -> Vec<u8> {
    let body = &body[..body.len().min(CONTROL_FRAME_MAX)];
    let length = u32::try_from(body.len()).expect("a mebibyte is less than four gibibytes");
    [&length.to_be_bytes()[..], body].concat()
}

/// Reads requests from `stream` until its end or the first error. Returns whether at least one
/// request was read.
fn check_stream(mut stream: &[u8]) -> bool {
    let mut has_request = false;
    loop {
        let bytes_left = stream.len();
        match control_frame::read::<Request>(&mut stream) {
            Ok(_) => has_request = true,
            // A clean close may be reported only between two frames.
            Err(ControlFrameError::Closed) => {
                assert_eq!(bytes_left, 0);
                return has_request;
            }
            Err(error) => {
                super::assert_speakable(&error.to_string());
                return has_request;
            }
        }
    }
}

/// Reads one `T` from `frame`, and returns whether that succeeded. An accepted value must survive a
/// round trip, and its frame must be rejected if the last byte is missing.
fn check_one<T: Serialize + DeserializeOwned + PartialEq + Debug>(frame: &[u8]) -> bool {
    let value = match control_frame::read::<T>(&mut &frame[..]) {
        Ok(value) => value,
        Err(error) => {
            super::assert_speakable(&error.to_string());
            return false;
        }
    };

    let mut again = Vec::new();
    control_frame::write(&mut again, &value).expect("a decoded value can be encoded");
    assert_eq!(control_frame::read::<T>(&mut &again[..]).expect("the frame is complete"), value);

    let truncated = &again[..again.len() - 1];
    let outcome = control_frame::read::<T>(&mut &truncated[..]);
    assert_matches!(outcome, Err(ControlFrameError::Stream(_)));
    true
}

fn seeds() -> Vec<Vec<u8>> {
    let bodies: [&[u8]; 9] = [
        br#"{"ask":"status"}"#,
        br#"{"ask":"show"}"#,
        br#"{"ask":"transfer","to":"alpha"}"#,
        br#"{"ask":"transfer","to":null}"#,
        br#"{"ask":"step-down","hold_off_ms":60000}"#,
        br#"{"ask":"events","follow":true}"#,
        br#"{"answer":"error","message":"no","retry":true}"#,
        br#"{"answer":"event","schema":1,"seq":1,"time":"t","node":"a",
            "term":4,"code":"elected","level":"info","message":"m"}"#,
        br#"{"answer":"document","schema":1,"position":{"term":4,"version":17},
            "revision":3,"hash":"00","body":"b"}"#,
    ];

    let mut seeds: Vec<_> = bodies.iter().map(|body| body.to_vec()).collect();
    // The first six bodies are the requests. Add them as one stream of frames.
    seeds.push(bodies.iter().take(6).flat_map(|body| framed(body)).collect());
    seeds
}
