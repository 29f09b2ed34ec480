//! The election loop: the thread that drives the timeouts of the election.
//!
//! The election is the state machine [`quorate_protocol::node::Node`]. The driver keeps it behind
//! one mutex, `Driver::core`, which three kinds of threads share:
//!
//! | thread | file | what it does with the election |
//! |---|---|---|
//! | the election loop | this one | delivers a tick whenever a heartbeat, an election or the end of a lease is due |
//! | the listener, and a reader for each peer | `network/listener.rs` | delivers the messages that arrive |
//! | a heartbeat sender for each peer | `network/outbound.rs` | sends the messages that a step has produced |
//!
//! Each delivery locks the mutex, runs one step of the state machine, and carries out its effects.

use std::io;

use quorate_protocol::effects::Input;
use quorate_storage::input_sink::InputSink;

use super::Driver;

impl Driver {
    /// Delivers a tick at each deadline of the state machine. Returns only if the timer fails.
    pub(crate) fn run_election_loop(&self) -> io::Result<()> {
        loop {
            self.deliver(Input::Tick);

            // Wait for the next deadline. Every step of the state machine sets this timer again,
            // even if the step runs on another thread.
            self.election_timer.wait()?;
        }
    }
}
