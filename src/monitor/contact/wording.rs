//! The content of a message: its ids, its subject, and one text for any number of notices (N2, N4).
//!
//! Limits are counted in bytes, which are never fewer than the characters or UTF-16 units that
//! providers count.

use std::cell::{Cell, OnceCell};
use std::collections::BTreeMap;

use quorate_alerting::message::{ContactMessage, Notice};
use quorate_alerting::mutant::{MonitorRule, keeps};
use quorate_alerting::policy::noise::{HOURLY_INCIDENTS_MAX, SUMMARY_INTERVAL};
use quorate_alerting::record::{NoticeKind, Subject};
use quorate_config::settings::cluster::hash;
use quorate_protocol::text::{one_line, shortened};
use quorate_protocol::time::WallTime;
use tz::TimeZone;

use super::phrases::{self, VALUE_BYTES_MAX, name, rounded, verb};
use super::{SendContext, SendPurpose};
use crate::settings::contacts::Contact;
use crate::settings::escape::Syntax;
use crate::settings::providers::{MessageColor, Urgency};
use crate::settings::template_variable::{VERBS, Variable};
use crate::settings::text_template::TextTemplate;

/// The longest subject; Pushover allows 250 characters.
pub(super) const SUBJECT_BYTES_MAX: usize = 200;
/// The longest text, for receivers without a limit.
pub(super) const TEXT_BYTES_MAX: usize = 8000;
/// The lengths to which the values in a subject are cut, one after the other, until it fits.
const SUBJECT_VALUE_BYTES: [usize; 7] = [usize::MAX, 120, 80, 50, 30, 20, 12];
/// Room for the line that counts what was left out.
const REST_BYTES: usize = 60;
/// How much of a description stands in the line of one notice among several.
const EXCERPT_BYTES_MAX: usize = 120;

const UPLINK_NOTE: &str = "other checks that fail are reported once a contact can be reached";

/// The words for one message, which has at least one notice.
pub(super) struct Wording<'a> {
    pub(super) contact: &'a Contact,
    pub(super) message: &'a ContactMessage,
    pub(super) context: &'a SendContext<'a>,
    pub(super) now: WallTime,
    /// The last notice of each incident, by its verb, its severity and its name.
    pub(super) latest: Vec<&'a Notice>,
    /// The contact's time zone, once it was needed.
    pub(super) zone: OnceCell<Option<TimeZone>>,
}

impl<'a> Wording<'a> {
    pub(super) fn new(
        contact: &'a Contact,
        message: &'a ContactMessage,
        context: &'a SendContext<'a>,
    ) -> Self {
        let last: BTreeMap<_, _> =
            message.notices.iter().map(|notice| (notice.incident.number, notice)).collect();
        let mut latest: Vec<_> = last.into_values().collect();
        latest.sort_by_key(|it| {
            let place = VERBS.iter().position(|own| *own == verb(it));
            (place, std::cmp::Reverse(phrases::severity(it)), name(it))
        });
        let now = context.probes.now();
        Self { contact, message, context, now, latest, zone: OnceCell::new() }
    }

    /// Starts every id, so that contacts and clusters may share a receiver.
    fn scope_of(&self, notice: &Notice) -> String {
        scope(self.context, notice.incident.first_name_of(&self.contact.name))
    }

    /// The idempotency key of a notice: at most 64 digits, letters and hyphens.
    pub(super) fn id(&self, notice: &Notice) -> String {
        format!("{}-{}", self.scope_of(notice), notice.id())
    }

    /// The idempotency key of the combined text. It depends on every notice in it: a provider that
    /// has stored an attempt, although that seemed to fail, must not drop one with more notices (N14).
    pub(super) fn message_id(&self) -> String {
        let mut ids: Vec<_> = self.latest.iter().map(|notice| self.id(notice)).collect();
        if !keeps(MonitorRule::IdCoversContent) {
            ids.truncate(1);
        }
        if let [only] = &ids[..] {
            return only.clone();
        }
        ids.sort();
        hash(&ids.join(" ")).to_string()[..32].to_owned()
    }

    /// What all notices of one incident have in common.
    pub(super) fn thread(&self, notice: &Notice) -> String {
        format!("{}-{}", self.scope_of(notice), notice.incident.number)
    }

