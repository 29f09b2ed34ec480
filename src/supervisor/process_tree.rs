//! Finds, signals and reaps all descendants of this process, even if they have forked repeatedly,
//! changed their session or lost their parent.
//!
//! This process is a subreaper, so orphaned descendants become its children. The tree is therefore
//! empty exactly when the kernel reports that this process has no child.
//!
//! /proc is used to find the processes to signal, but a scan of it is never taken as proof that
//! none is left. Nothing in this module forks.

use std::io;

use quorate_system::kill::{self, Killable};
use quorate_system::procfs::{self, Process, Snapshot};
use rustix::io::Errno;
use rustix::process::{
    Pid, Signal, WaitOptions, WaitStatus, getpgid, getpid, kill_process, kill_process_group,
    set_child_subreaper, wait, waitpid,
};

/// Whether any process of the tree is left.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Left {
    /// No process is left. The kernel reports that this process has no children, so it has no other
    /// descendants either.
    Nothing,
    /// At least one process is still running, or has been killed but has not died yet.
    Something,
}

/// All descendants of this process.
#[derive(Debug)]
pub struct ProcessTree {
    /// The id of this process.
    root: i32,
    /// The children that existed before the tree was created, and do not belong to it. Such
    /// children exist if, for example, a script starts background jobs and then calls `exec quorate
    /// run`.
    spared: Vec<i32>,
    /// If set, children with this session id (see setsid(2)) do not belong to the tree. The daemon
    /// passes its own session id, because the children that it starts itself stay in that session
    /// and must be excluded.
    session: Option<i32>,
}

impl ProcessTree {
    /// Makes this process a subreaper, and returns the tree of its descendants. Children that
    /// already exist at this point do not belong to the tree.
    pub fn take() -> io::Result<Self> {
        set_child_subreaper(Some(getpid()))?;
        let root = Process::own()?.pid;
        Ok(Self { root, spared: procfs::children_of(root)?, session: None })
    }

    /// Makes this process a subreaper, and returns a tree that contains only the orphans that it
    /// adopts, and their descendants.
    ///
    /// Orphans are recognized by their session id (see setsid(2)): a child in this process's own
    /// session is assumed to have been started by this process. An orphan from another session
    /// cannot disguise itself, because no process can join an existing session.
    pub fn of_strangers() -> io::Result<Self> {
        set_child_subreaper(Some(getpid()))?;
        let own = Process::own()?;
        Ok(Self { root: own.pid, spared: Vec::new(), session: Some(own.session) })
    }

    /// Makes one attempt to kill and reap all orphans, and returns whether any are left. Use this
    /// only with a tree from `of_strangers`, which contains nothing but orphans and their
    /// descendants.
    pub fn clear(&self) -> Left {
        if self.reap_orphans() == Left::Something {
            self.kill();
        }
        self.reap_orphans()
    }

    /// Reaps dead orphans, and returns whether any living orphan is left.
    fn reap_orphans(&self) -> Left {
        // If the children cannot be listed, assume that some are left.
        let Ok(children) = procfs::children_of(self.root) else { return Left::Something };

        let mut left = Left::Nothing;
        let is_orphan = |child: &i32| procfs::session_of(*child) != self.session;
        for child in children.into_iter().filter(is_orphan) {
            let outcome = waitpid(Pid::from_raw(child), WaitOptions::NOHANG);
            let is_alive = matches!(outcome, Ok(None));
            if is_alive {
                left = Left::Something;
            }
        }

        left
    }

    /// Returns the names of the first few living processes, for a message.
    pub fn names(&self) -> String {
        match Snapshot::take() {
            Ok(snapshot) => describe(&self.find(Ok(snapshot))),
            Err(error) => format!("unknown processes (cannot read /proc: {error})"),
        }
    }

    /// Returns whether the process `pid` is excluded from the tree. `session` is `None` if the
    /// session of that process is unknown.
    fn spares(&self, pid: i32, parent: i32, session: Option<i32>) -> bool {
        let is_child_in_our_session =
            parent == self.root && session.is_some() && session == self.session;
        self.spared.contains(&pid) || is_child_in_our_session
    }

    /// Kills all descendants of the processes `roots`. The caller must have stopped the roots, so
    /// that they cannot fork meanwhile.
    pub(crate) fn kill_below(roots: &[i32]) {
        kill_all(|| living_below(Snapshot::take(), roots, |_| false));
    }

    /// Sends each of `signals` in turn to all processes of the tree that `scan` has found, and
    /// returns those processes.
    pub fn signal(&self, scan: io::Result<Snapshot>, signals: &[Signal]) -> Vec<Process> {
        let found = self.find(scan);
        for signal in signals {
            for process in &found {
                // Errors are ignored, because `reap` shows later whether a process is still alive.
                let _ = send(process.pid, *signal);
            }
        }
        found
    }

    /// Makes one attempt to kill all processes. The caller repeats this until `reap` finds none
    /// left.
    pub fn kill(&self) {
        let mut has_found_any = false;
        kill_all(|| {
            let found = self.find(Snapshot::take());
            has_found_any |= !found.is_empty();
            found
        });

        // The scan finds nothing if memory is exhausted, because listing a directory needs a buffer.
        if !has_found_any {
            self.kill_children();
        }
    }

