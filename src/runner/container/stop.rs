//! The `stop` of a step with containers, which makes sure that none runs or can still start.
//!
//! It kills the processes that /proc shows, and asks the engine only if that is not permitted, or
//! proves nothing. The supervisor limits its time.

use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

use quorate_system::pidfd::PidFd;
use quorate_system::thread::spawn;
use quorate_system::{clock, containers};
use quorate_wire::environment;
use rustix::process::Signal;

use super::LEDGERS;
use super::client::Patience;
use super::engine::{Container, Engine, ids_of};
use super::ledger::{Certainty, Ledger, LedgerEntry};

/// The task of the helper.
pub(crate) const NAME: &str = "stop-containers";
/// The pause between two attempts to kill.
const KILL_EVERY: Duration = Duration::from_millis(10);
/// How long killed processes may take to die, before the engine is asked. A paused container does not
/// die under version 1 of control groups.
const DIE_WITHIN: Duration = Duration::from_secs(1);

/// The result of one attempt to kill.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Killed {
    /// There was no process.
    Nothing,
    All,
    /// This process may not kill them, or cannot search for them.
    NotAll,
}

/// Stops the containers of the step `name`, and returns the exit code.
pub(crate) fn run(name: &str) -> u8 {
    let directory = std::env::var_os(LEDGERS).ok_or_else(|| format!("{LEDGERS} is not set"));
    let ledger = directory.and_then(|directory| Ledger::open(Path::new(&directory), name));
    let Err(why) = ledger.and_then(|ledger| stop(&ledger)) else { return 0 };
    // If standard error is closed, the exit code still reports the failure.
    writeln!(io::stderr(), "{why}").ok();
    1
}

/// Stops the containers in `ledger`, and takes its lock.
pub(super) fn stop(ledger: &Ledger) -> Result<(), String> {
    // A proxy that has the lock can still start a container. It exits when its containers have ended.
    while !ledger.try_lock()? {
        if let Some((_, entry)) = ledger.read()?
            && (!entry.is_visible || kill(&entry.ids) == Killed::NotAll)
        {
            let killed = entry.engine.apply(&["kill"], &entry.ids, Patience::usual());
            // This also fails for a container that has ended. The result is verified below.
            killed.ok();
        }
        clock::pause(KILL_EVERY);
    }
    let Some((certainty, entry)) = ledger.read()? else { return Ok(()) };

    let are_dead = certainty == Certainty::SeeProcesses && has_killed_all(&entry.ids);
    if are_dead && entry.engine.is_podman() && is_forced() {
        // The deadline could interrupt Podman, so its cleanup is left to the next start.
        return Ok(());
    }
    if !are_dead || entry.engine.is_podman() {
        stop_through_engine(&entry, certainty)?;
    }
    ledger.mark(Certainty::Stopped)
}

fn is_forced() -> bool {
    std::env::var_os(environment::STOP).is_some_and(|stop| stop == "lost")
}

fn stop_through_engine(entry: &LedgerEntry, certainty: Certainty) -> Result<(), String> {
    let LedgerEntry { engine, ids, is_visible, .. } = entry;

    // An engine that resumes goes on with a start whose client is gone. Until it answers, each process
    // is killed as it appears, usually before it has executed the container's program.
    let (_until_return, returned) = crossbeam_channel::bounded::<()>(0);
    let watched = ids.clone();
    let killer = spawn("killer", move || {
        while kill(&watched) != Killed::NotAll
            && returned.recv_timeout(KILL_EVERY).is_err_and(|it| it.is_timeout())
        {}
    });
    killer.map_err(|error| format!("cannot start a thread: {error}"))?;

    let mut stopped = end_all(engine, ids);
    if stopped.is_err() && engine.is_podman() {
        // Podman fails once if conmon has been killed, and then knows that the container has ended.
        stopped = end_all(engine, ids);
    }

    // A daemon that has exited starts nothing any more.
    let is_evident = *is_visible && engine.has_exited();
    match stopped {
        Err(why) if !is_evident => Err(why),
        _ if (*is_visible || certainty == Certainty::SeeProcesses) && !has_killed_all(ids) => {
            Err("a process of a container is still alive".to_owned())
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Makes `engine` stop those of the containers `ids` that still exist.
fn end_all(engine: &Engine, ids: &[String]) -> Result<(), String> {
    let patience = Patience::usual();
    let filters: Vec<_> = ids.iter().map(|id| format!("id={id}")).collect();
    let found = engine.find(&filters, patience)?;
    engine.end(found.iter(), "0", patience)?;

    if !engine.is_podman() {
        return Ok(());
    }

    // If conmon is dead and a `stop` has been interrupted, Podman 4.3 calls the container "stopping"
    // until it is removed.
    let (stuck, stopped): (Vec<_>, Vec<_>) =
        engine.find(&filters, patience)?.into_iter().partition(Container::is_running);
    engine.apply(&["rm", "--force", "--time=0"], &ids_of(&stuck), patience)?;
    // A conmon that has been killed has not removed the forwarding rules.
    engine.apply(&["container", "cleanup"], &ids_of(&stopped), patience)
}

/// Kills the processes of the containers `ids`, and returns whether they have died.
fn has_killed_all(ids: &[String]) -> bool {
    clock::retry(DIE_WITHIN, KILL_EVERY, || kill(ids), |it| *it == Killed::All) == Killed::Nothing
}

fn kill(ids: &[String]) -> Killed {
    let Ok(processes) = containers::processes_of(ids) else { return Killed::NotAll };
    let mut killed = Killed::Nothing;
    for process in processes {
        // A process that cannot be opened has usually exited. The next attempt shows that.
        match PidFd::of(&process).map(|it| it.signal(Signal::KILL)) {
            Ok(Err(_)) => return Killed::NotAll,
            Ok(Ok(())) | Err(_) => killed = Killed::All,
        }
    }
    killed
}
