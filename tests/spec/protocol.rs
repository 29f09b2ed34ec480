//! The promises of the protocol, one sentence per test: the part of `spec` that needs no daemon.

#[allow(dead_code, reason = "the judge of real daemons uses the rest")]
pub(crate) mod linear;
pub(crate) mod stage;

mod arithmetic;
mod bearing;
mod causes;
mod data_positions;
mod disks;
mod documents;
mod elections;
mod monitor_rules;
mod failback;
mod failover;
#[path = "hooks/fence_target.rs"]
mod fence_target;
mod founding;
mod handovers;
mod health;
mod hearing;
mod lagging_data;
mod leases;
mod meeting;
mod members;
mod policies;
mod preference;
mod recovery;
mod shapes;
mod sleep;
mod strangers;
mod suspension;
mod caretaker;
pub(crate) mod undoing;
mod transcripts;
mod votes;
