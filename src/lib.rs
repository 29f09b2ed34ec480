//! quorate: exactly one master among a handful of machines, and never two.
//!
//! # Overview
//!
//! ```text
//!           cli ── asks ──► unix socket ──┐
//!                                         ▼
//!   peers ◄── TLS ──► daemon ── Input ──► protocol ── Effects ──► daemon ──► disk, peers, log
//!                       ▲                                │
//!                    settings: node.yaml, cluster.yaml   └─ pure: same input, same effects
//! ```
//!
//! A node is a state machine: [`protocol::node::Node::step`] takes an event and the time, and
//! returns what has to be done. The daemon does it. So does the simulator in `tests/sim`, which
//! injects faults, and checks the promises after every event.
//!
//! # Modules
//!
//! | module | what it does | may use |
//! |---|---|---|
//! | [`protocol`] | **decides** who is master: no clock, disk, socket, thread or random source | nothing |
//! | [`monitor`] | **judges** monitored targets, and decides which alerts are due; as pure as `protocol` | `protocol` |
//! | [`runner`] | **decides** which steps of services start and stop; as pure as `protocol` | `protocol` |
//! | [`system`] | **wraps** the operating system, one file for each interface of the kernel | `protocol` |
//! | [`wire`] | **encodes** messages, the state file, control requests and reports | `protocol`, `monitor`, `runner` |
//! | [`settings`] | **parses** node.yaml and cluster.yaml | `protocol`, `monitor`, `runner`, `system::installation`, `system::interfaces::is_link_local`, `system::routes::RT_TABLE_MAIN` |
//! | [`assessment`] | **finds** what keeps a cluster from being well, and why; as pure as `protocol` | `wire`, `settings::names`, `system::installation` |
//! | [`supervisor`] | **runs** programs that need mastership, and kills them in time | `protocol::types`, `system`, `wire` |
//! | [`daemon`] | **does** what the protocol decides: network, disk, programs, HTTP | `protocol`, `monitor`, `runner`, `system`, `wire`, `settings`, `assessment`, `supervisor` |
//! | [`cli`] | **asks** a daemon and prints its answer | `protocol`, `monitor`, `runner`, `system`, `wire`, `settings`, `assessment`, `supervisor`, `daemon::serve`, `daemon::setup`, `daemon::storage::state_file::last_write`, `daemon::hooks::context`, `daemon::network::operator_client`, `daemon::runner` |
//!
//! `tests/tidy/imports.rs` reads this table and checks every import against it. It also checks
//! that no folders import each other in a cycle.
//!
//! # Folders of the daemon
//!
//! | folder | subject |
//! |---|---|
//! | `core` | the node's state behind the one lock, its clock, and who acts under its lease |
//! | `network` | connections between nodes: sends heartbeats and all other messages |
//! | `storage` | the state file, and disks that fail or are full |
//! | `documents` | cluster.yaml as a file, its archive, and edits by hand |
//! | `membership` | edits that the daemon makes itself: joins, promotions, new addresses |
//! | `workload` | `quorate run`: the lease of each run, and killing what remains of it |
//! | `runner` | the service runner, a process of its own: executes what [`runner`] decides |
//! | `services` | the daemon's side of that runner, and the comparison of services between nodes |
//! | `hooks` | programs that run when the role changes |
//! | `health` | programs that say whether this node is fit to lead |
//! | `monitor` | probes of monitored targets, messages to contacts, uptime history |
//! | `control` | the unix socket, remote operators, the status, and the findings of this node |
//! | `http` | `/master` for load balancers, `/metrics`, the status page |
//! | `events` | log, history and followers |
//! | `setup` | what happens while no daemon runs: `init`, `join`, `recover` |
//!
//! # What is not here
//!
//! No async runtime, no external store, no multicast, no global state, no wall clock in any
//! decision about mastership, no second lock around the protocol, no `unsafe`.

/// Adds the capabilities of the full build to this process. The small build has none.
pub fn assemble() {
    #[cfg(feature = "full")]
    {
        use quorate_cli::commands::{self, Capability};

        static CAPABILITIES: [Capability; 4] = [
            quorate_monitor::commands::CAPABILITY,
            quorate_web::commands::CAPABILITY,
            quorate_import::CAPABILITY,
            quorate_demo::CAPABILITY,
        ];
        quorate_config::settings::extension::install(&quorate_monitor::settings::EXTENSION);
        commands::install(&CAPABILITIES);
    }
}
