//! Infers an outage of the nodes' own network connection (the *uplink*) in a cluster that has no
//! uplink check (M35).
//!
//! The uplink is down if sites at several addresses on the internet have failed, and since then no
//! site has answered or refused a connection, and no contact has been reached. This needs no
//! connection of its own, and delays no alert: the first alerts are tried as usual, and their
//! failure is the evidence.
//!
//! | stage | the outages of sites | their alerts |
//! |---|---|---|
//! | in doubt: nothing has been reached since a site failed | are behind the uplink, for at most `DOUBT_MAX` | are tried |
//! | the incident about the uplink is open, or ended less than `SETTLING` ago | are behind the uplink | are replaced by the alert about the uplink |
//! | otherwise | are ordinary | are sent |
//!
//! The module `uplink` says what it means for an outage to be *behind the uplink*.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use quorate_protocol::text::{Name, REASON_BYTES_MAX, shortened};
use quorate_protocol::time::WallTime;

use crate::checks::uplink::SETTLING;
use crate::config::{CheckPolicy, MonitorConfig, Severity, TargetPlace};
use crate::mutant::{MonitorRule, keeps};
use crate::probing::reports::{NodeReport, ReportTable};
use crate::record::{BacklogPlan, ContactState, Incident, Record, Subject, SubjectState};
use crate::time::Now;

/// How long an outage may be left out of the uptime while the evidence is incomplete. In this time,
/// a second site fails at the default interval, and the contacts are tried.
const DOUBT_MAX: Duration = Duration::from_mins(2);

const REASON: &str = "the nodes probably had no internet connection";
/// The number of failed checks that the reason of the incident names.
const NAMED_MAX: usize = 5;

/// An open outage of a check whose target is on the internet.
struct OutsideOutage<'a> {
    /// The index of `incident` in `Record::incidents`.
    index: usize,
    incident: &'a Incident,
    name: &'a Name,
    check: &'a CheckPolicy,
    /// When the master declared the present failure. The incident of a flapping check is older.
    since: WallTime,
}

impl OutsideOutage<'_> {
    /// Returns whether this is the outage of a site that has failed after `way_out`.
    fn is_in_doubt(&self, way_out: WallTime) -> bool {
        // Count from the probe that confirmed the failure. A probe of another site may just have
        // got through while the first failed probe was running.
        let confirmed = self.began().after(self.check.confirm).min(self.since);
        site_of(self.check).is_some() && way_out < confirmed
    }

    /// Returns the time of the first failed probe, as far as it is known.
    fn began(&self) -> WallTime {
        if self.since == self.incident.since { self.incident.began() } else { self.since }
    }
}

/// Returns the latest inferred outage of the uplink, even if it has ended.
pub(crate) fn last_outage(record: &Record) -> Option<&Incident> {
    record.incidents.iter().rfind(|it| it.subject == Subject::Uplink)
}

/// Records whether the site of `check` answers at a private address, according to its `reports`.
/// The last result is kept while the site does not answer.
pub(super) fn note_address(state: &mut SubjectState, check: &CheckPolicy, reports: &[NodeReport]) {
    if site_of(check).is_none() {
        state.is_nearby = false;
    } else if reports.iter().any(has_answer) {
        state.is_nearby = reports.iter().any(is_nearby);
    }
}

/// Opens or ends the incident about the uplink, and marks the outages that are behind it.
///
/// The master calls this before it evaluates the checks, so that an outage that ends is not in
/// doubt any more. It calls this again once the new outages have their recipients.
pub(crate) fn update(record: &mut Record, config: &MonitorConfig, reports: &ReportTable, now: Now) {
    let is_in_use = config.uplink.is_none() && keeps(MonitorRule::InferredUplink);
    let has_outages = is_in_use && outside_outages(record, config).next().is_some();
    // Without an outage to explain, no evidence is needed.
    let way_out = if has_outages { last_way_out(record, config, reports, now) } else { now.wall };

    let open = record.open_incidents_mut().find(|it| it.subject == Subject::Uplink);
    if let Some(uplink) = open {
        if way_out > uplink.since {
            uplink.ended = Some(now.wall);
        }
    } else if let Some(Start { began, since }) = start_of_outage(record, config, reports, way_out) {
        let uplink = record.begin_incident(Subject::Uplink, REASON.into(), now.wall);
        uplink.first_failure = Some(began);
        uplink.since = since;
        // This alert can only arrive when the outage is over.
        uplink.severity = Severity::Warning;
    }

    if is_in_use {
        let behind = outages_behind(record, config, reports, way_out, now.wall);
        let incidents = record.incidents.iter_mut().enumerate();
        for (index, incident) in incidents.filter(|(_, it)| it.ended.is_none()) {
            incident.is_behind_uplink = behind.contains(&index);
        }
        name_failed_checks(record);
    }
}

