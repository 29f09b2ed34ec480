//! The checks of `quorate doctor` for clocks, disk speed, releases and resource limits. They mostly
//! find conditions that still work, but leave little safety margin.

use quorate_protocol::status::CurrentRole;
use quorate_protocol::timing::Timing;
use quorate_settings::names;
use quorate_system::init::Init;
use quorate_system::installation::with_paths;
use quorate_wire::codes::Code;
use quorate_wire::control::{FactsReport, LinkState, PeerReport, StatusReport};
use quorate_wire::findings::{Finding, Weight};

use crate::terminal::style::{round_trip, span};

/// The maximum age, in milliseconds, of an alarm that the doctor still reports: one hour.
const ALARM_AGE_MAX_MS: u64 = 60 * 60 * 1_000;
/// The lowest acceptable limit on open files. Every peer, incoming connection and local client
/// needs file descriptors.
const OPEN_FILES_MIN: u64 = 256;
/// The lowest acceptable limit on locked memory, in bytes. The processes that supervise hooks and
/// programs lock about this much.
const LOCKED_BYTES_MIN: u64 = 8 << 20;

/// Returns the findings about the daemon's report. The checks that need `timing` are skipped if it
/// is unknown.
pub(super) fn findings(report: &FactsReport, timing: Option<&Timing>) -> Vec<Finding> {
    let mut found = Vec::new();
    for peer in &report.status.peers {
        found.extend(address(peer));
        if let Some(timing) = timing {
            found.extend(clock(peer, timing));
            found.extend(distance(peer, timing));
        }
    }

    found.extend(disk(report, timing));
    found.extend(releases(report));
    found.extend(report.status.forced.as_deref().map(recovered));
    found.extend(watchdog(&report.status));
    found.extend(alarms(report));
    found.extend(limits(report));
    found.extend(uncontained(report));
    found.extend(report.ignored.iter().map(|message| {
        let advice = "remove it, or choose the policy that uses it: quorate edit";
        Finding::new(Weight::Notice, Code::SettingIgnored, message, advice)
    }));

    found
}

/// Returns a finding if `peer` advertises an address that differs from its entry in cluster.yaml.
fn address(peer: &PeerReport) -> Option<Finding> {
    let PeerReport { id, address, .. } = peer;
    let reported = peer.said.address.as_ref()?;
    let works = peer.link_state == LinkState::Connected && peer.heard;
    let weight = if works { Weight::Notice } else { Weight::Warning };

    let message = format!("{id} reports the address {reported}, but cluster.yaml has {address}");
    let advice =
        "use the same address in both: `address` in cluster.yaml, and `advertise` in its node.yaml";
    Some(Finding::new(weight, Code::OtherAddress, message, advice))
}

/// Returns a finding if the clock rates of `peer` and of this node differ by more than half of the
/// allowed drift, even allowing for measurement error. Returns `None` if the daemon already reports
/// that peer's clock as deviant.
fn clock(peer: &PeerReport, timing: &Timing) -> Option<Finding> {
    let rate = peer.clock?;
    // `off_ppm` is the measured difference between the two clock rates, and `within_ppm` is the
    // possible error. Subtracting the error gives a lower bound for the true difference.
    let off_at_least_ppm = rate.off_ppm.unsigned_abs().saturating_sub(rate.within_ppm);
    let is_off = off_at_least_ppm > timing.drift_ppm() / 2;
    if !is_off || peer.clock_deviant {
        return None;
    }

    let PeerReport { id, .. } = peer;
    let message = format!(
        "the clock of {id} is {} ppm off this node's, with an uncertainty of {}; drift allows {} \
         for each",
        rate.off_ppm,
        rate.within_ppm,
        timing.drift_ppm()
    );
    let advice = format!("check the time daemon and the hypervisor of {id}, and of this machine");
    Some(Finding::new(Weight::Warning, Code::ClockOff, message, advice))
}

/// Returns a finding if the round-trip time to `peer` is more than half of the maximum that the
/// timing settings allow.
fn distance(peer: &PeerReport, timing: &Timing) -> Option<Finding> {
    let trip_us = u128::from(peer.round_trip_us?);
    let tolerated_us = timing.slack().as_micros();
    let weight = match trip_us {
        trip if trip > tolerated_us => Weight::Problem,
        trip if trip > tolerated_us / 2 => Weight::Warning,
        _ => return None,
    };

    let trip = round_trip(peer.round_trip_us?);
    let message = format!(
        "the round trip to {} takes {trip}; this timing tolerates {} ms",
        peer.id,
        timing.slack().as_millis()
    );
    let advice = "use a longer dead_after and heartbeat: see quorate config timing";
    Some(Finding::new(weight, Code::FarApart, message, advice))
}

/// Returns a finding if a write to the state directory takes more than a quarter of the
/// `dead_after` timeout. It is a warning if the median write is that slow, and a notice if only the
/// slowest one is.
fn disk(report: &FactsReport, timing: Option<&Timing>) -> Option<Finding> {
    let writes = &report.writes;
    let limit = timing?.dead_after().as_micros();
    let weight = if u128::from(writes.median_us) > limit / 4 {
        Weight::Warning
    } else if u128::from(writes.worst_us) > limit / 4 {
        Weight::Notice
    } else {
        return None;
    };

    let message = format!(
        "of the last {} writes of the state, half took more than {}, and the slowest {}; \
         dead_after is {} ms",
        writes.count,
        round_trip(writes.median_us),
        round_trip(writes.worst_us),
        limit / 1_000
    );
    let advice =
        "use a faster disk, or a longer dead_after: a failover waits for one write of a voter";
    Some(Finding::new(weight, Code::DiskSlow, message, advice))
}