    pub(super) fn color(notices: &[&Notice]) -> MessageColor {
        notices.iter().map(|notice| phrases::color(notice)).min().unwrap_or(MessageColor::Grey)
    }

    pub(super) fn urgency(&self) -> Urgency {
        self.latest.iter().map(|notice| phrases::urgency(notice)).max().unwrap_or(Urgency::Quiet)
    }

    /// What stands in front of the subject for people, unless a template writes that.
    pub(super) fn emoji(&self) -> String {
        match self.latest[..] {
            [only] if own(self.contact.subject.as_ref(), only).is_some() => String::new(),
            _ => format!("{} ", Self::color(&self.latest).emoji()),
        }
    }

    /// The mentions that the author of the templates wrote for these notices, each once.
    pub(super) fn mentions(&self) -> Vec<&'a str> {
        let contact = self.contact;
        let mut mentions = Vec::new();
        let mut bytes = 0;
        for notice in &self.latest {
            let values = |variable, limit| self.built_in(notice, variable, limit);
            let templates = [&contact.subject, &contact.text].map(|it| own(it.as_ref(), notice));
            for mention in templates.into_iter().flatten().flat_map(|it| it.mentions(&values)) {
                if !mentions.contains(&mention) && bytes + mention.len() < VALUE_BYTES_MAX {
                    bytes += mention.len() + 1;
                    mentions.push(mention);
                }
            }
        }
        mentions
    }

    /// `text` with a mark in front, unless the incident is real.
    pub(super) fn marked(&self, text: &str) -> String {
        match self.context.purpose {
            SendPurpose::Alert => text.to_owned(),
            other @ (SendPurpose::Test | SendPurpose::Rehearsal | SendPurpose::Probe) => {
                format!("[{}] {text}", other.word())
            }
        }
    }

    /// The subject of `notices`, in one line.
    pub(super) fn subject(&self, notices: &[&Notice], syntax: Syntax) -> String {
        self.subject_within(notices, syntax, SUBJECT_BYTES_MAX)
    }

    /// The same in `room` bytes. If it is too long, names and other values are cut, and not the
    /// words that say what happened.
    pub(super) fn subject_within(
        &self,
        notices: &[&Notice],
        syntax: Syntax,
        room: usize,
    ) -> String {
        let with_values_of = |limit: usize| {
            let [only] = notices else { return syntax.escape(&self.title(notices, limit)) };
            let values = |variable, _| match self.built_in(only, variable, limit) {
                subject if variable == Variable::Subject => subject,
                value => shortened(value, limit),
            };
            let filled =
                own(self.contact.subject.as_ref(), only).map(|it| it.fill(&values, syntax));
            // A template whose conditions leave nothing does not apply.
            let filled = filled.filter(|subject| !subject.trim().is_empty());
            filled.unwrap_or_else(|| syntax.escape(&self.title(notices, limit)))
        };
        let mut subject = String::new();
        for limit in SUBJECT_VALUE_BYTES {
            subject = self.marked(&with_values_of(limit));
            if subject.len() <= room {
                break;
            }
        }
        one_line(&subject, room)
    }

    /// The text of `notices` in at most `limit` bytes. If they do not fit, the first are in full,
    /// and of the others there are as many names as fit. The remarks at its end are never cut.
    pub(super) fn text(&self, notices: &[&Notice], syntax: Syntax, limit: usize) -> String {
        let notices = &phrases::without_repeated_vacancies(notices)[..];
        let mut remarks = self.remarks();
        if notices.iter().all(|notice| self.own_text(notice, syntax, true).is_none()) {
            let advice = syntax.escape(&self.advice(notices));
            remarks.insert_str(0, if advice.len() <= limit / 2 { &advice } else { "" });
        }
        let room = limit.saturating_sub(remarks.len());
        let is_mixed = notices.iter().any(|it| phrases::color(it) != phrases::color(notices[0]));
        let mut text = String::new();
        let mut ends = Vec::new();
        for notice in notices {
            text += if text.is_empty() { "" } else { "\n" };
            text += &match (self.own_text(notice, syntax, notices.len() == 1), notices.len()) {
                (Some(own), _) => own,
                (None, 1) => syntax.escape(&self.details(notice)),
                (None, _) if is_mixed && self.contact.channel.is_for_people() => {
                    let emoji = phrases::color(notice).emoji();
                    format!("{emoji} {}", syntax.escape(&self.line(notice)))
                }
                (None, _) => syntax.escape(&self.line(notice)),
            };
            ends.push(text.len());
            if text.len() > room && notices.len() > 1 {
                let for_names = names(notices, syntax, room / 2).len() + REST_BYTES;
                let for_full = room.saturating_sub(for_names + 1);
                let count = ends.iter().take_while(|end| **end <= for_full).count().max(1);
                text.truncate(ends[count - 1]);
                text = shortened(text, for_full) + "\n";
                text += &names(&notices[count..], syntax, room.saturating_sub(text.len()));
                break;
            }
        }
        shortened(text, room) + &remarks
    }

    /// What the contact's `text` says about `notice`, unless that is nothing. Among several notices
    /// it has no subject of its own, so it begins with the name if the template leaves that out.
    fn own_text(&self, notice: &Notice, syntax: Syntax, is_alone: bool) -> Option<String> {
        let is_named = Cell::new(is_alone);
        let values = |variable, limit| {
            is_named.set(is_named.get() || matches!(variable, Variable::Check | Variable::Subject));
            self.built_in(notice, variable, limit)
        };
        let text = own(self.contact.text.as_ref(), notice)?.fill(&values, syntax);
        match (text.trim().is_empty(), is_named.get()) {
            (true, _) => None,
            (false, true) => Some(text),
            (false, false) => Some(format!("{}: {text}", syntax.escape(&name(notice)))),
        }
    }

    /// The lines that follow a built-in text: where to look, and how to acknowledge.
    pub(super) fn advice(&self, notices: &[&Notice]) -> String {
        let mut advice =
            self.link(notices).map(|link| format!("\nLink: {link}")).unwrap_or_default();
        let mut open = notices.iter().filter_map(|notice| phrases::name_to_acknowledge(notice));
        if self.context.purpose != SendPurpose::Test
            && let Some(first) = open.next()
        {
            let which = if open.all(|other| other == first) { "" } else { " the first" };
            advice += &format!("\nTo acknowledge{which}: {}", phrases::ack_command(first));
        }
        advice
    }

    fn remarks(&self) -> String {
        let mut remarks = String::new();
        if self.context.purpose != SendPurpose::Alert {
            let word = self.context.purpose.word();
            let node = self.context.node;
            remarks += &format!("\nThis is a {word}, sent by {node}. There is no such incident.");
        }
        if self.message.is_repetition {
            remarks += "\nPossible repetition: this message may have been delivered before.";
        }
        if self.message.is_summary {
            let interval = rounded(SUMMARY_INTERVAL);
            remarks += &format!("\nSummary: after {HOURLY_INCIDENTS_MAX} incidents in an hour, ");
            remarks += &format!("this is reported every {interval}.");
        }
        remarks
    }

    /// One notice among several.
    fn line(&self, notice: &Notice) -> String {
        let value = |variable| self.built_in(notice, variable, usize::MAX);
        let sentence = phrases::sentence(notice, self.now, usize::MAX);
        let has_result = matches!(notice.incident.subject, Subject::Failover | Subject::Quorum(_));
        let label =
            if notice.kind == NoticeKind::Up && !has_result { "; the reason was" } else { "" };
        let cause = phrases::cause(notice);
        // The title of a finding is the first clause of its cause.
        let title = notice.incident.title.as_deref().filter(|title| sentence.starts_with(title));
        let mut line = match title.and_then(|title| cause.strip_prefix(title)) {
            Some(details) => format!("{sentence}{details}"),
            None => format!("{sentence}{label}: {cause}"),
        };
        if !notice.incident.seen_by.is_empty() {
            line += &format!(" (seen by {})", value(Variable::SeenBy));
        }
        if matches!(notice.kind, NoticeKind::Down | NoticeKind::StillDown) {
            if notice.incident.next_step().is_some() {
                line += &format!(". Next step: {}", phrases::next_step(notice));
            }
            let description = shortened(value(Variable::Description), EXCERPT_BYTES_MAX);
            for help in [description, self.runbook_in_text(notice)] {
                line += &if help.is_empty() { help } else { format!(" - {help}") };
            }
        }
        line
    }

    /// One notice by itself.
    pub(super) fn details(&self, notice: &Notice) -> String {
        let incident = &notice.incident;
        let is_over = notice.kind == NoticeKind::Up;
        let value = |variable| self.built_in(notice, variable, usize::MAX);
        let (of_end, noun) = match incident.subject {
            Subject::Check(..) | Subject::Contact(_) => ("Reason was", "Check"),
            Subject::Node(_)
            | Subject::Service(_)
            | Subject::Job(_)
            | Subject::Finding(_)
            | Subject::Unwatched(..) => ("Reason was", "Subject"),
            Subject::Failover | Subject::Quorum(_) => ("Result", "Subject"),
        };
        let unless = |is_left_out, text| if is_left_out { String::new() } else { text };
        let is_in_subject = self.contact.channel.is_for_people() && self.contact.subject.is_none();
        let all = usize::from(incident.opening.passing) + usize::from(incident.opening.failing);
        let count = incident.seen_by.len();
        let others = unless(all <= count, format!(" ({count} of {all} nodes)"));
        let acknowledged = incident.acknowledged.as_ref().map(|(_, time)| {
            format!("{}, {}", value(Variable::AcknowledgedBy), self.local_time(*time))
        });
        let uplink = self.context.settings.config.uplink.clone();
        let is_uplink = !incident.is_warning
            && uplink.is_some_and(|name| incident.subject == Subject::Check(name, None));
        let facts = [
            (if is_over { of_end } else { "Reason" }, phrases::cause(notice)),
            ("Next step", phrases::next_step(notice)),
            (noun, unless(is_in_subject, name(notice))),
            ("Severity", unless(is_over, value(Variable::Severity))),
            ("Uplink", unless(!is_uplink || is_over, UPLINK_NOTE.to_owned())),
            ("Target", value(Variable::Target)),
            ("Seen by", unless(incident.seen_by.is_empty(), value(Variable::SeenBy) + &others)),
            ("Began", value(Variable::LocalSince)),
            ("Ended", incident.ended.map(|time| self.local_time(time)).unwrap_or_default()),
            ("Acknowledged by", acknowledged.unwrap_or_default()),
            ("Runbook", unless(is_over, self.runbook_in_text(notice))),
            ("Description", value(Variable::Description)),
        ];
        let known = facts.iter().filter(|(_, value)| !value.is_empty());
        known.map(|(label, value)| format!("{label}: {value}")).collect::<Vec<_>>().join("\n")
    }

    /// The escape of a mention would break a URL that has an `@`.
    fn runbook_in_text(&self, notice: &Notice) -> String {
        self.runbook(notice).unwrap_or_default().replace('@', "%40")
    }
}

