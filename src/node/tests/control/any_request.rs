//! Tests that the daemon replies to arbitrary JSON on its control socket, and keeps running.

use std::assert_matches;
use std::io::Write;

use quorate_wire::control::{Request, Response};
use quorate_wire::control_frame;
use serde_json::{Map, Value, json};

use crate::tests::control::socket::{ask, connect, served};
use crate::tests::fixtures::TestDir;
use test_common::any::Any;

/// Generates a random JSON value, which often resembles a valid request. Arrays and objects are
/// nested at most `depth` levels deep.
fn any_json(any: &mut Any<'_>, depth: u64) -> Value {
    const WORDS: [&str; 10] =
        ["status", "show", "transfer", "events", "step-down", "ask", "", "\0", "\u{202e}é", "a b"];
    // Cases 0 to 4 are scalars. Case 5 is an array, and cases 6 and 7 are objects.
    match any.pick(if depth == 0 { 5 } else { 8 }) {
        0 => Value::Null,
        1 => any.is_so().into(),
        2 => any.number().into(),
        3 => json!(-1.5e300),
        4 => any.choose(&WORDS).unwrap_or_default().repeat(1 + any.below(3)).into(),
        5 => (0..any.pick(4)).map(|_| any_json(any, depth - 1)).collect(),
        _ => {
            const KEYS: [&str; 5] = ["to", "hold_off_ms", "follow", "more", "answer"];
            let mut object = Map::new();
            // Most objects have the key `ask`, which selects the kind of request.
            if any.pick(4) > 0 {
                let word = any.choose(&WORDS).unwrap_or_default();
                object.insert("ask".to_owned(), word.into());
            }
            for _ in 0..any.pick(3) {
                let key = any.choose(&KEYS).unwrap_or_default().to_owned();
                object.insert(key, any_json(any, depth - 1));
            }
            object.into()
        }
    }
}

/// H44
#[test]
fn arbitrary_json_gets_an_error_reply_and_the_daemon_keeps_running() {
    let test_dir = TestDir::new();
    let socket = served(&test_dir);
    let mut any = Any::from_seed(16);
    let mut refused = 0;

    for _ in 0..300 {
        let value = any_json(&mut any, 3);
        // Skip valid requests. They could move mastership or never finish, and have their own
        // tests.
        if serde_json::from_value::<Request>(value.clone()).is_ok() {
            continue;
        }

        let mut stream = connect(&socket);
        control_frame::write(&mut stream, &value).unwrap();
        let answer = control_frame::read(&mut stream).unwrap();
        assert_matches!(answer, Response::Error(_), "{value} is answered {answer:?}");
        refused += 1;
    }

    assert!(refused > 200, "{refused} refused");
    let answer = ask(&mut connect(&socket), &Request::Status {});
    assert_matches!(answer, Response::Status(_));
}

#[test]
fn a_huge_invalid_request_gets_a_short_error_message() {
    let test_dir = TestDir::new();
    let socket = served(&test_dir);

    for text in ["\u{1b}".repeat(100_000), "x".repeat(1_000_000)] {
        for value in [
            json!({ "ask": text }),
            json!({ "ask": "events", "follow": false, &text: 1 }),
            json!({ "ask": "transfer", "to": text }),
            json!(text),
        ] {
            // Encode the frame before connecting, because the daemon's timeout starts at the
            // connection.
            let mut frame = Vec::new();
            control_frame::write(&mut frame, &value).unwrap();
            let mut stream = connect(&socket);
            stream.write_all(&frame).unwrap();

            let Response::Error(report) = control_frame::read(&mut stream).unwrap() else {
                panic!("the invalid request was not rejected")
            };
            assert!(report.message.len() < 2_500, "{} bytes", report.message.len());
        }
    }
}
