//! The notes that `quorate config check` prints for a valid file.
//!
//! They report how many failures the cluster tolerates, which delays result from the timing
//! settings, and which settings are allowed but unwise.

use std::net::IpAddr;
use std::time::Duration;

use quorate_protocol::membership::{ClusterConfig, Election, Failback, Member, Membership, Policy};
use quorate_protocol::timing::Timing;

use super::address::{Address, is_loopback_address};
use super::cluster::{self, ClusterDocument};
use super::error::ConfigError;
use super::hooks::{self, HookName, Hooks};
use super::node::NodeSettings;
use super::probe::HealthProbe;
use super::{duration, names, percent};

/// Parses a cluster.yaml and returns notes, one per line. Warnings begin with `warning: `.
pub fn config_check(text: &str, file: &str) -> Result<Vec<String>, ConfigError> {
    ClusterDocument::parse(text, file).map(|document| document_notes(&document))
}

/// Returns the notes and warnings for a parsed cluster.yaml, one per line.
pub fn document_notes(ClusterDocument { config, sections, .. }: &ClusterDocument) -> Vec<String> {
    let mut notes = vec![cluster_note(config)];
    notes.extend(timing_notes(&config.timing));
    notes.push(failback_note(&config.election));
    notes.extend(warnings(config).into_iter().map(as_warning));
    notes.extend(sections.note());
    notes.extend(sections.warning().map(as_warning));
    notes
}

/// Returns only the warnings for a parsed cluster.yaml, one per line.
pub fn document_warnings(
    ClusterDocument { config, sections, .. }: &ClusterDocument,
) -> Vec<String> {
    warnings(config).into_iter().chain(sections.warning()).map(as_warning).collect()
}

pub fn as_warning(message: String) -> String {
    format!("warning: {message}")
}

/// Returns the notes for a node.yaml, one per line. Warnings begin with `warning: `.
pub fn node_check(settings: &NodeSettings) -> Vec<String> {
    let NodeSettings { id, listen, hooks, health, position, watchdog, .. } = settings;
    let mut notes = vec![format!("node {id}, listens on {listen}")];

    if let Some(hooks) = hooks {
        notes.push(hooks_note(hooks));
    }
    if let Some(probe) = health {
        notes.push(health_note(probe));
    }
    if let Some(probe) = position {
        let interval = duration::show(probe.interval);
        let timeout = duration::show(probe.timeout);
        notes.push(format!("position: {} every {interval}, timeout {timeout}", probe.command[0]));
    }
    if let Some(device) = watchdog {
        notes.push(format!("watchdog: {}", device.display()));
    }

    if let Some(hooks) = hooks {
        notes.extend(hooks::warnings(hooks).into_iter().map(as_warning));
    }
    notes
}

fn health_note(probe: &HealthProbe) -> String {
    let HealthProbe { command, interval, timeout, rise, fall } = probe;
    let interval = duration::show(*interval);
    let timeout = duration::show(*timeout);

    format!(
        "health: {} every {interval}, timeout {timeout}; {rise} successes in a row make the \
         node healthy, {fall} failures make it unhealthy",
        command[0]
    )
}

fn hooks_note(hooks: &Hooks) -> String {
    let configured = HookName::ALL.into_iter().filter(|name| hooks.command(*name).is_some());
    let configured: Vec<_> = configured.map(HookName::word).collect();
    let tries = hooks.retries + 1;
    let timeout = duration::show(hooks.timeout);

    format!(
        "hooks: {}; timeout {timeout}, at most {tries} attempts, then: {}",
        configured.join(", "),
        hooks.on_fail.word()
    )
}

/// Returns the number of voters that may fail without loss of the quorum.
fn tolerated_failures(members: &Membership) -> usize {
    members.voters().count() - members.majority()
}

fn cluster_note(config: &ClusterConfig) -> String {
    let members = &config.members;
    let voters = names::count(members.voters().count(), "voter");
    let survived = match tolerated_failures(members) {
        0 => "no failure".into(),
        failures => names::count(failures, "failure"),
    };
    let needed = members.majority();
    format!("cluster {}: {voters}, quorum {needed}, tolerates {survived}", config.name)
}