/// `template`, if it applies to `notice`. One that was written for outages would announce an
/// acknowledgement as an outage, with all its mentions.
fn own<'t>(template: Option<&'t TextTemplate>, notice: &Notice) -> Option<&'t TextTemplate> {
    let acknowledged = NoticeKind::Acknowledged;
    template.filter(|it| notice.kind != acknowledged || it.tests_for(acknowledged.word()))
}

/// Twelve digits for `name` in this cluster. They depend on the cluster's name and not on its id,
/// which a forced recovery changes.
pub(super) fn scope(context: &SendContext<'_>, name: &str) -> String {
    let text = format!("{}\t{name}\t{}", context.settings.cluster, context.purpose.word());
    hash(&text).to_string()[..12].to_owned()
}

/// The names of as many of `notices` as fit into `room` bytes, and the number of the others.
fn names(notices: &[&Notice], syntax: Syntax, room: usize) -> String {
    let mut text = String::new();
    let mut last = "";
    for (index, notice) in notices.iter().enumerate() {
        let verb = verb(notice);
        let start = if verb == last { ", ".into() } else { format!("\n{verb}: ") };
        let next = start + &syntax.escape(&name(notice));
        if text.len() + next.len() + REST_BYTES > room {
            text += &format!("\nand {} more; see quorate incidents", notices.len() - index);
            break;
        }
        text += &next;
        last = verb;
    }
    text.trim_start().to_owned()
}
