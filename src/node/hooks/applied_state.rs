//! hooks.json: the role that the last hook applied to this machine, for people and for the next
//! daemon, which continues its sequence. Hooks run regardless of it, so a lost or damaged file
//! costs only the sequence and the term that the first `backup` is given.
//!
//! A thread of its own writes it, so that a slow disk never delays a hook.

use std::fs;
use std::io;
use std::path::Path;

use crossbeam_channel::{Receiver, Sender, bounded};
use log::Level;
use quorate_protocol::types::Term;
use quorate_system::clock;
use quorate_system::thread::spawn;
use serde_json::{Value, json};

use crate::events::logger::repeated;
use crate::hooks::context::HookRole;
use crate::hooks::invocation::hook_of;
use crate::hooks::scheduler::State;

const FILE: &str = "hooks.json";
const SCHEMA: u64 = 1;
/// None of our records is larger.
const BYTES_MAX: u64 = 4096;

/// The last role, the sequence and the last term as master, as far as they can be read.
pub(crate) fn read(state_dir: &Path) -> (Option<HookRole>, u64, Term) {
    let path = state_dir.join(FILE);
    let is_ours = fs::metadata(&path).is_ok_and(|found| found.len() <= BYTES_MAX);
    let bytes = if is_ours { fs::read(&path).unwrap_or_default() } else { Vec::new() };
    let record: Value = serde_json::from_slice(&bytes).unwrap_or_default();
    let role = record["role"].as_str().and_then(HookRole::parse);
    let last_term = record["last_term"].as_u64().or(record["term"].as_u64());
    (role, record["seq"].as_u64().unwrap_or(0), Term(last_term.unwrap_or(0)))
}

/// The queue to the thread that writes the file. It holds the latest record only.
#[derive(Debug)]
pub(crate) struct AppliedState {
    sender: Sender<Value>,
    unwritten: Receiver<Value>,
}

impl AppliedState {
    /// Starts the thread for the file in that state directory.
    pub(crate) fn start(state_dir: &Path) -> io::Result<Self> {
        let (sender, unwritten) = bounded(1);
        let path = state_dir.join(FILE);
        let records = unwritten.clone();
        spawn("hooks-record", move || {
            for error in records.iter().filter_map(|record| write(&path, &record).err()) {
                repeated(Level::Warn, format!("cannot write {}: {error}", path.display()));
            }
        })?;
        Ok(Self { sender, unwritten })
    }

    /// Queues a record, in the place of one that is not written yet.
    pub(crate) fn put(&self, state: Option<State>, seq: u64, last_term: Term) {
        let term = match state {
            Some(State::Master(term)) => Some(term.0),
            Some(State::Backup | State::NoQuorum) | None => None,
        };
        let role = state.map(|state| hook_of(state).1.word());
        let record = json!({
            "schema": SCHEMA, "role": role, "term": term, "last_term": last_term.0, "seq": seq,
            "time": clock::wall_text(),
        });
        self.unwritten.try_iter().for_each(drop);
        self.sender.try_send(record).expect("the only sender has just emptied the queue");
    }
}

/// Replaces the file: afterwards it is either the old or the new one, unless power fails.
fn write(path: &Path, record: &Value) -> io::Result<()> {
    let unfinished = path.with_extension("json.unfinished");
    fs::write(&unfinished, format!("{record}\n"))?;
    fs::rename(&unfinished, path)
}