/// Lets the reason of an open incident about the uplink name the checks that have failed with it.
fn name_failed_checks(record: &mut Record) {
    let behind = record.open_incidents().filter(|it| it.is_behind_uplink);
    let names: BTreeSet<&str> =
        behind.filter_map(|it| it.subject.check()).map(|it| &**it).collect();
    if names.is_empty() {
        return;
    }

    let mut list = names.iter().take(NAMED_MAX).copied().collect::<Vec<_>>().join(", ");
    if names.len() > NAMED_MAX {
        list += &format!(" and {} more", names.len() - NAMED_MAX);
    }
    let reason = format!("{REASON}; these failed: {list}");
    if let Some(uplink) = record.open_incidents_mut().find(|it| it.subject == Subject::Uplink) {
        uplink.reason = shortened(reason, REASON_BYTES_MAX).into();
    }
}

/// Returns whether the outage `uplink` is open, or has ended so recently that the nodes may not have
/// probed again.
pub(crate) fn is_recent(uplink: &Incident, now: WallTime) -> bool {
    uplink.ended.is_none_or(|ended| now.since(ended) < SETTLING)
}

/// The start of an outage of the uplink.
struct Start {
    /// When the first probe failed.
    began: WallTime,
    /// When the first site was declared down.
    since: WallTime,
}

/// Returns when the uplink went down, if the outages in doubt prove that it is down.
fn start_of_outage(
    record: &Record,
    config: &MonitorConfig,
    reports: &ReportTable,
    way_out: WallTime,
) -> Option<Start> {
    let in_doubt: Vec<_> =
        outside_outages(record, config).filter(|it| it.is_in_doubt(way_out)).collect();
    let since = in_doubt.iter().map(|it| it.since).min()?;
    let began = in_doubt.iter().map(OutsideOutage::began).min()?;
    if !has_several_sites(in_doubt.iter().map(|it| (it.name, it.check)), reports) {
        return None;
    }

    // An outage that is still open may date from an earlier failure of the uplink. The contacts
    // that its alert was meant for are then the recipients of that failure.
    let earlier = last_outage(record);
    let incidents = in_doubt.iter().map(|it| it.incident).chain(earlier);
    let waiting = incidents.flat_map(|it| &it.recipients).filter(|it| it.told.is_none());
    let contacts: BTreeSet<_> = waiting.map(|it| &it.contact).collect();

    let is_unreachable = |name: &Name| {
        record.contacts.iter().any(|it| it.name == *name && is_unreachable_since(it, since))
    };
    if contacts.is_empty() || !contacts.into_iter().all(is_unreachable) {
        return None;
    }

    let earliest = earlier.and_then(|it| it.ended).unwrap_or_default();
    Some(Start { began: began.max(earliest), since: since.max(earliest) })
}

/// Returns whether a voter has failed to reach the server of `contact` at `since` or later. The
/// other voters are not awaited. Their turns could outlast a short outage, and the last of them would
/// then deliver an outdated alert.
fn is_unreachable_since(contact: &ContactState, since: WallTime) -> bool {
    let mut failures = contact.messages.iter().flat_map(|it| &it.failure);
    let is_unread = contact.plan() == BacklogPlan::Connect || failures.any(|it| it.is_unread);
    is_unread && contact.unable.iter().any(|it| it.at >= since)
}

