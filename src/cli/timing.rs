//! What a timing results in, with the calculation, so that `dead_after` can be chosen accordingly.

use core::time::Duration;

use quorate_protocol::timing::Timing;
use serde::Serialize;

/// What a timing results in; milliseconds, rounded down.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Budget {
    /// How often the master renews its lease.
    pub heartbeat_ms: u64,
    /// How long a voter keeps a promise, and how long a node may be silent before it counts as
    /// down.
    pub dead_after_ms: u64,
    /// Largest rate error of each clock.
    pub drift_ppm: u64,
    /// Length of the lease that follows from a promise.
    pub lease_ms: u64,
    /// How long hooks and programs may take to stop.
    pub stop_ms: u64,
    /// Time reserved for killing them.
    pub kill_ms: u64,
    /// The part at the end of each lease in which nothing runs.
    pub margin_ms: u64,
    /// How long after the latest heartbeat that a majority answered the master starts to stop.
    pub acts_for_ms: u64,
    /// How many heartbeats in a row, or answers to them, may be lost before the master stops.
    pub may_be_lost: u64,
    /// How much of its lease a newly elected master needs to start.
    pub begins_with_ms: u64,
    /// Longest round trip with which a node can be elected and stay master.
    pub round_trip_max_ms: u64,
    /// How long a node waits for each node that is preferred to it.
    pub stagger_ms: u64,
    /// How long a candidate waits for votes, which have to be written to disk first.
    pub vote_limit_ms: u64,
    /// Longest time without a master after its loss; in addition a stagger for each preferred voter
    /// that is also down, and a few round trips.
    pub failover_ms: u64,
    /// The shortest promise: dead_after, unless promises adapt.
    pub shortest_promise_ms: u64,
}

impl Budget {
    /// The results of `timing`.
    pub fn of(timing: &Timing) -> Self {
        let dead_after = timing.dead_after();
        let lease = timing.lease_length(dead_after);
        let acts_for = lease.saturating_sub(timing.stop_budget());
        let beats = acts_for.as_nanos() / timing.heartbeat().as_nanos().max(1);
        Self {
            heartbeat_ms: whole(timing.heartbeat()),
            dead_after_ms: whole(dead_after),
            drift_ppm: timing.drift_ppm(),
            lease_ms: whole(lease),
            stop_ms: whole(timing.stop()),
            kill_ms: whole(timing.kill()),
            margin_ms: whole(timing.margin()),
            acts_for_ms: whole(acts_for),
            // The next heartbeat and its answer must arrive.
            may_be_lost: u64::try_from(beats).unwrap_or(u64::MAX).saturating_sub(1),
            begins_with_ms: whole(timing.activation_reserve()),
            round_trip_max_ms: whole(timing.slack()),
            stagger_ms: whole(timing.stagger()),
            vote_limit_ms: whole(timing.vote_limit()),
            shortest_promise_ms: whole(timing.shortest_promise()),
            failover_ms: whole(timing.longest_promise()),
        }
    }

    /// The drift as a percentage, such as `1%`.
    fn drift(&self) -> String {
        let text = format!("{}.{:04}", self.drift_ppm / 10_000, self.drift_ppm % 10_000);
        format!("{}%", text.trim_end_matches('0').trim_end_matches('.'))
    }

    /// The calculation, one result per line.
    pub fn lines(&self) -> Vec<String> {
        let Self { heartbeat_ms, dead_after_ms, lease_ms, stop_ms, .. } = *self;
        let Self { kill_ms, margin_ms, acts_for_ms, may_be_lost, .. } = *self;
        let Self { begins_with_ms, round_trip_max_ms, stagger_ms, .. } = *self;
        let Self { vote_limit_ms, failover_ms, .. } = *self;
        let drift = self.drift();
        let mut lines = vec![
            format!("heartbeat {heartbeat_ms} ms, dead_after {dead_after_ms} ms, drift {drift}"),
            format!(
                "lease       {lease_ms} ms = dead_after x (1 - drift) / (1 + drift) - 2 ms, from \
                 when a heartbeat is sent"
            ),
            format!(
                "stopping    begins after {acts_for_ms} ms = lease - stop {stop_ms} - kill \
                 {kill_ms} - margin {margin_ms}"
            ),
            format!(
                "heartbeats  {may_be_lost} in a row may be lost: {acts_for_ms} ms / \
                 {heartbeat_ms} ms, rounded down, less the one that must arrive"
            ),
            format!(
                "a winner    begins with {begins_with_ms} ms of lease = stop + kill + margin + 2 \
                 heartbeats"
            ),
            format!("round trips up to {round_trip_max_ms} ms between nodes are tolerated"),
            format!(
                "elections   wait {vote_limit_ms} ms for votes; each preferred voter before a \
                 node is waited for {stagger_ms} ms"
            ),
            format!(
                "failover    at most {failover_ms} ms = dead_after / (1 - drift), and {stagger_ms} \
                 ms for each preferred"
            ),
            "            voter that is down, and about 5 round trips and writes".to_owned(),
        ];
        let shortest = self.shortest_promise_ms;
        if shortest < dead_after_ms {
            lines.push(format!(
                "promises    shrink to {shortest} ms without delays; quorate status shows their \
                 length and its reason"
            ));
        }
        lines
    }
}

/// The presets, by name.
pub fn presets() -> [(&'static str, Timing); 4] {
    [
        ("lan", Timing::LAN),
        ("default", Timing::DEFAULT),
        ("wan", Timing::WAN),
        ("auto", Timing::auto()),
    ]
}

/// The presets side by side, one quantity per row, as in contrib/doc/timing.md.
pub fn table() -> Vec<[String; 5]> {
    let budgets = presets().map(|(_, timing)| Budget::of(&timing));
    let row = |name: &str, of: fn(&Budget) -> String| {
        let [lan, default, wan, auto] = &budgets;
        [name.to_owned(), of(lan), of(default), of(wan), of(auto)]
    };
    vec![
        row("heartbeat", |b| milliseconds(b.heartbeat_ms)),
        row("dead_after", |b| milliseconds(b.dead_after_ms)),
        row("stop", |b| milliseconds(b.stop_ms)),
        row("stagger", |b| milliseconds(b.stagger_ms)),
        row("drift", Budget::drift),
        row("lease", |b| milliseconds(b.lease_ms)),
        row("kill", |b| milliseconds(b.kill_ms)),
        row("margin", |b| milliseconds(b.margin_ms)),
        row("stopping begins after", |b| milliseconds(b.acts_for_ms)),
        row("heartbeats that may be lost", |b| b.may_be_lost.to_string()),
        row("a winner begins with", |b| milliseconds(b.begins_with_ms)),
        row("longest round trip", |b| milliseconds(b.round_trip_max_ms)),
        row("failover at most", |b| milliseconds(b.failover_ms)),
        row("shortest promise", |b| milliseconds(b.shortest_promise_ms)),
    ]
}

fn milliseconds(count: u64) -> String {
    format!("{count} ms")
}

fn whole(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

/// The timing presets, in the order of their names in `settings::timing`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Preset {
    /// Nodes on the same switch.
    Lan,
    /// The timing of a cluster.yaml that sets none.
    Default,
    /// Nodes at different sites.
    Wan,
    /// Promises that adapt to delays.
    Auto,
}

impl Preset {
    pub const ALL: [Self; 4] = [Self::Lan, Self::Default, Self::Wan, Self::Auto];

    /// Its name in cluster.yaml.
    pub fn name(self) -> &'static str {
        quorate_config::settings::timing::PRESETS[self as usize]
    }
}
