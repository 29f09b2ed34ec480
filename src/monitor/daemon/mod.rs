//! The input and output of monitoring: probes, reports between nodes, commits of the incident
//! record, and messages to contacts. [`quorate_alerting`] makes every decision.
//!
//! Probes, reports and messages share no thread, socket or lock with the election. Without checks
//! and contacts none of these threads exists.

mod extension;
mod service;
mod committed;
mod event_loop;
mod prober;
mod report_links;
pub mod link;
pub mod stored_record;
mod mastership;
mod sending;
mod periodic_sends;
mod self_watch;
mod requests;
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