/// Returns the indices of the open outages that are behind the uplink.
fn outages_behind(
    record: &Record,
    config: &MonitorConfig,
    reports: &ReportTable,
    way_out: WallTime,
    now: WallTime,
) -> BTreeSet<usize> {
    let mut outages = outside_outages(record, config).peekable();
    let is_nearby = |name: &Name| {
        record.states.get(&Subject::Check(name.clone(), None)).is_some_and(|it| it.is_nearby)
    };
    let outside = config.checks.iter().filter(|(name, _)| !is_nearby(name));
    if outages.peek().is_none() || !has_several_sites(outside, reports) {
        return BTreeSet::new();
    }

    let uplink = last_outage(record).filter(|it| is_recent(it, now));
    let behind = outages.filter(|outage| {
        let incident = outage.incident;
        match uplink {
            Some(uplink) => incident.is_behind_uplink || outage.since >= uplink.since,
            None => {
                outage.is_in_doubt(way_out)
                    && !incident.recipients.is_empty()
                    && now.since(outage.since) < DOUBT_MAX
            }
        }
    });
    behind.map(|it| it.index).collect()
}

/// Returns the open outages of the checks whose target is on the internet.
fn outside_outages<'a>(
    record: &'a Record,
    config: &'a MonitorConfig,
) -> impl Iterator<Item = OutsideOutage<'a>> {
    record.incidents.iter().enumerate().filter_map(|(index, incident)| {
        let Subject::Check(name, _) = &incident.subject else { return None };
        if incident.ended.is_some() || incident.is_warning {
            return None;
        }

        let check = config.checks.get(name)?;
        let state = record.states.get(&incident.subject)?;
        let is_outside =
            matches!(check.place, TargetPlace::Site(_) | TargetPlace::Lookup) && !state.is_nearby;
        let since = if incident.is_flapping { *state.changes.last()? } else { incident.since };
        (is_outside && state.is_failing).then_some(OutsideOutage {
            index,
            incident,
            name,
            check,
            since,
        })
    })
}

/// Returns the last known time at which a site has answered any node, or a contact was reached.
fn last_way_out(
    record: &Record,
    config: &MonitorConfig,
    reports: &ReportTable,
    now: Now,
) -> WallTime {
    let sites = config.checks.iter().filter(|(_, check)| site_of(check).is_some());
    let answered = sites
        .map(|(name, _)| reports.of(name))
        .filter(|reports| !reports.iter().any(is_nearby) && keeps(MonitorRule::SiteRefutes))
        .flatten()
        .filter(|report| has_answer(report))
        .map(|report| now.wall.before(now.local.since(report.probed)));

    let recipients = record.incidents.iter().flat_map(|it| &it.recipients);
    let delivered = recipients.filter(|it| it.was_reached()).map(|it| it.at);
    let reached = delivered.chain(record.last_connection());
    let reached = if keeps(MonitorRule::ContactRefutes) { reached.max() } else { None };

    answered.chain(reached).max().unwrap_or_default()
}

/// Returns whether `checks` probe at least two sites, which differ in name and in address.
///
/// If no node knows the address of a site, its name decides. That is the case behind a proxy, and
/// when the nodes have started without their uplink, as after a power failure.
fn has_several_sites<'a>(
    checks: impl Iterator<Item = (&'a Name, &'a CheckPolicy)>,
    reports: &ReportTable,
) -> bool {
    let mut sites =
        checks.filter_map(|(name, check)| Some((site_of(check)?, address_of(reports.of(name)))));
    let Some((first_host, first_address)) = sites.next() else { return false };

    let is_elsewhere = |(host, address): (u32, Option<IpAddr>)| {
        host != first_host && (address.is_none() || address != first_address)
    };
    sites.any(is_elsewhere) || !keeps(MonitorRule::SeveralSites)
}

/// Returns the lowest address that a node knows for a site.
fn address_of(reports: &[NodeReport]) -> Option<IpAddr> {
    if !keeps(MonitorRule::SeveralAddresses) {
        return None;
    }
    reports.iter().filter_map(|it| it.observation.result.address).min()
}

/// Returns the hash of the host on the internet that `check` probes, unless the check is paused.
fn site_of(check: &CheckPolicy) -> Option<u32> {
    let TargetPlace::Site(host) = check.place else { return None };
    (!check.is_paused).then_some(host)
}

fn has_answer(report: &NodeReport) -> bool {
    let result = &report.observation.result;
    let has_refused = result.is_port_closed && keeps(MonitorRule::RefusalRefutes);
    report.outcome().is_up() || result.has_answer || has_refused
}

fn is_nearby(report: &NodeReport) -> bool {
    has_answer(report) && report.observation.result.is_nearby && keeps(MonitorRule::NearbySite)
}
