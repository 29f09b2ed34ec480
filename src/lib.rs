//! quorate: leader election for a handful of machines. It keeps exactly one master, and never two.
//!
//! ```text
//!           cli ── asks ──► unix socket ──┐
//!                                         ▼
//!   peers ◄── TLS ──► node ── Input ──► protocol ── Effects ──► node ──► disk, peers, log
//!                      ▲                                │
//!                 settings: node.yaml, cluster.yaml     └─ pure: same input, same effects
//! ```
//!
//! The election is a state machine. It takes an event and the current time, and returns a list of
//! effects, which the daemon carries out. The simulator in `src/protocol/tests/sim` drives the same
//! state machine, injects faults, and checks the invariants after every event.
//!
//! The daemon runs the election on plain threads, which share its state behind one mutex:
//!
//! | part | file |
//! |---|---|
//! | the TCP listener, which receives the messages of peers | `src/network/listener.rs` |
//! | the heartbeat sender, one thread for each peer | `src/network/outbound.rs` |
//! | the election loop, which acts when a deadline is due | `src/node/core/driver/election_loop.rs` |
//! | the mutex, and the state machine behind it | `src/node/core/driver.rs`, `src/protocol/node/mod.rs` |
//!
//! While a peer's sender is idle, the election loop writes the heartbeat to the socket itself, without
//! blocking (`src/network/sending.rs`). The sender does all that may block.
//!
//! Each folder below `src` is a crate, whose `lib.rs` explains where to begin reading. A crate may
//! use the crates in its "may use" column, and everything that those may use. The small build
//! consists of these crates:
//!
//! | crate | what it does | may use |
//! |---|---|---|
//! | `protocol` | decides who is master, which jobs run, and which steps of services start and stop | nothing |
//! | `system` | wraps the interfaces of the kernel, and writes the log | `protocol` |
//! | `settings` | reads, checks and edits node.yaml, cluster.yaml and the service files | `system` |
//! | `wire` | defines and encodes messages, the state file, control requests and reports; lists the codes of events | `settings` |
//! | `assessment` | derives the findings of `status` and `doctor` from the reports of the nodes | `wire` |
//! | `disk` | locks a state directory, and writes files that survive a crash and a full disk | `settings` |
//! | `supervisor` | runs programs that need mastership, as for `quorate run`, and kills them in time | `wire` |
//! | `health` | runs the probes that every build has: `command`, `tcp`, `process` and `unit` | `supervisor` |
//! | `runner` | is the service runner, the process with root's rights: sets addresses, starts steps and units | `health`, `disk` |
//! | `redis` | promotes, demotes and probes a Redis server, as the steps of its service | `health` |
//! | `storage` | reads and writes the state file, and monitors its disk | `wire`, `disk` |
//! | `network` | connects the nodes over TLS, and carries their messages | `storage` |
//! | `setup` | creates, joins and recovers a node while its daemon is not running | `network` |
//! | `node` | is the daemon, and does what the protocol decides: leases, hooks, services, HTTP | `setup`, `runner`, `assessment` |
//! | `client` | sends requests to the local daemon or to a remote node | `network` |
//! | `run` | is the lease client, `quorate run` | `client`, `runner` |
//! | `cli` | parses the command line, asks a daemon, and prints its answer | `node`, `run`, `redis` |
//!
//! The feature `full`, which is on by default, adds these crates:
//!
//! | crate | what it does | may use |
//! |---|---|---|
//! | `alerting` | decides which targets are down, and which alerts are due | `protocol` |
//! | `probe` | adds the other kinds of probe: HTTP, TLS, DNS, ping and more | `health`, `alerting` |
//! | `monitor` | schedules checks and sends alerts; has the settings and commands for both | `cli`, `probe` |
//! | `web` | serves the status page, the public page and the web interface | `monitor` |
//! | `import` | converts the settings of other tools | `monitor` |
//! | `demo` | runs a cluster on loopback, to watch and to break | `cli` |
//!
//! [`assemble`] connects the crates. It is the only code that depends on the feature `full`.
//!
//! There is no async runtime, external store or multicast, no wall clock in any decision about
//! mastership, and no second lock around the protocol. The only `unsafe` is one call of fcntl(2) in
//! `src/system/kill_switch.rs`. The crates are not a library: their interfaces change with every
//! release.

/// Registers the commands and settings that this build includes, and records the directory of the
/// source code. Must be called before anything else.
pub fn assemble() {
    // `SOURCE_DATE_EPOCH` marks a reproducible build, which must not contain the source path.
    if option_env!("SOURCE_DATE_EPOCH").is_none() {
        quorate_system::installation::set_sources(env!("CARGO_MANIFEST_DIR"));
    }

    #[cfg(feature = "full")]
    {
        use quorate_cli::commands::{self, Capability};

        static CAPABILITIES: [Capability; 4] = [
            quorate_monitor::commands::CAPABILITY,
            quorate_web::commands::CAPABILITY,
            quorate_import::CAPABILITY,
            quorate_demo::CAPABILITY,
        ];
        quorate_settings::extension::install(&quorate_monitor::settings::EXTENSION);
        commands::install(&CAPABILITIES);
    }
}
