//! The environment and command line of all processes, each read within a time limit. /proc reads
//! both from the memory of the process, under a lock (`mmap_lock`) that a process hanging in the
//! kernel may hold forever. A process that could not be read is reported, never omitted.
//!
//! An environment that must not be read says nothing. Reading it takes the same user, and no fewer
//! capabilities than the process has (ptrace(2), `PTRACE_MODE_READ`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::{Receiver, TryRecvError, bounded};

use crate::procfs::{self, Process, Snapshot};
use crate::thread::spawn;

/// How long reading one process may take; normally it takes microseconds.
const READ_WITHIN: Duration = Duration::from_millis(500);
/// How many results may wait for the caller.
const RESULTS_WAITING_MAX: usize = 64;

/// What was read of one process.
#[derive(Clone, Copy, Debug)]
pub struct Mark {
    /// Whether its environment contains all the variables.
    pub has_variables: bool,
    /// Whether it is one of our programs, according to its command line.
    pub is_quorate: bool,
}

/// Reads one process, given the variables; may hang.
pub type Reader = fn(i32, &[String]) -> Mark;

/// The result of scanning all processes.
#[derive(Clone, Default, Debug)]
pub struct Marks {
    read: BTreeMap<i32, Mark>,
    /// Processes that could not be read in time, and may belong to any program.
    pub unread: Vec<Process>,
}

impl Marks {
    /// Whether the environment of `pid` contains all the variables.
    pub fn has_variables(&self, pid: i32) -> bool {
        self.read.get(&pid).is_some_and(|mark| mark.has_variables)
    }

    /// Whether `pid` is one of our programs, according to its command line; none if that is
    /// unknown.
    pub fn is_quorate(&self, pid: i32) -> Option<bool> {
        self.read.get(&pid).map(|mark| mark.is_quorate)
    }
}

/// Finds processes by `NAME=VALUE` pairs, repeatedly.
#[derive(Debug)]
pub struct EnvironmentScan {
    variables: Arc<[String]>,
    reader: Reader,
    /// Processes that could not be read in time, each with the channel for a late result.
    hanging: BTreeMap<(i32, u64), Receiver<Mark>>,
}

impl EnvironmentScan {
    /// Finds processes that have all of `variables`, each `NAME=VALUE`.
    pub fn new(variables: Vec<String>) -> Self {
        Self::by(read, variables)
    }

    /// The same with another function for reading.
    pub fn by(reader: Reader, variables: Vec<String>) -> Self {
        Self { variables: variables.into(), reader, hanging: BTreeMap::default() }
    }

    /// Reads all living processes.
    pub fn read_all(&mut self, snapshot: &Snapshot) -> Marks {
        let mut marks = Marks::default();
        let mut hanging = std::mem::take(&mut self.hanging);
        let mut rest = Vec::new();
        for one in snapshot.processes.iter().filter(|one| !one.is_dead()) {
            let Some(result) = hanging.remove(&one.id()) else {
                rest.push(*one);
                continue;
            };
            match result.try_recv() {
                Ok(mark) => drop(marks.read.insert(one.pid, mark)),
                Err(TryRecvError::Disconnected) => rest.push(*one),
                Err(TryRecvError::Empty) => {
                    marks.unread.push(*one);
                    self.hanging.insert(one.id(), result);
                }
            }
        }
        let mut rest = &rest[..];
        while !rest.is_empty() {
            let Ok(results) = self.begin(rest) else {
                marks.unread.extend(rest);
                break;
            };
            while let [first, others @ ..] = rest {
                rest = others;
                if let Ok(mark) = results.recv_timeout(READ_WITHIN) {
                    marks.read.insert(first.pid, mark);
                } else {
                    marks.unread.push(*first);
                    self.hanging.insert(first.id(), results);
                    break;
                }
            }
        }
        marks
    }

    /// Starts a thread that reads `processes` one after the other.
    fn begin(&self, processes: &[Process]) -> std::io::Result<Receiver<Mark>> {
        let (results, found) = bounded(RESULTS_WAITING_MAX);
        let pids: Vec<i32> = processes.iter().map(|one| one.pid).collect();
        let variables = Arc::clone(&self.variables);
        let reader = self.reader;
        spawn("environments", move || {
            // Stops when the results are no longer wanted.
            pids.into_iter().all(|pid| results.send(reader(pid, &variables)).is_ok())
        })?;
        Ok(found)
    }
}

fn read(pid: i32, variables: &[String]) -> Mark {
    let has_variables = procfs::environment_of(pid).is_some_and(|environment| {
        variables.iter().all(|wanted| environment.iter().any(|has| has == wanted.as_bytes()))
    });
    Mark { has_variables, is_quorate: procfs::is_quorate(pid) }
}

/// The command line of `pid`, for people; the name of the process if that cannot be read in time.
pub fn command_of(pid: i32) -> String {
    let (result, found) = bounded(1);
    let reader = spawn("command", move || result.send(procfs::command_of(pid)).ok());
    let command = reader.ok().and_then(|_| found.recv_timeout(READ_WITHIN).ok());
    command.filter(|command| !command.is_empty()).unwrap_or_else(|| procfs::name_of(pid))
}
