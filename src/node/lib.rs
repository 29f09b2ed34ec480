//! The daemon, `quorate serve`.
//!
//! This crate connects the election protocol to the network, the disk, programs, HTTP and the
//! control socket. It carries out the decisions of `quorate_protocol`; no module here decides which
//! node is master.
//!
//! The crate depends on `protocol`, `system`, `config` and `supervisor`. It calls monitoring and
//! the web interface only through [`extension`].
//!
//! Begin reading at [`serve`], which starts and stops everything. The election runs in
//! [`network::listener`], in the heartbeat senders of [`network::outbound`], and in the election
//! loop of [`core::driver`]. The driver holds the only mutex around the protocol's state.
//!
//! | folder | subject |
//! |---|---|
//! | `core` | the node's state behind the driver's lock, its clock checks, and the programs that run under its lease |
//! | `network` | connections between nodes: heartbeats and all other messages |
//! | `storage` | the state file, and the handling of failed or full disks |
//! | `documents` | cluster.yaml as a file, its archive, and manual edits |
//! | `membership` | edits that the daemon makes itself: joins, promotions, new addresses |
//! | `workload` | `quorate run`: the lease of each program, and killing its remaining processes |
//! | `runner` | the service runner, a separate process that starts and stops the steps of services |
//! | `services` | the daemon's side of the service runner, and the comparison of services between nodes |
//! | `hooks` | programs that run when the role changes |
//! | `health` | programs that check whether this node is fit to be master |
//! | `probes` | the probes that every build has: `command`, `tcp`, `process` and `unit` |
//! | `control` | the unix socket, remote operators, the status, and the findings of this node |
//! | `http` | `/master` for load balancers, `/metrics`, and the reports in JSON |
//! | `events` | the log, the event history, and event subscriptions |
//! | `setup` | commands that run without a daemon: `init`, `join`, `recover` |

pub mod control;
pub mod core;
pub mod documents;
pub mod events;
pub mod extension;
pub mod health;
pub mod hooks;
pub mod http;
pub(crate) mod input_sink;
pub mod membership;
pub mod network;
pub mod probes;
pub mod peer_requests;
pub(crate) mod rate_limit;
mod reload;
pub mod runner;
pub mod sd_notify;
pub mod serve;
pub mod services;
pub mod setup;
pub mod storage;
pub mod workload;

#[cfg(test)]
extern crate self as quorate_node;
#[cfg(test)]
mod tests;
