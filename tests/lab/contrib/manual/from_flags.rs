//! Plays from-flags.md. Its commands share variables and background jobs, so they run as one script.

use std::path::Path;

use crate::lab::support::network::{apart, require};
use crate::support::command::{QUORATE, run};
use crate::support::pages::{self, Piece};

fn shell_blocks() -> Vec<String> {
    let text = pages::page("contrib/doc/from-flags.md").text;
    let mut blocks = Vec::new();
    for piece in pages::pieces(&text) {
        if let Piece::Block(_, "sh", lines) = piece {
            blocks.push(lines.join("\n"));
        }
    }
    blocks
}

#[test]
fn the_commands_of_from_flags_work() {
    let Some(mut prefix) = require(&["ip", "openssl"]).and_then(|()| apart()) else { return };
    prefix.push("--net".to_owned());
    let place = tempfile::tempdir().unwrap();
    let programs = Path::new(QUORATE).parent().unwrap();

    let setup = format!("ip link set lo up; cd {:?}; PATH={programs:?}:$PATH", place.path());
    let script = format!("{setup}\n{}", shell_blocks().join("\n"));
    let output = run(&prefix, ["sh", "-ec", &script]).printed();

    assert_eq!(output.matches("a is master of quorate").count(), 2, "{output}");
    assert_eq!(output.matches("3 voters connected").count(), 2, "{output}");
    assert_eq!(std::fs::read_dir(place.path()).unwrap().count(), 0);
}