    /// Kills the process groups of the first direct children that are in another session, such as
    /// what a hook has left behind. This takes no scan of /proc, which is slow on a busy machine and
    /// can miss a process that keeps forking and exiting.
    ///
    /// No process can join an existing session (setsid(2)), so such a group has only descendants,
    /// provided that this process has started the whole tree itself, as a supervisor has.
    pub(crate) fn kill_detached_groups(&self) {
        let mut buffer = [0; 512];
        // Errors are ignored, because `reap` shows later whether a process is still alive.
        let Ok(children) = procfs::first_children_of(self.root, &mut buffer) else { return };
        let own_session = procfs::session_of(self.root);
        for child in children {
            // The session is read first, because the child may be about to leave ours.
            if procfs::session_of(child).is_some_and(|session| Some(session) != own_session)
                && let Ok(group) = getpgid(Pid::from_raw(child))
            {
                kill_process_group(group, Signal::KILL).ok();
            }
        }
    }

    /// Kills some of the direct children, without allocating memory. Their children are then
    /// reparented to this process, so repeated calls kill the whole tree.
    fn kill_children(&self) {
        let mut buffer = [0; 512];
        // Errors are ignored, because `reap` shows later whether a process is still alive.
        let Ok(children) = procfs::first_children_of(self.root, &mut buffer) else { return };
        for child in children {
            if !self.spares(child, self.root, procfs::session_of(child)) {
                send(child, Signal::KILL).ok();
            }
        }
    }

    /// Reaps dead children, and returns whether any process is left. Calls `report` for each child
    /// that has exited or been stopped.
    pub fn reap(&self, mut report: impl FnMut(Pid, WaitStatus)) -> Left {
        loop {
            match wait(WaitOptions::NOHANG | WaitOptions::UNTRACED) {
                Ok(Some((pid, status))) => report(pid, status),
                // There are still children, and none of them has exited. They count as left over,
                // except for those in `spared`, which do not belong to the tree.
                Ok(None) if self.spared.is_empty() => return Left::Something,
                Ok(None) => return self.unspared_children(),
                Err(Errno::INTR) => {}
                // ECHILD: this process has no child at all.
                Err(_) => return Left::Nothing,
            }
        }
    }

    /// Returns `Something` if this process has a child that is not in `spared`, or if its children
    /// cannot be listed. Returns `Nothing` otherwise.
    fn unspared_children(&self) -> Left {
        let are_spared = procfs::children_of(self.root)
            .is_ok_and(|children| children.iter().all(|child| self.spared.contains(child)));
        if are_spared { Left::Nothing } else { Left::Something }
    }

    /// Returns the living processes of the tree that `scan` has found.
    fn find(&self, scan: io::Result<Snapshot>) -> Vec<Process> {
        living_below(scan, &[self.root], |it| self.spares(it.pid, it.parent, Some(it.session)))
    }
}

/// Returns all living descendants of `roots` that `scan` has found. An empty result proves nothing,
/// because the scan may have failed.
///
/// If /proc hides processes, only the direct children of a root are found. That is enough for
/// killing them all: when the children die, the grandchildren are reparented to the root, and the
/// next call finds them.
fn living_below(
    scan: io::Result<Snapshot>,
    roots: &[i32],
    is_spared: impl Fn(&Process) -> bool,
) -> Vec<Process> {
    let Ok(mut snapshot) = scan else { return Vec::new() };
    for root in roots {
        snapshot.add_hidden_children(*root);
    }

    let mut found = snapshot.below(roots, is_spared);
    found.retain(|process| !process.is_dead());
    found
}

/// Freezes the processes that `find` returns with `SIGSTOP`, and then kills them. `find` is called
/// repeatedly, to catch newly forked processes.
fn kill_all(mut find: impl FnMut() -> Vec<Process>) {
    // Errors are ignored here. If a process survives, the caller finds it in its next `reap`, and
    // reports it then.
    kill::stop_then_kill(|| find().into_iter().map(Descendant).collect()).ok();
}

/// Returns the names of the first few `processes`, for use in a message. The names are read from
/// /proc in the calling thread; no helper thread is started.
fn describe(processes: &[Process]) -> String {
    kill::names(
        processes.iter().map(|process| kill::name(process.pid, &procfs::command_of(process.pid))),
    )
}

/// A process to kill. It is signalled by its process id rather than through a pidfd, because there
/// may be no free file descriptor at the kill deadline (F61).
struct Descendant(Process);

impl Killable for Descendant {
    fn id(&self) -> (i32, u64) {
        self.0.id()
    }

    fn signal(&self, signal: Signal) -> io::Result<()> {
        let Self(process) = self;
        let outcome = send(process.pid, signal);

        let leads_group = process.pid == process.group;
        if signal == Signal::KILL
            && leads_group
            && let Some(group) = Pid::from_raw(process.pid)
        {
            // The kernel kills a process group atomically, including newly forked members. An error
            // is ignored, because the group may already be empty.
            kill_process_group(group, signal).ok();
        }

        outcome
    }
}

/// Sends `signal` to `pid`. It is not an error if the process has already exited.
fn send(pid: i32, signal: Signal) -> io::Result<()> {
    // Zero is not the id of any process, so there is nothing to signal.
    let Some(pid) = Pid::from_raw(pid) else { return Ok(()) };

    match kill_process(pid, signal) {
        Ok(()) | Err(Errno::SRCH) => Ok(()),
        Err(error) => Err(error.into()),
    }
}
