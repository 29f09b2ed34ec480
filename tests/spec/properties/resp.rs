//! Fuzz target for the replies of Redis: the protocol (RESP), the text of INFO, and the value of
//! the key of the epoch. A reply must be read to its end and no further, however it arrives.

use std::assert_matches;
use std::io::BufReader;

use quorate_redis::client::{RedisError, read_reply};
use quorate_redis::dataset::{Dataset, EpochMark, ServerInfo};

use super::Target;

pub(super) const TARGET: Target = Target {
    name: "resp",
    check,
    seeds,
    words: &["\r\n", "*2\r\n", "$-1\r\n", "+", "-", ":", "é", "999999", "18446744073709551615"],
};

/// A mark in the first line, followed by the INFO of a replica that has restarted.
const REPLICA: &str = "3 9 bravo\r\nrun_id:1\r\nuptime_in_seconds:500\r\nloading:0\r\n\
    role:slave\r\nmaster_link_down_since_seconds:-1\r\nmaster_repl_offset:70\r\n\
    slave_repl_offset:1\r\naof_enabled:1\r\naof_current_size:500\r\ndb0:keys=9,expires=0\r\n\
    slave0:ip=::1,state=online,offset=7,lag=0\r\naof_last_write_status:err\r\n";

/// Returns whether `bytes` begin with a complete reply that is not an error.
fn check(bytes: &[u8]) -> bool {
    let text = String::from_utf8_lossy(bytes);
    check_dataset(&text);

    // No content of a bulk string is taken for a part of the protocol.
    let string = [format!("${}\r\n", bytes.len()).as_bytes(), bytes, b"\r\n"].concat();
    assert_eq!(read_reply(&mut &string[..]), Ok(text.into_owned()));

    let mut rest = bytes;
    let reply = read_reply(&mut rest);
    assert_eq!(read_reply(&mut BufReader::with_capacity(1, bytes)), reply);
    if reply.is_err() {
        return false;
    }

    let length = bytes.len() - rest.len();
    assert_eq!(read_reply(&mut &bytes[..length]), reply);
    for end in [length / 2, length - 2, length - 1] {
        assert_matches!(read_reply(&mut &bytes[..end]), Err(RedisError::Unanswered(_)));
    }
    true
}

fn check_dataset(text: &str) {
    let mark = EpochMark::parse(text);
    if let Some(mark) = &mark {
        assert_eq!(EpochMark::parse(&mark.to_string()).as_ref(), Some(mark));
    }

    let Some(info) = ServerInfo::parse(text) else { return };
    let Some(mark) = mark else { return };

    // With the same data, the last primary never ranks below a replica, and neither looks empty.
    let written = mark.to_string();
    let (_, primary) = written.rsplit_once(' ').expect("a mark ends with a node");
    let dataset = Dataset { info, mark };
    assert!((1..=dataset.position(primary)).contains(&dataset.position("another node")));
}

fn seeds() -> Vec<Vec<u8>> {
    [
        "+OK\r\n+PONG\r\n",
        "$9\r\n3 9 bravo\r\n",
        "*3\r\n$6\r\nmaster\r\n:70\r\n*1\r\n*2\r\n$-1\r\n$2\r\n70\r\n",
        "-NOAUTH Authentication required.\r\n",
        "-BUSY\r\n-OOM\r\n-ERR max number of clients\r\n",
        REPLICA,
    ]
    .map(Vec::from)
    .into()
}
