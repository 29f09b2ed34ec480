//! Signals of the daemon: delivers TERM, INT, HUP and USR1 as values on a channel. The Rust runtime
//! ignores SIGPIPE before `main`.

use std::ffi::c_int;
use std::io;

use crossbeam_channel::{Receiver, bounded};
use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGWINCH};
use signal_hook::iterator::Signals;

use crate::thread::spawn;

/// How many signals may wait; more of them would add nothing.
const SIGNALS_WAITING_MAX: usize = 16;

/// A request through a signal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Signal {
    /// TERM or INT, by its number: hand over and exit; the second time, exit at once.
    Leave(i32),
    /// HUP: read node.yaml again.
    Reload,
    /// USR1: log the status.
    Report,
}

/// Handles the daemon's signals from now on, on a thread of its own.
pub fn catch() -> io::Result<Receiver<Signal>> {
    receive(&[SIGTERM, SIGINT, SIGHUP, SIGUSR1], |number| match number {
        SIGHUP => Signal::Reload,
        SIGUSR1 => Signal::Report,
        number => Signal::Leave(number),
    })
}

/// What a signal asks a program with a terminal to do.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TerminalSignal {
    /// HUP, INT, QUIT or TERM: clean up and exit.
    End,
    /// WINCH: the terminal has another size.
    Resized,
}

/// Handles the signals of a terminal from now on, instead of ending the process.
pub fn catch_terminal() -> io::Result<Receiver<TerminalSignal>> {
    receive(&[SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGWINCH], |number| match number {
        SIGWINCH => TerminalSignal::Resized,
        _ => TerminalSignal::End,
    })
}

fn receive<T: Send + 'static>(
    numbers: &[c_int],
    meaning: fn(c_int) -> T,
) -> io::Result<Receiver<T>> {
    let mut signals = Signals::new(numbers)?;
    let (sender, receiver) = bounded(SIGNALS_WAITING_MAX);
    spawn("signals", move || {
        for number in signals.forever() {
            if sender.send(meaning(number)).is_err() {
                return;
            }
        }
    })?;
    Ok(receiver)
}