/// Returns findings about peers that run a different release, or that send messages which this
/// release does not understand.
fn releases(report: &FactsReport) -> Vec<Finding> {
    let mut found = Vec::new();
    let ours = &report.status.version;
    let others = report.status.peers.iter().filter_map(|peer| {
        let release = peer.said.release.as_ref().filter(|release| *release != ours)?;
        Some(format!("{} runs {release}", peer.id))
    });
    let others: Vec<String> = others.collect();
    if !others.is_empty() {
        let message = format!("this node runs {ours}, {}", others.join(", "));
        let advice = with_paths("finish the upgrade: upgrade.md");
        found.push(Finding::new(Weight::Notice, Code::ReleasesDiffer, message, advice));
    }

    for peer in report.status.peers.iter().filter(|peer| peer.said.passed_over > 0) {
        let kind = peer.said.unknown.as_deref().unwrap_or_default();
        let message = format!(
            "{} from {} ignored, such as `{kind}`: they need a later release",
            names::count(usize::try_from(peer.said.passed_over).unwrap_or(usize::MAX), "message"),
            peer.id
        );
        let advice = "upgrade this node too";
        found.push(Finding::new(Weight::Notice, Code::NewerWords, message, advice));
    }

    found
}

/// Returns the finding that the cluster was created by a forced recovery. `forced` is the note
/// about the recovery, which stays in cluster.yaml until an operator removes it.
pub(super) fn recovered(forced: &str) -> Finding {
    let message = format!("this cluster was recovered by force: {forced}");
    let advice = "make sure that every old node has rejoined or is gone; then remove `forced` with \
                  quorate edit";
    Finding::new(Weight::Notice, Code::Recovered, message, advice)
}

/// Returns a finding if the daemon reports a problem with the hardware watchdog.
///
/// Only the master arms the watchdog. On a follower the finding is therefore just a notice: it
/// matters only when that node is to become master.
fn watchdog(status: &StatusReport) -> Option<Finding> {
    if status.watchdog_armed {
        return None;
    }
    let message = status.watchdog.as_ref()?;
    let weight = if status.role == CurrentRole::Master { Weight::Problem } else { Weight::Notice };
    let advice = with_paths("timing.md explains how to set it up");
    Some(Finding::new(weight, Code::HeldBack, format!("hardware watchdog: {message}"), advice))
}

/// Returns a finding that lists the alarms which the daemon has raised within the last hour.
fn alarms(report: &FactsReport) -> Option<Finding> {
    let recent = report.alarms.iter().filter(|(_, alarm)| alarm.last_ms < ALARM_AGE_MAX_MS);
    let recent: Vec<String> = recent
        .map(|(code, alarm)| {
            let ago = span(alarm.last_ms);
            match alarm.count {
                1 => format!("the daemon raised {code} {ago} ago"),
                count => format!("the daemon raised {code} {count} times, most recently {ago} ago"),
            }
        })
        .collect();
    if recent.is_empty() {
        return None;
    }

    let advice = "look up each code with quorate explain CODE; quorate events shows the events";
    Some(Finding::new(Weight::Warning, Code::AlarmsLately, recent.join("; "), advice))
}

/// Returns findings about resource limits of the daemon that are too low.
fn limits(report: &FactsReport) -> Vec<Finding> {
    let mut found = Vec::new();
    if let Some(files) = report.files_max.filter(|files| *files < OPEN_FILES_MIN) {
        let message = format!("this daemon may open only {files} files");
        let advice = "raise LimitNOFILE or `ulimit -n` of its service to 1024";
        found.push(Finding::new(Weight::Warning, Code::LimitsLow, message, advice));
    }

    if let Some(bytes) = report.locked_max.filter(|bytes| *bytes < LOCKED_BYTES_MIN) {
        let message =
            format!("programs of this daemon may lock only {} KiB of memory", bytes >> 10);
        let advice = "raise LimitMEMLOCK or `ulimit -l` of its service, so that the supervisor of \
                      hooks is not swapped out";
        found.push(Finding::new(Weight::Notice, Code::LimitsLow, message, advice));
    }

    found
}

/// Returns a finding that lists the programs which run without a cgroup. The kernel does not track
/// the child processes of such programs as a group.
fn uncontained(report: &FactsReport) -> Option<Finding> {
    if report.uncontained.is_empty() {
        return None;
    }
    let message = format!("without a control group: {}", report.uncontained.join(", "));
    let advice = with_paths(if Init::running() == Some(Init::Systemd) {
        "start it as root, in a unit with Delegate=yes, or with systemd-run --user --scope -p \
         Delegate=yes: stopping.md"
    } else {
        "start it as root, with cgroup v2 mounted: stopping.md"
    });
    Some(Finding::new(Weight::Notice, Code::NoControlGroup, message, advice))
}
