//! Reads the environment and the command line of all processes, with a timeout for each process.
//!
//! The kernel takes both from the memory of the process, and needs its `mmap_lock` for that. A
//! process that hangs in the kernel may hold this lock forever, so the reads from /proc run in a
//! separate thread. A process whose read times out is reported to the caller, never omitted.
//!
//! Reading an environment requires the same user as the process, and at least its capabilities
//! (ptrace(2), `PTRACE_MODE_READ`). If access is denied, nothing is known about the variables.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::{Receiver, TryRecvError, bounded};

use crate::procfs::{self, Process, Snapshot};
use crate::thread::spawn;

/// The timeout for reading one process. A read normally takes microseconds.
const READ_WITHIN: Duration = Duration::from_millis(500);
/// The capacity of the channel through which the reading thread returns its results.
const RESULTS_WAITING_MAX: usize = 64;

/// The result of reading the environment and the command line of one process.
#[derive(Clone, Copy, Debug)]
pub struct Mark {
    /// Whether the process's environment contains all the variables that the scan looks for.
    pub has_variables: bool,
    /// Whether the command line shows that the process is quorate itself.
    pub is_quorate: bool,
}

/// A function that reads the process with the given id and looks for the given variables. It may
/// block forever.
pub type Reader = fn(i32, &[String]) -> Mark;

/// The result of scanning all processes.
#[derive(Clone, Default, Debug)]
pub struct Marks {
    /// The results of the processes that were read in time, by process id.
    read: BTreeMap<i32, Mark>,
    /// The processes that could not be read in time. It is unknown whether they have the variables.
    pub unread: Vec<Process>,
}

impl Marks {
    /// Returns whether the environment of `pid` contains all the variables that the scan looks for.
    pub fn has_variables(&self, pid: i32) -> bool {
        self.read.get(&pid).is_some_and(|mark| mark.has_variables)
    }

    /// Returns whether the command line of `pid` shows that it is quorate itself, or `None` if the
    /// process was not read.
    pub fn is_quorate(&self, pid: i32) -> Option<bool> {
        self.read.get(&pid).map(|mark| mark.is_quorate)
    }
}

/// Finds the processes that have certain environment variables. Reading a process's environment can
/// hang, so the reads that have not finished are remembered for the next scan.
#[derive(Debug)]
pub struct EnvironmentScan {
    variables: Arc<[String]>,
    reader: Reader,
    /// The processes whose read has timed out, by process id and start time. Each has the channel
    /// on which the result may still arrive.
    hanging: BTreeMap<(i32, u64), Receiver<Mark>>,
}

impl EnvironmentScan {
    /// Creates a scan for processes that have all of `variables`, each in the form `NAME=VALUE`.
    pub fn new(variables: Vec<String>) -> Self {
        Self::by(read, variables)
    }

    /// Like `new`, but uses `reader` to read each process.
    pub fn by(reader: Reader, variables: Vec<String>) -> Self {
        Self { variables: variables.into(), reader, hanging: BTreeMap::default() }
    }

    /// Reads all living processes in `snapshot`.
    pub fn read_all(&mut self, snapshot: &Snapshot) -> Marks {
        let mut marks = Marks::default();

        // Do not read a process again while an earlier read of it still hangs.
        let mut hanging = std::mem::take(&mut self.hanging);
        let mut to_read = Vec::new();
        for process in snapshot.processes.iter().filter(|process| !process.is_dead()) {
            let Some(result) = hanging.remove(&process.id()) else {
                to_read.push(*process);
                continue;
            };
            match result.try_recv() {
                // A read that timed out in an earlier scan has finished since then.
                Ok(mark) => {
                    marks.read.insert(process.pid, mark);
                }
                // The thread has ended without a result, so read the process again.
                Err(TryRecvError::Disconnected) => to_read.push(*process),
                // The earlier read still hangs.
                Err(TryRecvError::Empty) => {
                    marks.unread.push(*process);
                    self.hanging.insert(process.id(), result);
                }
            }
        }

        self.read_with_timeouts(&to_read, &mut marks);
        marks
    }

    /// Reads `processes`, and adds the results to `marks`. Normally one thread reads all of them.
    /// If that thread hangs on one process, a new thread takes over the remaining ones.
    fn read_with_timeouts(&mut self, processes: &[Process], marks: &mut Marks) {
        let mut rest = processes;
        while !rest.is_empty() {
            let Ok(results) = self.spawn_reader(rest) else {
                marks.unread.extend(rest);
                break;
            };

            // The results arrive in the order of the processes.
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
    }

    /// Starts a thread that reads `processes` one after the other.
    fn spawn_reader(&self, processes: &[Process]) -> std::io::Result<Receiver<Mark>> {
        let (sender, receiver) = bounded(RESULTS_WAITING_MAX);
        let pids: Vec<i32> = processes.iter().map(|process| process.pid).collect();
        let variables = Arc::clone(&self.variables);
        let reader = self.reader;

        spawn("environments", move || {
            // Use `all` to stop at the first failed send, which means that the caller has dropped
            // the receiver.
            pids.into_iter().all(|pid| sender.send(reader(pid, &variables)).is_ok())
        })?;
        Ok(receiver)
    }
}

/// Reads the environment and the command line of `pid`. This is the default `Reader`.
fn read(pid: i32, variables: &[String]) -> Mark {
    let has_variables = procfs::environment_of(pid).is_some_and(|environment| {
        variables.iter().all(|wanted| environment.iter().any(|entry| entry == wanted.as_bytes()))
    });
    Mark { has_variables, is_quorate: procfs::is_quorate(pid) }
}

/// Returns the command line of `pid` for use in messages. Falls back to the process name if the
/// command line cannot be read in time.
pub fn command_of(pid: i32) -> String {
    let (sender, receiver) = bounded(1);
    let reader = spawn("command", move || sender.send(procfs::command_of(pid)).ok());
    let command = reader.ok().and_then(|_| receiver.recv_timeout(READ_WITHIN).ok());
    command.filter(|command| !command.is_empty()).unwrap_or_else(|| procfs::name_of(pid))
}
