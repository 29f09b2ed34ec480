//! The values that follow from the timing settings, such as the lease length and the failover time.
//! They are printed with their formulas, to help an operator choose `dead_after`.

use core::time::Duration;

use quorate_protocol::timing::Timing;
use serde::Serialize;

/// The timing settings and the values that follow from them. Durations are in milliseconds, rounded
/// down.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Budget {
    /// How often the master renews its lease.
    pub heartbeat_ms: u64,
    /// How long a node may be silent before it counts as down. A voter that answers a heartbeat
    /// also promises not to vote for another node for this long.
    pub dead_after_ms: u64,
    /// The largest tolerated rate error of each node's clock, in parts per million.
    pub drift_ppm: u64,
    /// The length of the master's lease: `dead_after`, reduced to allow for clock drift.
    pub lease_ms: u64,
    /// How long hooks and programs may take to stop.
    pub stop_ms: u64,
    /// The time reserved for killing hooks and programs that have not stopped in time.
    pub kill_ms: u64,
    /// The safety margin at the end of each lease. All hooks and programs must have stopped before
    /// this margin begins.
    pub margin_ms: u64,
    /// The time after which a master that cannot renew its lease begins to stop its hooks and
    /// programs. It is measured from the last heartbeat that a majority answered.
    pub acts_for_ms: u64,
    /// How many consecutive heartbeats, or their replies, may be lost before the master stops.
    pub may_be_lost: u64,
    /// The minimum time that must be left on the lease of a newly elected master before it starts
    /// any work.
    pub begins_with_ms: u64,
    /// The longest round-trip time with which a node can be elected and stay master.
    pub round_trip_max_ms: u64,
    /// How long a node waits before it runs for election, per node that ranks above it.
    pub stagger_ms: u64,
    /// How long a candidate waits for votes. This allows for each voter to write its vote to disk.
    pub vote_limit_ms: u64,
    /// The longest time from a failure of the master until a new master can be elected. The whole
    /// failover takes a few round trips longer. If voters that rank above the new master are down
    /// as well, add `stagger_ms` for each of them.
    pub failover_ms: u64,
    /// The shortest time for which a voter promises not to vote for another node. With fixed
    /// timing, this equals `dead_after`. With timing that adapts to network delays, the two can
    /// differ.
    pub shortest_promise_ms: u64,
}

impl Budget {
    /// Computes the values that follow from `timing`.
    pub fn of(timing: &Timing) -> Self {
        let dead_after = timing.dead_after();
        let lease = timing.lease_length(dead_after);
        let acts_for = lease.saturating_sub(timing.stop_budget());
        let beats = acts_for.as_nanos() / timing.heartbeat().as_nanos().max(1);

        Self {
            heartbeat_ms: whole_ms(timing.heartbeat()),
            dead_after_ms: whole_ms(dead_after),
            drift_ppm: timing.drift_ppm(),
            lease_ms: whole_ms(lease),
            stop_ms: whole_ms(timing.stop()),
            kill_ms: whole_ms(timing.kill()),
            margin_ms: whole_ms(timing.margin()),
            acts_for_ms: whole_ms(acts_for),
            // The master sends `beats` heartbeats in the time for which one lease lets it run
            // services. A single answered heartbeat renews the lease, so all the others may be
            // lost.
            may_be_lost: u64::try_from(beats).unwrap_or(u64::MAX).saturating_sub(1),
            begins_with_ms: whole_ms(timing.activation_reserve()),
            round_trip_max_ms: whole_ms(timing.slack()),
            stagger_ms: whole_ms(timing.stagger()),
            vote_limit_ms: whole_ms(timing.vote_limit()),
            shortest_promise_ms: whole_ms(timing.shortest_promise()),
            failover_ms: whole_ms(timing.longest_promise()),
        }
    }

    /// Formats the clock drift as a percentage without trailing zeros, such as `1%` for 10,000 ppm.
    fn drift(&self) -> String {
        let text = format!("{}.{:04}", self.drift_ppm / 10_000, self.drift_ppm % 10_000);
        format!("{}%", text.trim_end_matches('0').trim_end_matches('.'))
    }

    /// Returns the lines of text that show each value with its formula.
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

/// Returns each timing preset with its name.
pub fn presets() -> [(&'static str, Timing); 4] {
    [
        ("lan", Timing::LAN),
        ("default", Timing::DEFAULT),
        ("wan", Timing::WAN),
        ("auto", Timing::auto()),
    ]
}

/// Returns the table that compares the presets, as shown in contrib/doc/timing.md. Each row has the
/// name of a quantity and its value for each preset.
pub fn table() -> Vec<[String; 5]> {
    let budgets = presets().map(|(_, timing)| Budget::of(&timing));
    let row = |name: &str, cell: fn(&Budget) -> String| {
        let [lan, default, wan, auto] = &budgets;
        [name.to_owned(), cell(lan), cell(default), cell(wan), cell(auto)]
    };

    vec![
        row("heartbeat", |budget| milliseconds(budget.heartbeat_ms)),
        row("dead_after", |budget| milliseconds(budget.dead_after_ms)),
        row("stop", |budget| milliseconds(budget.stop_ms)),
        row("stagger", |budget| milliseconds(budget.stagger_ms)),
        row("drift", Budget::drift),
        row("lease", |budget| milliseconds(budget.lease_ms)),
        row("kill", |budget| milliseconds(budget.kill_ms)),
        row("margin", |budget| milliseconds(budget.margin_ms)),
        row("stopping begins after", |budget| milliseconds(budget.acts_for_ms)),
        row("heartbeats that may be lost", |budget| budget.may_be_lost.to_string()),
        row("a winner begins with", |budget| milliseconds(budget.begins_with_ms)),
        row("longest round trip", |budget| milliseconds(budget.round_trip_max_ms)),
        row("failover at most", |budget| milliseconds(budget.failover_ms)),
        row("shortest promise", |budget| milliseconds(budget.shortest_promise_ms)),
    ]
}

fn milliseconds(count: u64) -> String {
    format!("{count} ms")
}

fn whole_ms(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

/// The timing presets. The variants must be in the order of `settings::timing::PRESETS`, because
/// `name` uses them as indices into that list.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Preset {
    /// The timing preset for nodes on the same network switch.
    Lan,
    /// The timing preset that applies if cluster.yaml specifies none.
    Default,
    /// The timing preset for nodes at different sites.
    Wan,
    /// The timing preset that adapts to the observed network delays.
    Auto,
}

impl Preset {
    pub const ALL: [Self; 4] = [Self::Lan, Self::Default, Self::Wan, Self::Auto];

    /// Returns the preset's name as it is written in cluster.yaml.
    pub fn name(self) -> &'static str {
        quorate_settings::timing::PRESETS[self as usize]
    }
}
