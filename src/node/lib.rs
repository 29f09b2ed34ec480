//! The daemon, `quorate serve`: network, disk, programs, HTTP and the control socket around the
//! protocol. It carries out what `quorate_protocol` decides; no module here decides who is master.
//!
//! It uses `protocol`, `system`, `config` and `supervisor`. It reaches monitoring and the web
//! interface only through [`extension`].
//!
//! Begin reading at [`serve`], which starts and stops everything. The election runs in
//! [`network::listener`], in the heartbeat senders of [`network::outbound`], and in the election
//! loop of [`core::driver`], which has the only mutex around the protocol.
//!
//! | folder | subject |
//! |---|---|
//! | `core` | the node's state behind the one lock, its clock, and who acts under its lease |
//! | `network` | connections between nodes: heartbeats and all other messages |
//! | `storage` | the state file, and disks that fail or are full |
//! | `documents` | cluster.yaml as a file, its archive, and edits by hand |
//! | `membership` | edits that the daemon makes itself: joins, promotions, new addresses |
//! | `workload` | `quorate run`: the lease of each run, and killing what remains of it |
//! | `runner` | the service runner, a process of its own, which starts and stops the steps |
//! | `services` | the daemon's side of that runner, and the comparison of services between nodes |
//! | `hooks` | programs that run when the role changes |
//! | `health` | programs that say whether this node is fit to lead |
//! | `probes` | the probes that every build has: `command`, `tcp`, `process` and `unit` |
//! | `control` | the unix socket, remote operators, the status, and the findings of this node |
//! | `http` | `/master` for load balancers, `/metrics`, and the reports in JSON |
//! | `events` | log, history and followers |
//! | `setup` | what happens while no daemon runs: `init`, `join`, `recover` |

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
