//! The election loop: the thread that makes time pass for the election.
//!
//! The election is the state machine [`quorate_protocol::node::Node`], and the driver keeps it behind
//! one mutex, `Driver::core`. Three kinds of threads share that state:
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

use super::Driver;
use crate::input_sink::InputSink;

impl Driver {
    /// Delivers a tick at each deadline of the state machine. Returns only if the timer fails.
    pub(crate) fn run_election_loop(&self) -> io::Result<()> {
        loop {
            self.deliver(Input::Tick);

            // Every step sets the timer to the next deadline, also a step on another thread.
            self.election_timer.wait()?;
        }
    }
}
