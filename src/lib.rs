//! quorate: leader election for a handful of machines. It keeps exactly one master, and never two.
//!
//! ```text
//!           cli ── asks ──► unix socket ──┐
//!                                         ▼
//!   peers ◄── TLS ──► node ── Input ──► protocol ── Effects ──► node ──► disk, peers, log
//!                      ▲                                │
//!                   config: node.yaml, cluster.yaml     └─ pure: same input, same effects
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
//! | the TCP listener, which receives the messages of peers | `src/node/network/listener.rs` |
//! | the heartbeat sender, one thread for each peer | `src/node/network/outbound.rs` |
//! | the election loop, which acts when a deadline is due | `src/node/core/driver/election_loop.rs` |
//! | the mutex, and the state machine behind it | `src/node/core/driver.rs`, `src/protocol/node/mod.rs` |
//!
//! Each folder below `src` is a crate, whose `lib.rs` explains where to begin reading. A crate may
//! use the crates in its "may use" column, and everything that those may use. The small build
//! consists of these crates:
//!
//! | crate | what it does | may use |
//! |---|---|---|
//! | `protocol` | decides who is master, which jobs run, and which steps of services start and stop | nothing |
//! | `system` | wraps the interfaces of the kernel | `protocol` |
//! | `config` | parses the settings files, encodes messages and reports, and assesses a cluster | `system` |
//! | `supervisor` | runs programs that need mastership, and kills them in time | `config` |
//! | `node` | is the daemon, and does what the protocol decides: network, disk, programs, HTTP | `supervisor` |
//! | `cli` | parses the command line, asks a daemon, and prints its answer | `node` |
//!
//! The feature `full`, which is on by default, adds these crates:
//!
//! | crate | what it does | may use |
//! |---|---|---|
//! | `alerting` | decides which targets are down, and which alerts are due | `protocol` |
//! | `probe` | probes one target once: HTTP, TLS, DNS, ping and the other kinds | `node`, `alerting` |
//! | `monitor` | runs checks and sends alerts; has their keys and commands | `cli`, `probe` |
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
        quorate_config::settings::extension::install(&quorate_monitor::settings::EXTENSION);
        commands::install(&CAPABILITIES);
    }
}
