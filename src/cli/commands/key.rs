//! `quorate key show` and `quorate key rotate` show and replace this node's key. Both only send
//! requests to the daemon, which does the actual work.

use core::time::Duration;

use quorate_client::client::{self, ANSWER_LIMIT};
use quorate_system::clock::{Stopwatch, pause};
use quorate_system::failure::{Exit, Failure};
use quorate_wire::control::{KeyReport, Request};
use quorate_wire::words::RotationState;

use crate::args::Args;
use crate::command::CommandGroup::Nodes;
use crate::command::{
    Access, CommandSpec, DENIED, JSON, Parsed, QUERYING, UNREACHABLE, action, option, spec,
};
use crate::terminal::console::Format;

/// The interval between queries for the progress of a key rotation.
const POLL_EVERY: Duration = Duration::from_millis(100);

pub(super) const SHOW: CommandSpec = CommandSpec {
    flags: &[JSON],
    about: "Prints the fingerprint of this node's key, by which the other nodes identify\n\
            it, when it was created, and the progress of a rotation.",
    exits: QUERYING,
    access: Access::Node,
    examples: "quorate key show",
    ..spec("key show", Nodes, "show this node's key", show)
};

fn show(args: &mut Args) -> Parsed {
    let format = args.format();
    action(move |paths, console| {
        let report: KeyReport = client::ask(&paths.socket, &Request::Key {}, ANSWER_LIMIT)?;
        match format {
            Format::Json => console.print_json(&report)?,
            Format::Text => console.print(&text(&report))?,
        }
        Ok(Exit::Done)
    })
}

pub(super) const ROTATE: CommandSpec = CommandSpec {
    flags: &[option("wait", "TIME", "how long to wait (default 30s)"), JSON],
    about: "Replaces this node's key while the cluster is running. Mastership does not\n\
            move. The rotation has these steps:\n\n\
            - cluster.yaml lists the new key as next_key.\n\
            - All other voters confirm a connection with the new key.\n\
            - This node switches to the new key, and cluster.yaml lists it as key.\n\
            - The old key is refused, and its file is removed.\n\n\
            If a voter is down, the rotation waits until you restart or remove that voter.\n\
            If you interrupt the command, the daemon continues the rotation. Repeat the\n\
            command to wait for the result.",
    exits: &[
        (1, "the new key cannot be created; see the message"),
        UNREACHABLE,
        (75, "not finished; see the message. The daemon continues"),
        DENIED,
    ],
    access: Access::Node,
    examples: "quorate key rotate",
    ..spec("key rotate", Nodes, "replace this node's key while the cluster is running", rotate)
};

/// Asks the daemon to start or continue a key rotation, and waits until the rotation is complete.
fn rotate(args: &mut Args) -> Parsed {
    let timeout = args.duration("wait", Duration::from_secs(30))?;
    let format = args.format();

    action(move |paths, console| {
        let waited = Stopwatch::start();
        let mut report: KeyReport =
            client::ask(&paths.socket, &Request::RotateKey {}, ANSWER_LIMIT)?;

        while report.state != RotationState::Settled {
            if waited.left_of(timeout).is_zero() {
                return Err(Failure::new(Exit::TryAgain, unfinished(&report)));
            }
            pause(POLL_EVERY);
            report = client::ask(&paths.socket, &Request::Key {}, ANSWER_LIMIT)?;
        }

        match format {
            Format::Json => console.print_json(&report)?,
            Format::Text => {
                console.print(&format!("the key of {} is now {}\n", report.node, report.key))?
            }
        }
        Ok(Exit::Done)
    })
}

/// Formats the output of `quorate key show`.
fn text(report: &KeyReport) -> String {
    let mut text = format!("{} of {}", report.key, report.node);
    if let Some(made) = &report.made {
        text.push_str(&format!(", created {made}"));
    }
    text.push('\n');

    if report.state != RotationState::Settled {
        text.push_str(&format!("{}\n", rotation_progress(report)));
    }
    text
}

/// Returns the error message for a rotation that has not finished within `--wait`.
fn unfinished(report: &KeyReport) -> String {
    format!(
        "not finished yet, but nothing is lost, and the daemon continues: {}; quorate key show \
         shows the progress",
        rotation_progress(report)
    )
}

/// Describes the current step of an unfinished key rotation, and what it is waiting for.
fn rotation_progress(report: &KeyReport) -> String {
    let mut text = match &report.next {
        Some(next) => format!("its next key is {next}"),
        None => "it uses its new key, but the old one is still in cluster.yaml".to_owned(),
    };

    if !report.waits_for.is_empty() {
        text.push_str(&format!("; waiting for {}", report.waits_for.join(", ")));
    }
    if !report.why.is_empty() {
        text.push_str(&format!(" ({})", report.why));
    }
    text
}