/// Returns three notes: the timing settings, the resulting lease, and the failover time.
fn timing_notes(timing: &Timing) -> [String; 3] {
    // The last part of the lease (`stop_budget`) is reserved for stopping the services, in case no
    // heartbeat is answered. `acting` is the part before that, in which the services keep running.
    // `beats` is the number of heartbeats that the master sends in that time.
    let lease = timing.lease_length(timing.shortest_promise());
    let acting = lease.saturating_sub(timing.stop_budget());
    let beats = acting.as_nanos() / timing.heartbeat().as_nanos();

    let heartbeat = duration::show(timing.heartbeat());
    let dead_after = duration::show(timing.dead_after());
    let stop = duration::show(timing.stop());
    let stagger = duration::show(timing.stagger());
    // The setting `adapt` makes the length of the lease vary. If it is set, tell the user that the
    // figures in the notes are for the shortest lease.
    let adapt_note = timing.adapt().map_or_else(String::new, |memory| {
        let shortest = show_rounded(timing.shortest_promise());
        format!(", adapt {}; with the shortest promise, {shortest}:", duration::show(memory))
    });

    [
        format!(
            "timing: heartbeat {heartbeat}, dead_after {dead_after}, stop {stop}, drift {}, \
             stagger {stagger}{adapt_note}",
            percent::show(timing.drift_ppm()),
        ),
        format!(
            "a lease lasts {} from the time a heartbeat is sent; a master that gets no answers \
             starts to stop after {} (stop {stop} + kill {} + margin {} before the lease ends): it \
             tolerates {} lost heartbeats in a row",
            show_rounded(lease),
            show_rounded(acting),
            show_rounded(timing.kill()),
            show_rounded(timing.margin()),
            beats.saturating_sub(1),
        ),
        format!(
            "a failed master is replaced at most {} ms after its last heartbeat, plus {stagger} \
             for each preferred voter that is down too, and a few round trips and disk writes",
            timing.longest_promise().as_millis(),
        ),
    ]
}

/// Formats `span` as seconds with two decimals, or as whole milliseconds if it is below one second.
fn show_rounded(span: Duration) -> String {
    if span < Duration::from_secs(1) {
        return format!("{}ms", span.as_millis());
    }
    format!("{:.2}s", span.as_secs_f64())
}

fn failback_note(election: &Election) -> String {
    let preferred = match election.policy {
        Policy::LowestId => "a node with a lower id",
        Policy::Priority => "a node with a higher priority",
        Policy::Seniority => "a node that has been running longer",
        Policy::Freshest => "a node with fresher data",
        Policy::Sticky => "no node",
    };

    match election.failback {
        Failback::After(span) if election.policy != Policy::Sticky => format!(
            "failback: {preferred} gets mastership back once it has been up for {}",
            duration::show(span)
        ),
        Failback::Never | Failback::After(_) => {
            "failback: never; the master stays until it fails or mastership is moved".into()
        }
    }
}

/// Returns a message for each setting that has no effect under the election policy. `quorate config
/// check` and `quorate doctor` print these messages.
pub fn ignored_settings(config: &ClusterConfig) -> Vec<String> {
    let Election { policy, failback, .. } = config.election;
    let mut ignored = Vec::new();

    let has_priority = |member: &&Member| member.priority != cluster::PRIORITY_DEFAULT;
    let prioritized: Vec<&str> =
        config.members.all().filter(has_priority).map(|member| member.id.as_str()).collect();
    if !prioritized.is_empty() && !matches!(policy, Policy::Priority | Policy::Freshest) {
        let have = if prioritized.len() == 1 { "has" } else { "have" };
        ignored.push(format!(
            "{} {have} a `priority`, which has no effect with `policy: {}`; it has with `policy: \
             priority`",
            names::listed(&prioritized),
            names::of_policy(policy)
        ));
    }

    if policy == Policy::Sticky && failback != Failback::Never {
        ignored.push(
            "`failback` has no effect with `policy: sticky`, under which the master stays".into(),
        );
    }

    ignored
}

/// Returns a warning for each cluster setting that is allowed but unwise.
fn warnings(config: &ClusterConfig) -> Vec<String> {
    let members = &config.members;
    let voters = members.voters().count();
    let mut warnings = ignored_settings(config);

    match voters {
        1 => warnings.push(
            "only one node votes: nothing replaces it if it fails; three voters tolerate one \
             failure"
                .into(),
        ),
        2 => warnings.push(
            "2 nodes vote: the cluster stops if either fails; three voters tolerate one failure"
                .into(),
        ),
        even if even.is_multiple_of(2) => warnings.push(format!(
            "{even} nodes vote, an even number: they tolerate no more failures ({}) than {} do; \
             add or remove one",
            tolerated_failures(members),
            even - 1,
        )),
        _ => {}
    }

    if voters > 1 && members.all().filter(|member| member.may_lead()).count() < 2 {
        warnings.push("only one node can be master: nothing replaces it if it fails".into());
    }

    if config.election.failback == Failback::After(Duration::ZERO) {
        warnings.push(
            "failback is 0: a node that keeps restarting takes over mastership each time; the \
             default is 2m"
                .into(),
        );
    }

    let loopback_count =
        members.all().filter(|member| is_loopback_address(&member.address)).count();
    if loopback_count > 0 && loopback_count < members.all().count() {
        warnings.push(
            "some addresses are loopback addresses, which only their own machine can reach".into(),
        );
    }

    let is_link_local = |member: &Member| {
        let ip = Address::parse(&member.address).ok().and_then(|address| address.ip());
        matches!(ip, Some(IpAddr::V6(ip)) if ip.is_unicast_link_local())
    };
    if members.all().any(is_link_local) {
        warnings.push(
            "some addresses are link-local: each node needs its interface to that link in `listen` \
             of its node.yaml, as in \"[fe80::1%eth0]:9901\""
                .into(),
        );
    }

    warnings
}
