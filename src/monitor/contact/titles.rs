//! Builds the default subject line of a message. It first states the impact on the users of the
//! services, and then what has happened.

use std::collections::BTreeSet;

use quorate_alerting::message::Notice;
use quorate_alerting::record::{NoticeKind, Subject};
use quorate_assessment::Impact;

use super::phrases::{self, name, verb};
use super::wording::Wording;

/// The maximum number of notices with the same verb that a subject lists by name. Above that, it
/// gives only their count.
const NAMED_MAX: usize = 3;
/// The maximum total length of the listed names. Above that, the subject gives only their count.
const NAMES_BYTES_MAX: usize = 50;

impl Wording<'_> {
    /// Returns the state of the services if any of `notices` is about the cluster.
    pub(super) fn impact(&self, notices: &[&Notice]) -> Option<&Impact> {
        let is_about_cluster = notices.iter().any(|it| phrases::is_about_cluster(it));
        if is_about_cluster { self.context.impact } else { None }
    }

    /// Returns the default subject for `notices`, which must be sorted by verb. Names are cut to
    /// `limit` bytes.
    pub(super) fn title(&self, notices: &[&Notice], limit: usize) -> String {
        let notices = &phrases::without_repeated_vacancies(notices)[..];
        let impact = self.impact(notices);
        let lead = match impact {
            Some(impact) => Some(impact.text.clone()),
            None => lack_of_master(notices),
        };

        // Pick the most informative notice about a lost quorum. Prefer an incident that is still
        // open, and after that one in which the whole cluster had no master. Only that kind has a
        // title.
        let quorum = notices.iter().copied().filter(|it| is_about_quorum(it));
        let quorum =
            quorum.max_by_key(|it| (it.incident.ended.is_none(), it.incident.title.is_some()));

        let open = notices.iter().map(|it| &it.incident).filter(|it| it.ended.is_none());
        let down: BTreeSet<_> = open.filter(|it| !it.is_warning).map(|it| &it.subject).collect();
        // If a check or node has recovered and then gone down again, leave out the recovery. A
        // reader would mistake it for the current state.
        let is_outdated =
            |it: &Notice| it.kind == NoticeKind::Up && down.contains(&it.incident.subject);
        let news = notices.iter().copied();
        let news = news.filter(|it| !is_redundant(it, impact, quorum) && !is_outdated(it));

        // Notices with the same verb are grouped, as in "5 checks down". A notice about a lost
        // quorum always gets its own sentence instead, so that the duration of a total outage stays
        // visible.
        let (quorums, others): (Vec<_>, Vec<_>) = news.partition(|it| is_about_quorum(it));
        let groups = others.chunk_by(|a, b| verb(a) == verb(b)).chain(quorums.chunks(1));

        let mut parts: Vec<String> = lead.into_iter().collect();
        for group in groups {
            parts.push(match group {
                [only] if notices.len() == 1 || phrases::is_about_cluster(only) => {
                    phrases::sentence(only, self.now, limit)
                }
                _ => enumeration(group, limit),
            });
        }
        format!("[{}] {}", self.context.settings.cluster, parts.join("; "))
    }
}

/// Whether `notice` can be left out of the subject line, because the line already says the same.
///
/// The line begins with `impact`, a summary of the services' state. If the line reports a lost
/// quorum, `quorum` is that notice.
fn is_redundant(notice: &Notice, impact: Option<&Impact>, quorum: Option<&Notice>) -> bool {
    // A notice is redundant if the subject line reports a lost quorum that explains it. A lost
    // quorum explains a service's outage, because there was no master. It also explains another
    // node's lost quorum, which is the same network split seen from the other side.
    //
    // `quorum` explains `notice` only if it belongs to a different incident and reports the same
    // stage, for example if both are recoveries.
    let is_explained = quorum.is_some_and(|quorum| {
        quorum.kind == notice.kind && quorum.incident.number != notice.incident.number
    });

    match &notice.incident.subject {
        // The subject line begins with a summary of the services (`impact`). If the summary already
        // lists this service as down, the notice about its outage adds nothing.
        Subject::Service(service) if notice.kind == NoticeKind::Down => {
            impact.is_some_and(|impact| impact.down.iter().any(|it| **it == **service))
        }
        Subject::Service(_) | Subject::Quorum(_) => is_explained,
        Subject::Check(..)
        | Subject::Contact(_)
        | Subject::Node(_)
        | Subject::Failover
        | Subject::Uplink
        | Subject::Unwatched(..)
        | Subject::Job(_)
        | Subject::Finding(_) => false,
    }
}

fn is_about_quorum(notice: &Notice) -> bool {
    matches!(notice.incident.subject, Subject::Quorum(_))
}

/// Returns "NODE has no master" if `notices` report that the whole cluster is still without a
/// master. In a cluster without services, this text begins the subject line, in place of the usual
/// summary of the services.
fn lack_of_master(notices: &[&Notice]) -> Option<String> {
    let incident = &notices.iter().find(|it| is_about_quorum(it))?.incident;
    let Subject::Quorum(node) = &incident.subject else { return None };
    let is_vacancy = incident.title.is_some() && !incident.is_only_monitoring;
    (incident.ended.is_none() && is_vacancy).then(|| format!("{node} has no master"))
}

/// Describes a `group` of notices that share a verb, either by name ("shop, db down") or by count
/// ("5 checks down").
fn enumeration(group: &[&Notice], limit: usize) -> String {
    let common_noun =
        noun(group[0]).filter(|first| group.iter().all(|it| noun(it) == Some(*first)));
    let mut names: Vec<_> = group.iter().take(NAMED_MAX).map(|notice| name(notice)).collect();
    // A check appears twice if one `quorate ack` has acknowledged both its warning and its outage.
    // List its name only once.
    names.dedup();
    let names = names.join(", ");

    let count = group.len();
    let is_short = count <= NAMED_MAX && names.len() <= limit.min(NAMES_BYTES_MAX);
    let plural = if count == 1 { "" } else { "s" };
    // List the names if there are few, and each notice is about something with a name (`noun`
    // returns `Some`). Otherwise give a count, such as "5 checks". If the notices are about
    // different kinds of things, call them "problems".
    let subjects = match (common_noun, verb(group[0])) {
        _ if is_short && group.iter().all(|it| noun(it).is_some()) => names,
        (Some(noun), _) => format!("{count} {noun}{plural}"),
        (None, "down" | "flapping" | "warning") => return format!("{count} new problems"),
        (None, "still down") => return format!("{count} problems remain"),
        (None, "recovered" | "cleared") => return format!("{count} problems are over"),
        (None, _) => format!("{count} problems"),
    };

    match verb(group[0]) {
        "warning" => format!("{subjects} with a warning"),
        verb => format!("{subjects} {verb}"),
    }
}

/// Returns the noun for what `notice` is about, such as `check` or `node`. Returns `None` if that
/// has no meaningful name to show, as for a change of master.
fn noun(notice: &Notice) -> Option<&'static str> {
    match notice.incident.subject {
        Subject::Check(..) => Some("check"),
        Subject::Unwatched(..) => Some("probe"),
        Subject::Contact(_) => Some("contact"),
        Subject::Node(_) => Some("node"),
        Subject::Service(_) => Some("service"),
        Subject::Job(_) => Some("job"),
        Subject::Uplink => Some("uplink"),
        Subject::Finding(_) | Subject::Failover | Subject::Quorum(_) => None,
    }
}
