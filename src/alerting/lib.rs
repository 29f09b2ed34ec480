//! Monitoring: decides which targets are down and which messages are due, as pure functions of
//! observations, time and configuration. It uses only `protocol`, and no clock, disk, socket or
//! thread. Begin reading at [`coordinator`].
//!
//! ```text
//!  every node                     the master
//!  schedule ─► probe ─► reports ─► verdict ─► incidents ─► notify ─► record ─► commit ─► send
//!                                                            ▲                            │
//!                                                            └───────── delivery ◄────────┘
//! ```
//!
//! The [`record::Record`] is all that a master has to know of its predecessors. A majority commits
//! it before any message is sent. `contrib/doc/internals/rules.md` explains the rules that comments cite,
//! such as M1 and N1.
//!
//! | word | meaning |
//! |---|---|
//! | check | an entry of `checks` in cluster.yaml |
//! | probe | one attempt of one node to reach the target of a check |
//! | observation | what a node reports about a check, once it has confirmed it |
//! | subject | what can be down: a check, a contact, a voter, a job, the quorum, monitoring |
//! | incident | one outage or one warning of one subject |
//! | contact | a recipient of messages |
//! | notice | what a contact is told about one incident: down, still down, or up |
//! | message | the notices that go to one contact in one attempt |
//! | attempt | one voter's try to send one message |

// data
pub mod time;
pub mod config;
pub mod observation;
pub mod record;
mod finding_id;
mod hash;
pub mod watch;
mod causes;
mod silences;
pub mod identity;
pub mod retention;
pub mod message;
pub mod mutant;
// on every node
pub mod schedule;
pub mod common_cause;
pub mod reports;
pub mod clock;
pub mod currency;
pub mod roster;
pub mod services;
pub mod quorum;
// on the master
pub mod verdict;
pub mod reach;
mod dependencies;
pub mod uplink;
pub mod findings;
mod incidents;
mod flapping;
mod warnings;
mod spreading;
mod unwatched;
pub mod voters;
pub mod blackout;
pub mod beats;
mod job_incidents;
mod notify;
pub mod noise;
pub mod delivery;
mod outcome;
pub mod dispatch;
pub mod command;
pub mod coordinator;

#[cfg(test)]
mod tests;
