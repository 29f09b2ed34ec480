//! The built-in subject of a message: what the users of the services notice, and then what has
//! happened.

use std::collections::BTreeSet;

use quorate_alerting::message::Notice;
use quorate_alerting::record::{NoticeKind, Subject};
use quorate_config::assessment::Impact;

use super::phrases::{self, name, verb};
use super::wording::Wording;

/// More notices with one verb are counted, and so are names that are longer together.
const NAMED_MAX: usize = 3;
const NAMES_BYTES_MAX: usize = 50;

impl Wording<'_> {
    /// The state of the services, if one of `notices` is about the cluster.
    pub(super) fn impact(&self, notices: &[&Notice]) -> Option<&Impact> {
        let is_about_cluster = notices.iter().any(|it| phrases::is_about_cluster(it));
        if is_about_cluster { self.context.impact } else { None }
    }

    /// The subject of `notices`, which are sorted by verb. Names have at most `limit` bytes.
    pub(super) fn title(&self, notices: &[&Notice], limit: usize) -> String {
        let notices = &phrases::without_repeated_vacancies(notices)[..];
        let impact = self.impact(notices);
        let lead = impact.map(|it| it.text.clone()).or_else(|| lack_of_master(notices));
        let quorum = notices.iter().filter(|it| is_about_quorum(it));
        // The services were down for the same time, and other sides have only been cut off.
        let quorum =
            quorum.max_by_key(|it| (it.incident.ended.is_none(), it.incident.title.is_some()));
        let adds_nothing = |it: &Notice| {
            let is_explained = quorum.is_some_and(|quorum| {
                quorum.kind == it.kind && quorum.incident.number != it.incident.number
            });
            match &it.incident.subject {
                Subject::Service(service) if it.kind == NoticeKind::Down => {
                    impact.is_some_and(|impact| impact.down.iter().any(|it| **it == **service))
                }
                Subject::Service(_) | Subject::Quorum(_) => is_explained,
                Subject::Check(..)
                | Subject::Contact(_)
                | Subject::Node(_)
                | Subject::Failover
                | Subject::Unwatched(..)
                | Subject::Job(_)
                | Subject::Finding(_) => false,
            }
        };
        let open = notices.iter().map(|it| &it.incident).filter(|it| it.ended.is_none());
        let down: BTreeSet<_> = open.filter(|it| !it.is_warning).map(|it| &it.subject).collect();
        // An earlier recovery would read as the latest news of a subject that is down again.
        let is_outdated =
            |it: &Notice| it.kind == NoticeKind::Up && down.contains(&it.incident.subject);
        let news = notices.iter().copied().filter(|it| !adds_nothing(it) && !is_outdated(it));
        // The length of an outage of everything is never lost in a count.
        let (quorums, others): (Vec<_>, Vec<_>) = news.partition(|it| is_about_quorum(it));
        let groups =
            others.chunk_by(|a, b| verb(a) == verb(b)).chain(quorums.chunks(1)).map(|group| {
                match group {
                    [only] if notices.len() == 1 || phrases::is_about_cluster(only) => {
                        phrases::sentence(only, self.now, limit)
                    }
                    _ => enumeration(group, limit),
                }
            });
        let parts: Vec<_> = lead.into_iter().chain(groups).collect();
        format!("[{}] {}", self.context.settings.cluster, parts.join("; "))
    }
}

fn is_about_quorum(notice: &Notice) -> bool {
    matches!(notice.incident.subject, Subject::Quorum(_))
}

/// What a lost quorum means in a cluster without services.
fn lack_of_master(notices: &[&Notice]) -> Option<String> {
    let incident = &notices.iter().find(|it| is_about_quorum(it))?.incident;
    let Subject::Quorum(node) = &incident.subject else { return None };
    (incident.ended.is_none() && incident.title.is_some()).then(|| format!("{node} has no master"))
}

/// The names or the number of the notices in `group`, and their verb.
fn enumeration(group: &[&Notice], limit: usize) -> String {
    let own = noun(group[0]).filter(|own| group.iter().all(|it| noun(it) == Some(*own)));
    let mut names: Vec<_> = group.iter().take(NAMED_MAX).map(|notice| name(notice)).collect();
    // One `quorate ack` covers the warning and the outage of a check.
    names.dedup();
    let names = names.join(", ");
    let count = group.len();
    let is_short = count <= NAMED_MAX && names.len() <= limit.min(NAMES_BYTES_MAX);
    let plural = if count == 1 { "" } else { "s" };
    let who = match (own, verb(group[0])) {
        _ if is_short && group.iter().all(|it| noun(it).is_some()) => names,
        (Some(noun), _) => format!("{count} {noun}{plural}"),
        (None, "down" | "flapping" | "warning") => return format!("{count} new problems"),
        (None, "still down") => return format!("{count} problems remain"),
        (None, "recovered" | "cleared") => return format!("{count} problems are over"),
        (None, _) => format!("{count} problems"),
    };
    match verb(group[0]) {
        "warning" => format!("{who} with a warning"),
        verb => format!("{who} {verb}"),
    }
}

/// What its subject is; none if the name of that means nothing to a reader.
fn noun(notice: &Notice) -> Option<&'static str> {
    match notice.incident.subject {
        Subject::Check(..) => Some("check"),
        Subject::Unwatched(..) => Some("probe"),
        Subject::Contact(_) => Some("contact"),
        Subject::Node(_) => Some("node"),
        Subject::Service(_) => Some("service"),
        Subject::Job(_) => Some("job"),
        Subject::Finding(_) | Subject::Failover | Subject::Quorum(_) => None,
    }
}
