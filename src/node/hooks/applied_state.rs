//! The file hooks.json, which records the role that the last hook has applied to this machine.
//!
//! The file informs administrators, and lets the next daemon continue the hooks' sequence numbers.
//! Hooks run whether or not the file exists. If it is lost or damaged, the only effect is that the
//! first `backup` hook gets neither the previous sequence number nor the previous term.
//!
//! A separate thread writes the file, so that a slow disk never delays a hook.

use std::fs;
use std::io;
use std::path::Path;

use crossbeam_channel::{Receiver, Sender, bounded};
use log::Level;
use quorate_protocol::types::Term;
use quorate_system::clock;
use quorate_system::logger::repeated;
use quorate_system::thread::spawn;
use serde_json::{Value, json};

use crate::hooks::context::HookRole;
use crate::hooks::invocation::hook_of;
use crate::hooks::scheduler::State;

const FILE: &str = "hooks.json";
/// The version of the file's format.
const SCHEMA: u64 = 1;
/// The maximum size of the file. A larger file was not written by the daemon, and is ignored.
const BYTES_MAX: u64 = 4096;

/// Reads hooks.json, and returns the last role, the sequence number and the last term as master. A
/// value that cannot be read is returned as `None` or zero.
pub(crate) fn read(state_dir: &Path) -> (Option<HookRole>, u64, Term) {
    let path = state_dir.join(FILE);
    let has_valid_size = fs::metadata(&path).is_ok_and(|metadata| metadata.len() <= BYTES_MAX);
    let bytes = if has_valid_size { fs::read(&path).unwrap_or_default() } else { Vec::new() };
    let record: Value = serde_json::from_slice(&bytes).unwrap_or_default();

    let role = record["role"].as_str().and_then(HookRole::parse);
    // Read this node's last term as master from the JSON key `last_term`. If that key is missing,
    // fall back to the key `term`, which is set only while the role is `master`.
    let last_term = record["last_term"].as_u64().or(record["term"].as_u64());
    let seq = record["seq"].as_u64().unwrap_or(0);
    (role, seq, Term(last_term.unwrap_or(0)))
}

/// The queue to the thread that writes hooks.json. It holds only the latest record.
#[derive(Debug)]
pub(crate) struct AppliedState {
    sender: Sender<Value>,
    /// A second receiver, with which `put` discards a record that has not been written yet.
    unwritten: Receiver<Value>,
}

impl AppliedState {
    /// Starts the thread that writes hooks.json in `state_dir`.
    pub(crate) fn start(state_dir: &Path) -> io::Result<Self> {
        let (sender, unwritten) = bounded(1);
        let path = state_dir.join(FILE);
        let records = unwritten.clone();

        spawn("hooks-record", move || {
            for record in records.iter() {
                if let Err(error) = write(&path, &record) {
                    repeated(Level::Warn, format!("cannot write {}: {error}", path.display()));
                }
            }
        })?;

        Ok(Self { sender, unwritten })
    }

    /// Queues the hooks' current state for writing to hooks.json. If an earlier state is still in
    /// the queue, it is discarded.
    ///
    /// `state` is the state that the hooks have set up, or `None` if that is unknown. `seq` counts
    /// the changes of state. `last_term` is this node's last term as master.
    pub(crate) fn put(&self, state: Option<State>, seq: u64, last_term: Term) {
        let term = match state {
            Some(State::Master(term)) => Some(term.0),
            Some(State::Backup | State::NoQuorum) | None => None,
        };
        let role = state.map(hook_of).map(|(_, role)| role.word());
        let record = json!({
            "schema": SCHEMA, "role": role, "term": term, "last_term": last_term.0, "seq": seq,
            "time": clock::wall_text(),
        });

        // The queue holds one record. Discard an unwritten one to make room.
        self.unwritten.try_iter().for_each(drop);
        self.sender.try_send(record).expect("the only sender has just emptied the queue");
    }
}

/// Replaces the file atomically. It is not flushed to disk, so a power failure can still damage it.
fn write(path: &Path, record: &Value) -> io::Result<()> {
    let unfinished = path.with_extension("json.unfinished");
    fs::write(&unfinished, format!("{record}\n"))?;
    fs::rename(&unfinished, path)
}
