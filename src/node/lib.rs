//! The daemon, `quorate serve`.
//!
//! This crate connects the election protocol to the network, the disk, programs, HTTP and the
//! control socket. It carries out the decisions of `quorate_protocol`; no module here decides which
//! node is master.
//!
//! The crate calls monitoring and the web interface only through [`extension`].
//!
//! Begin reading at [`serve`], which starts and stops everything. The election runs in
//! the listener and the heartbeat senders of [`quorate_network`], and in the election loop of
//! [`core::driver`]. The driver holds the only mutex around the protocol's state.
//!
//! | folder | subject |
//! |---|---|
//! | `core` | the node's state behind the driver's lock, its clock checks, and the programs that run under its lease |
//! | `documents` | cluster.yaml as a file, its archive, and manual edits |
//! | `membership` | edits that the daemon makes itself: joins, promotions, new addresses |
//! | `workload` | `quorate run`: the lease of each program, and killing its remaining processes |
//! | `services` | the daemon's side of the service runner, and the comparison of services between nodes |
//! | `hooks` | programs that run when the role changes |
//! | `health` | the `health` and `position` commands of node.yaml, which decide whether this node is fit to be master |
//! | `control` | the unix socket, remote operators, the status, and the findings of this node |
//! | `http` | `/master` for load balancers, `/metrics`, and the reports in JSON |
//! | `events` | events: their lines in the log, their history, and subscriptions |

pub mod control;
pub mod core;
pub mod documents;
pub mod events;
pub mod extension;
pub mod health;
pub mod hooks;
pub mod http;
pub mod membership;
pub mod peer_requests;
mod reload;
pub mod sd_notify;
pub mod serve;
pub mod services;
pub mod workload;

#[cfg(test)]
extern crate self as quorate_node;
#[cfg(test)]
mod tests;
