//! The daemon, `quorate serve`: network, disk, programs, HTTP and the control socket around the
//! protocol. It carries out what [`quorate_protocol`] decides; no module here decides who is master.
//!
//! # Threads
//!
//! [`quorate_system::thread`] starts every thread, with a name and a small stack. A thread runs
//! until the process ends unless the table says otherwise. A panic in any of them aborts the
//! process. The only lock around the node is in [`crate::core::driver`]. It is held for one
//! step of the node, and never during an operation that can block.
//!
//! | thread | what it does | waits for |
//! |---|---|---|
//! | main | starts and stops everything else | a signal; then the release of mastership |
//! | `signals` | passes signals to main | a signal |
//! | `first-start` | founds or joins a cluster if there is no state, then ends | a token, a member |
//! | `election` | steps the node when its next deadline comes | a timer on CLOCK_BOOTTIME |
//! | `watchdog` | aborts the process if the core makes no progress; takes no lock | 1 s |
//! | `store` | writes the state file, without holding the lock | a record, or 10 s |
//! | `write-timeout` | hands mastership over if a write takes too long | 1 s |
//! | `log`, `history` | write the log and the event history | a line |
//! | `acting-log` | writes the acting log, if node.yaml has one | a line |
//! | `documents` | writes the document archive and cluster.yaml | a new document, an edited file |
//! | `processes` | lists what runs under mastership, for the next daemon | a change |
//! | `crash-release` | releases the term of a crashed daemon, then ends | the end of its programs |
//!
//! | network thread | what it does | waits for |
//! |---|---|---|
//! | `listener` | accepts connections from other nodes | a connection |
//! | `handshake` | performs one incoming handshake, then ends | its socket |
//! | `read-NAME` | receives the messages of one voter | its socket |
//! | `call-NAME` | performs one outgoing handshake, then ends | its socket |
//! | `call-back` | dials for a peer that cannot dial, then ends | its socket |
//! | `dial-check` | checks whether peers that call back can be dialed again, if there are any | 1 s |
//! | `send-NAME` | sends messages to one voter | its outbox, its socket |
//! | `observers` | serves the sessions with all observers, if there are any | outboxes, sockets |
//! | `recovery-watch` | after a forced recovery, asks the voters of the old clusters | up to a minute |
//! | `ask` | asks one member which cluster it belongs to, then ends | its socket |
//!
//! | thread for clients | what it does | waits for |
//! |---|---|---|
//! | `control` | accepts connections on the control socket | a connection, a free slot |
//! | `client` | serves one command, at most 32 at a time | a request, at most 5 s |
//! | `client`, after `hold` | serves one `quorate run`, at most 128 | its socket, its mailbox |
//! | `handshake`, `operator` | relay and serve one command with `--host`, at most 32 | their sockets |
//! | `http` | answers the probes of all HTTP clients, without the lock | sockets |
//! | `http-call` | answers one other HTTP request, at most 64 at a time | its socket, at most 5 s |
//! | `web` | opens and closes the web listener, and reads its requests | sockets, a revision |
//! | `web-call` | answers one of those, at most 64 at a time | its socket, the master |
//! | `agent` | answers HAProxy's agent-check, if node.yaml asks for it | sockets |
//!
//! | thread for programs | what it does, if it is configured | waits for |
//! |---|---|---|
//! | `hooks` | runs the role hooks, through their supervisor | the supervisor, its mailbox |
//! | `event-hook` | runs the `event` hook, through a supervisor of its own | an event, a run |
//! | `fence-hook` | runs the `fence` hook before this node acts | a new mastership, a run |
//! | `health`, `position` | run the health and the position command | one run, the interval |
//! | `services` | records this node's services, and starts their runner where no init does | a change |
//! | `client`, after `attach` | serves the service runner | its socket, a change |
//! | `hw-watchdog` | arms, pings and disarms the hardware watchdog | an order, the next ping |
//! | `orphans` | reaps orphaned processes, with hooks or as process 1 | the end of a child |
//! | `notify` | reports to systemd, if that started the daemon | an event, ¼ of its timeout |
//!
//! | thread that edits cluster.yaml | what it does | waits for |
//! |---|---|---|
//! | `edits` | promotes new members that are ready, updates the addresses of members that moved, removes overrides that have expired | an event; 500 ms to 60 s |
//! | `holders` | keeps the record of holders current | an event; 1 s while it names a former master |
//! | `assessor` | shares the findings of this node, and passes those of the cluster on to the incidents | an event; 2 s |
//! | `rotation` | changes this node's key, if asked to | a request; a pause between steps |
//! | `used-terms` | reports terms used in an abandoned cluster, then ends | 2 s |
//!
//! | thread of monitoring | what it does, if cluster.yaml has checks | waits for |
//! |---|---|---|
//! | `monitor` | starts probes; on the master, judges and commits | a result, the next probe |
//! | `uptime` | counts the verdicts for the uptime history | 1 s |
//! | `quorum` | alerts while this node has no master, and passes that on to the next one | 1 s |
//! | `uptime-sync` | fills gaps in that history from other nodes, and writes it | a gap, 15 min |
//! | `probe` | runs one probe at a time; there are at most 256 | its target, at most `timeout`; then a second for the next probe |
//! | `alert` | sends one message, one at a time for each contact | the provider |
//! | `report-NAME` | sends this node's observations to one peer | a change, or 1 s |
//! | `handshake`, afterwards | receives those of one peer, or answers one question | its socket |
//!
//! # Start and stop
//!
//! Start: settings, the supervisor of hooks (before any thread), log, signals, limits, lock and
//! keys, state loaded and written back (R5), node, network, control socket, HTTP. Then the threads:
//! hooks, store, control, election, watchdog. Last, systemd is notified. If a part does
//! not start, the daemon exits with a message and an exit code.
//!
//! Stop: a signal, `Input::Leave`, wait for the release (about one lease at most), flush outgoing
//! messages, remove the socket, exit.

pub mod control;
pub mod core;
pub mod documents;
pub mod events;
pub mod extension;
pub mod health;
pub mod hooks;
pub mod http;
pub mod input_sink;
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
