//! Signal handling: delivers signals, such as the daemon's TERM, INT, HUP and USR1, as values on a
//! channel.
//!
//! SIGPIPE needs no handler, because the Rust runtime sets it to be ignored before `main`.

use std::ffi::c_int;
use std::io;

use crossbeam_channel::{Receiver, bounded};
use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGWINCH};
use signal_hook::iterator::Signals;

use crate::thread::spawn;

/// The capacity of the channel for signals. Queuing more signals than this would serve no purpose.
const SIGNALS_WAITING_MAX: usize = 16;

/// The action that a signal requests from the daemon.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Signal {
    /// TERM or INT, with the signal number: hand over the master role and exit. A second such
    /// signal makes the daemon exit immediately.
    Leave(i32),
    /// HUP: read node.yaml again.
    Reload,
    /// USR1: log the status.
    Report,
}

/// Installs handlers for the daemon's signals, and returns the channel to which a dedicated thread
/// forwards them.
pub fn catch() -> io::Result<Receiver<Signal>> {
    receive(&[SIGTERM, SIGINT, SIGHUP, SIGUSR1], |number| match number {
        SIGHUP => Signal::Reload,
        SIGUSR1 => Signal::Report,
        number => Signal::Leave(number),
    })
}

/// The action that a signal requests from an interactive terminal program.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TerminalSignal {
    /// HUP, INT, QUIT or TERM: clean up and exit.
    End,
    /// WINCH: the terminal was resized.
    Resized,
}

/// Installs handlers for the signals of an interactive program, so that they arrive on the returned
/// channel instead of terminating the process.
pub fn catch_terminal() -> io::Result<Receiver<TerminalSignal>> {
    receive(&[SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGWINCH], |number| match number {
        SIGWINCH => TerminalSignal::Resized,
        _ => TerminalSignal::End,
    })
}

/// Installs handlers for the signals in `numbers`. A new thread converts each received signal with
/// `convert`, and sends the result to the returned channel.
fn receive<T: Send + 'static>(
    numbers: &[c_int],
    convert: fn(c_int) -> T,
) -> io::Result<Receiver<T>> {
    let mut signals = Signals::new(numbers)?;
    let (sender, receiver) = bounded(SIGNALS_WAITING_MAX);

    spawn("signals", move || {
        for number in signals.forever() {
            if sender.send(convert(number)).is_err() {
                return;
            }
        }
    })?;

    Ok(receiver)
}
