//! Evaluates the results of probes, beats and jobs, and opens and ends incidents accordingly. Begin
//! reading at [`incidents`].

pub mod verdict;
pub mod uncounted;
pub mod reach;
pub mod beats;
pub(crate) mod incidents;
mod dependencies;
pub mod uplink;
pub(crate) mod inferred_uplink;
mod flapping;
pub mod warnings;
mod spreading;
mod unwatched;
pub(crate) mod job_incidents;
pub(crate) mod public;
