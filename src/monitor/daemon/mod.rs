//! The I/O side of monitoring: it runs probes, exchanges results between nodes, commits the
//! incident record, and sends messages to contacts. All decisions are made in [`quorate_alerting`].
//!
//! Start reading at `service`, which has the shared state, and `event_loop`, which has the main
//! thread.
//!
//! Probes, reports and messages share no thread, socket or lock with the election. In a cluster
//! without checks and contacts, none of these threads is started.

mod extension;
mod service;
mod committed;
mod event_loop;
mod prober;
mod report_links;
pub(crate) mod recent_probes;
mod received_beats;
pub mod link;
pub mod stored_record;
mod mastership;
mod sending;
mod permit;
mod periodic_sends;
mod self_watch;
mod requests;
mod answers;
pub mod control;
pub mod http;
pub mod samples;
mod events;
mod recorder;
mod relay;
pub mod windows;
pub mod check;
pub mod report;
pub(crate) mod obstacles;
mod contact_watch;
mod preparation;
mod delivery_risks;
pub mod missing_needs;
mod test_messages;

pub use extension::EXTENSION;
pub(crate) use requests::CommandError;
pub use service::{Monitor, MonitorView};
