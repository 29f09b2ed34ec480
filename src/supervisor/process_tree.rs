//! All descendants of this process: finds, signals and reaps them, even if they forked repeatedly,
//! changed their session or lost their parent. This process is a subreaper, so orphans of the tree
//! become its children, and the tree is empty when the kernel reports that there is no child.
//!
//! /proc only serves to find processes to signal, never as proof that none is left. Nothing here
//! forks.

use std::io;

use quorate_system::kill::{self, Killable};
use quorate_system::procfs::{self, Process, Snapshot};
use rustix::io::Errno;
use rustix::process::{
    Pid, Signal, WaitOptions, WaitStatus, getpid, kill_process, kill_process_group,
    set_child_subreaper, wait, waitpid,
};

/// Whether anything is left.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Left {
    /// The kernel reports no child, hence there is no descendant.
    Nothing,
    /// Something is alive, or cannot die yet.
    Something,
}

/// All descendants of this process.
#[derive(Debug)]
pub struct ProcessTree {
    root: i32,
    /// Earlier children, which do not belong to the tree: with `exec quorate run` in a script,
    /// there are some.
    spared: Vec<i32>,
    /// Processes in this session belong to us and not to the tree: a daemon has children of its
    /// own.
    session: Option<i32>,
}

impl ProcessTree {
    /// Makes this process a subreaper. Existing children do not belong to the tree.
    pub fn take() -> io::Result<Self> {
        set_child_subreaper(Some(getpid()))?;
        let root = Process::own()?.pid;
        Ok(Self { root, spared: procfs::children_of(root)?, session: None })
    }

    /// Makes this process a subreaper. The tree consists of orphans outside our session, to which a
    /// process that left it cannot return.
    pub fn of_strangers() -> io::Result<Self> {
        set_child_subreaper(Some(getpid()))?;
        let own = Process::own()?;
        Ok(Self { root: own.pid, spared: Vec::new(), session: Some(own.session) })
    }

    /// One round of killing everything, for a tree from `of_strangers`.
    pub fn clear(&self) -> Left {
        if self.reap_orphans() == Left::Something {
            self.kill();
        }
        self.reap_orphans()
    }

    /// Reaps dead orphans, and returns whether others are left.
    fn reap_orphans(&self) -> Left {
        let Ok(children) = procfs::children_of(self.root) else { return Left::Something };
        let mut left = Left::Nothing;
        let is_orphan = |child: &i32| procfs::session_of(*child) != self.session;
        for child in children.into_iter().filter(is_orphan) {
            let reaped = waitpid(Pid::from_raw(child), WaitOptions::NOHANG);
            if matches!(reaped, Ok(None)) {
                left = Left::Something;
            }
        }
        left
    }

    /// The living processes, for people.
    pub fn names(&self) -> String {
        describe(&self.find())
    }

    fn spares(&self, entry: &Process) -> bool {
        self.spared.contains(&entry.pid)
            || entry.parent == self.root && self.session == Some(entry.session)
    }

    /// Kills all descendants of other processes, which are stopped meanwhile.
    pub(crate) fn kill_below(roots: &[i32]) {
        kill_all(|| living_below(roots, |_| false));
    }

    /// Sends `signals` to all processes, one after the other, according to one reading of /proc.
    pub fn signal(&self, signals: &[Signal]) {
        let found = self.find();
        for signal in signals {
            // A process that has ended or may not be signalled shows in `reap`.
            found.iter().for_each(|one| send(one.pid, *signal).unwrap_or(()));
        }
    }

    /// One round of killing everything. Repeated until `reap` finds nothing left.
    pub fn kill(&self) {
        kill_all(|| self.find());
    }

    /// Reaps dead processes, reports each change, and returns whether anything is left.
    pub fn reap(&self, mut report: impl FnMut(Pid, WaitStatus)) -> Left {
        loop {
            match wait(WaitOptions::NOHANG | WaitOptions::UNTRACED) {
                Ok(Some((pid, status))) => report(pid, status),
                Ok(None) if self.spared.is_empty() => return Left::Something,
                Ok(None) => return self.others(),
                Err(Errno::INTR) => {}
                Err(_) => return Left::Nothing,
            }
        }
    }

    /// Whether there are children other than the earlier ones.
    fn others(&self) -> Left {
        let are_spared = procfs::children_of(self.root)
            .is_ok_and(|children| children.iter().all(|child| self.spared.contains(child)));
        if are_spared { Left::Nothing } else { Left::Something }
    }

    fn find(&self) -> Vec<Process> {
        living_below(&[self.root], |one| self.spares(one))
    }
}

/// All living descendants of `roots`, according to one reading of /proc. Of those that /proc hides,
/// only the children are found; when they are dead, theirs take their place.
fn living_below(roots: &[i32], is_spared: impl Fn(&Process) -> bool) -> Vec<Process> {
    let Ok(mut seen) = Snapshot::take() else { return Vec::new() };
    for root in roots {
        seen.add_hidden_children(*root);
    }
    let mut found = seen.below(roots, is_spared);
    found.retain(|process| !process.is_dead());
    found
}

fn kill_all(find: impl Fn() -> Vec<Process>) {
    // A process that may not be killed shows in `reap`, and is reported then.
    kill::stop_then_kill(|| find().into_iter().map(Descendant).collect()).ok();
}

/// The first few of `processes`, for a message. Starts no thread.
pub(super) fn describe(processes: &[Process]) -> String {
    kill::names(processes.iter().map(|one| kill::name(one.pid, &procfs::command_of(one.pid))))
}

/// Signalled by process id, since no descriptor may be left at the deadline (F61).
struct Descendant(Process);

impl Killable for Descendant {
    fn id(&self) -> (i32, u64) {
        self.0.id()
    }

    fn signal(&self, signal: Signal) -> io::Result<()> {
        let outcome = send(self.0.pid, signal);
        let leads_group = self.0.pid == self.0.group;
        if signal == Signal::KILL
            && leads_group
            && let Some(group) = Pid::from_raw(self.0.pid)
        {
            // The kernel kills a process group in one step, new processes included. It may be
            // empty by now.
            kill_process_group(group, signal).ok();
        }
        outcome
    }
}

fn send(pid: i32, signal: Signal) -> io::Result<()> {
    match Pid::from_raw(pid).map(|pid| kill_process(pid, signal)) {
        None | Some(Ok(()) | Err(Errno::SRCH)) => Ok(()),
        Some(Err(error)) => Err(error.into()),
    }
}
