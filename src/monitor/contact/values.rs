//! Computes the values of the template variables in a message.

use quorate_alerting::message::Notice;
use quorate_alerting::record::ReportCounts;
use quorate_protocol::text::one_line;
use quorate_protocol::time::WallTime;
use quorate_settings::names;
use quorate_system::time_zone;

use super::phrases::{self, VALUE_BYTES_MAX};
use super::wording::{SUBJECT_BYTES_MAX, TEXT_BYTES_MAX, Wording};
use crate::settings::Check;
use crate::settings::escape::Syntax;
use crate::settings::template_variable::Variable;

impl Wording<'_> {
    /// Returns the value of `variable` in a webhook request or a command that reports `notices`.
    /// The variables `subject` and `text` are filled from the contact's own templates, if it has
    /// any. Variables that describe a single incident use the first notice.
    pub(super) fn value(&self, notices: &[&Notice], variable: Variable, limit: usize) -> String {
        match (variable, notices) {
            (Variable::Subject, _) => {
                self.subject_within(notices, Syntax::Plain, limit.min(SUBJECT_BYTES_MAX))
            }
            (Variable::Text, _) => self.text(notices, Syntax::Plain, limit.min(TEXT_BYTES_MAX)),
            (Variable::Count, _) => notices.len().to_string(),
            (Variable::Link, _) => self.link(notices).unwrap_or_default(),
            (Variable::Color, _) => Self::color(notices).word().to_owned(),
            (Variable::Emoji, _) => Self::color(notices).emoji().to_owned(),
            // If the message has two or more notices, `id` is the id of the whole message, and
            // `check` lists all their names.
            (Variable::Id, [_, _, ..]) => self.message_id(),
            (Variable::Check, [_, _, ..]) => {
                let all: Vec<_> = notices.iter().map(|notice| phrases::name(notice)).collect();
                names::abridged(&all.iter().map(String::as_str).collect::<Vec<_>>(), all.len())
            }
            _ => self.built_in(notices[0], variable, usize::MAX),
        }
    }

    /// Returns the value of `variable`, for filling in the contact's subject and text templates. In
    /// these templates, `{{subject}}` and `{{text}}` stand for quorate's default subject and text.
    /// The default subject cuts each name of a check or node to `limit` bytes.
    pub(super) fn built_in(&self, notice: &Notice, variable: Variable, limit: usize) -> String {
        let incident = &notice.incident;
        let cluster = &self.context.settings.cluster;
        let check = || self.check(notice);
        let ReportCounts { passing, failing } = phrases::counts(notice);
        let line = |text: Option<&str>| one_line(text.unwrap_or_default(), VALUE_BYTES_MAX);

        match variable {
            Variable::Check => phrases::name(notice),
            Variable::State => notice.kind.word().to_owned(),
            Variable::Verb if self.contact.is_program() => phrases::fixed_verb(notice).to_owned(),
            Variable::Verb => phrases::verb(notice).to_owned(),
            Variable::Reason => phrases::reason(notice),
            Variable::Target => line(check().map(Check::target).as_deref()),
            Variable::Kind => line(check().map(Check::kind)),
            Variable::Group => line(check().and_then(|it| it.group.as_deref())),
            Variable::Since => phrases::time(incident.began()),
            Variable::Duration => phrases::duration(notice, self.now),
            Variable::Time => phrases::time(self.now),
            Variable::SeenBy => incident.seen_by.join(", "),
            Variable::Cluster => cluster.to_string(),
            Variable::Node => self.context.node.to_owned(),
            Variable::Incident => incident.key(cluster),
            Variable::Id => self.id(notice),
            Variable::Repetition => self.message.is_repetition.to_string(),
            Variable::Purpose => self.context.purpose.word().to_owned(),
            Variable::Subject => self.title(&[notice], limit),
            Variable::Text => self.details(notice) + &self.advice(&[notice]),
            Variable::Severity => phrases::severity(notice).word().to_owned(),
            Variable::Previous => notice.previous_state().word().to_owned(),
            Variable::Color => phrases::color(notice).word().to_owned(),
            Variable::Emoji => phrases::color(notice).emoji().to_owned(),
            Variable::Description => line(check().and_then(|it| it.description.as_deref())),
            Variable::Runbook => self.runbook(notice).unwrap_or_default(),
            Variable::Link => self.link(&[notice]).unwrap_or_default(),
            Variable::AcknowledgedBy => phrases::acknowledged_by(notice),
            Variable::LocalSince => self.local_time(incident.began()),
            Variable::LocalTime => self.local_time(self.now),
            Variable::Reports => passing.saturating_add(failing).to_string(),
            Variable::Passing => passing.to_string(),
            Variable::Failing => failing.to_string(),
            Variable::Count => self.latest.len().to_string(),
        }
    }

    /// Returns the value of `variable` for a single notice, without an additional length limit.
    pub(super) fn value_of(&self, notice: &Notice, variable: Variable) -> String {
        self.value(&[notice], variable, usize::MAX)
    }

    /// Returns the check that `notice` is about, if that check still exists.
    fn check(&self, notice: &Notice) -> Option<&Check> {
        self.context.settings.check(notice.incident.subject.check()?).map(|check| &**check)
    }

    pub(super) fn runbook(&self, notice: &Notice) -> Option<String> {
        self.check(notice)?.runbook.clone()
    }

    /// Returns a link into the web interface: to the page of the check if all `notices` are about
    /// the same check, and otherwise to the start page.
    pub(super) fn link(&self, notices: &[&Notice]) -> Option<String> {
        let base = self.context.settings.web_url(self.context.node)?;
        let first = notices[0].incident.subject.check();
        let is_same_check = notices.iter().all(|notice| notice.incident.subject.check() == first);
        if is_same_check && let Some(check) = self.check(notices[0]) {
            return Some(format!("{base}/checks/{}", Syntax::Url.escape(&check.name)));
        }
        Some(base + "/")
    }

    /// Formats `time` in the contact's time zone, such as `2026-01-01 01:00:00 CET`. If that zone
    /// is not installed on this node, UTC is used, and `quorate doctor` reports the problem.
    pub(super) fn local_time(&self, time: WallTime) -> String {
        let zone = self.zone.get_or_init(|| match &self.contact.time_zone {
            Some(name) => time_zone::named(name),
            None => time_zone::of_process(),
        });

        let (offset_s, name) = time_zone::offset_at(zone.as_ref(), time.0 / 1000);
        // Add the zone's offset, and format the result as if it were UTC. Then replace the `T` and
        // `Z` of RFC 3339 by spaces, and append the zone's name.
        let shifted = WallTime(time.0.saturating_add_signed(i64::from(offset_s) * 1000));
        phrases::time(shifted).replace(['T', 'Z'], " ") + &name
    }
}
