//! Builds the content of a message: its ids, its subject, and a single text that covers any number
//! of notices (N2, N4).
//!
//! A contact may have its own templates for the subject and the text. Otherwise the built-in text
//! is used, which is a list of facts for a single notice (`details`), or one line for each of
//! several notices (`line`).
//!
//! `Wording` has further methods in two other modules. `titles` builds the default subject
//! (`title`). `values` computes the template variables: `built_in` for the contact's subject and
//! text templates, and `value` for webhooks and commands. These two differ in the variables
//! `subject` and `text`. `built_in` returns the default wording for them, whereas `value` uses the
//! contact's templates.
//!
//! Length limits are counted in bytes. That is safe for providers that count characters or UTF-16
//! units, because a text never has more of those than bytes.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use std::cell::{Cell, OnceCell};
use std::collections::BTreeMap;

use jiff::tz::TimeZone;
use quorate_alerting::message::{ContactMessage, Notice};
use quorate_alerting::mutant::{MonitorRule, keeps};
use quorate_alerting::policy::noise::{HOURLY_INCIDENTS_MAX, SUMMARY_INTERVAL};
use quorate_alerting::record::{NoticeKind, Subject};
use quorate_protocol::sorting::SortOn;
use quorate_protocol::text::{one_line, shortened};
use quorate_protocol::time::WallTime;
use quorate_settings::cluster::hash;

use super::phrases::{self, VALUE_BYTES_MAX, name, rounded, verb};
use super::{SendContext, SendPurpose};
use crate::settings::contacts::Contact;
use crate::settings::escape::Syntax;
use crate::settings::providers::{MessageColor, Urgency};
use crate::settings::template_variable::{VERBS, Variable};
use crate::settings::text_template::TextTemplate;

/// The length limit for a subject line. It is below Pushover's limit of 250 characters for a title.
pub(super) const SUBJECT_BYTES_MAX: usize = 200;
/// The length limit for a text, if the receiver has no limit of its own.
pub(super) const TEXT_BYTES_MAX: usize = 8000;
/// Decreasing length limits for the values in a subject. They are tried in order until the subject
/// fits.
const SUBJECT_VALUE_BYTES: [usize; 7] = [usize::MAX, 120, 80, 50, 30, 20, 12];
/// The space reserved for the final line "and N more", which counts the notices that did not fit.
const REST_BYTES: usize = 60;
/// How much of a check's description is shown when a message lists several notices.
const EXCERPT_BYTES_MAX: usize = 120;

/// The remark that is added to an alert about the `uplink` check. That check tests the cluster's
/// own internet connection.
const UPLINK_NOTE: &str = "other checks that fail are reported once a contact can be reached";

/// Produces the subject, text and ids of one message, which has at least one notice.
pub(super) struct Wording<'a> {
    pub(super) contact: &'a Contact,
    pub(super) message: &'a ContactMessage,
    pub(super) context: &'a SendContext<'a>,
    pub(super) now: WallTime,
    /// The latest notice of each incident in the message. They are sorted by their verb (such as
    /// `down` or `recovered`), then by severity with the highest first, and then by name.
    pub(super) latest: Vec<&'a Notice>,
    /// The contact's time zone, which is loaded on first use.
    pub(super) zone: OnceCell<Option<TimeZone>>,
}

impl<'a> Wording<'a> {
    pub(super) fn new(
        contact: &'a Contact,
        message: &'a ContactMessage,
        context: &'a SendContext<'a>,
    ) -> Self {
        // A later notice of an incident replaces an earlier one in the map.
        let last: BTreeMap<_, _> =
            message.notices.iter().map(|notice| (notice.incident.number, notice)).collect();
        let mut latest: Vec<_> = last.into_values().collect();
        latest.sort_on(|notice| {
            let verb_rank = VERBS.iter().position(|it| *it == verb(notice));
            (verb_rank, std::cmp::Reverse(phrases::severity(notice)), name(notice))
        });

        let now = context.probes.now();
        Self { contact, message, context, now, latest, zone: OnceCell::new() }
    }

    /// Returns the prefix of every id for `notice`. It depends on the contact and the cluster, so
    /// that ids do not collide if several contacts or clusters send to the same receiver.
    fn scope_of(&self, notice: &Notice) -> String {
        scope(self.context, notice.incident.first_name_of(&self.contact.name))
    }

    /// Returns the idempotency key of `notice`, which has at most 64 digits, letters and hyphens.
    pub(super) fn id(&self, notice: &Notice) -> String {
        format!("{}-{}", self.scope_of(notice), notice.id())
    }

    /// Returns the idempotency key of the whole message, by which a provider detects duplicates.
    ///
    /// The key depends on every notice in the message (N14), because a retry may carry more notices
    /// than the first attempt. Suppose that the provider accepted notice A, but its reply was lost.
    /// A retry with the notices A and B needs a new key, or the provider would drop it and B would
    /// be lost.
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

    /// Returns an id that all notices of the same incident share.
    pub(super) fn thread(&self, notice: &Notice) -> String {
        format!("{}-{}", self.scope_of(notice), notice.incident.number)
    }

    /// Returns the color of a message with `notices`, which is the most alarming of their colors.
    pub(super) fn color(notices: &[&Notice]) -> MessageColor {
        notices.iter().map(|notice| phrases::color(notice)).min().unwrap_or(MessageColor::Grey)
    }

    pub(super) fn urgency(&self) -> Urgency {
        self.latest.iter().map(|notice| phrases::urgency(notice)).max().unwrap_or(Urgency::Quiet)
    }

    /// Returns the emoji and space that precede the subject in messages for people. Returns an
    /// empty string if the contact's own template provides the subject.
    pub(super) fn emoji(&self) -> String {
        match self.latest[..] {
            [only] if applicable_template(self.contact.subject.as_ref(), only).is_some() => {
                String::new()
            }
            _ => format!("{} ", Self::color(&self.latest).emoji()),
        }
    }

    /// Returns the mentions, such as `@here`, that the contact's templates produce for these
    /// notices, without duplicates. Together they take at most `VALUE_BYTES_MAX` bytes.
    pub(super) fn mentions(&self) -> Vec<&'a str> {
        let contact = self.contact;
        let mut mentions = Vec::new();
        let mut bytes = 0;

        for notice in &self.latest {
            let values = |variable, limit| self.built_in(notice, variable, limit);
            let templates = [&contact.subject, &contact.text]
                .map(|it| applicable_template(it.as_ref(), notice));
            for mention in templates.into_iter().flatten().flat_map(|it| it.mentions(&values)) {
                if !mentions.contains(&mention) && bytes + mention.len() < VALUE_BYTES_MAX {
                    bytes += mention.len() + 1;
                    mentions.push(mention);
                }
            }
        }
        mentions
    }

    /// Returns `text` with a prefix such as `[test]`, unless the message is a real alert.
    pub(super) fn with_purpose_prefix(&self, text: &str) -> String {
        match self.context.purpose {
            SendPurpose::Alert => text.to_owned(),
            other @ (SendPurpose::Test | SendPurpose::Rehearsal | SendPurpose::Probe) => {
                format!("[{}] {text}", other.word())
            }
        }
    }

    /// Returns the subject for `notices` as a single line.
    pub(super) fn subject(&self, notices: &[&Notice], syntax: Syntax) -> String {
        self.subject_within(notices, syntax, SUBJECT_BYTES_MAX)
    }

    /// Returns the subject for `notices` in at most `room` bytes. To make it fit, names and other
    /// values are shortened first, so that the words that describe the event survive.
    pub(super) fn subject_within(
        &self,
        notices: &[&Notice],
        syntax: Syntax,
        room: usize,
    ) -> String {
        let mut subject = String::new();
        for limit in SUBJECT_VALUE_BYTES {
            subject =
                self.with_purpose_prefix(&self.subject_with_value_limit(notices, syntax, limit));
            if subject.len() <= room {
                break;
            }
        }
        one_line(&subject, room)
    }

    /// Returns the subject for `notices`, with each value in it cut to `limit` bytes. The contact's
    /// subject template is used only if there is exactly one notice.
    fn subject_with_value_limit(
        &self,
        notices: &[&Notice],
        syntax: Syntax,
        limit: usize,
    ) -> String {
        if let [only] = notices
            && let Some(template) = applicable_template(self.contact.subject.as_ref(), only)
        {
            // Supply the values of the template's variables, each cut to `limit` bytes. Do not cut
            // `{{subject}}`, the whole built-in subject line, because `built_in` has already cut
            // the names in it.
            let values = |variable, _| match self.built_in(only, variable, limit) {
                subject if variable == Variable::Subject => subject,
                value => shortened(value, limit),
            };

            // If the template's conditions produce an empty subject, use the built-in subject.
            let filled = template.fill(&values, syntax);
            if !filled.trim().is_empty() {
                return filled;
            }
        }
        syntax.escape(&self.title(notices, limit))
    }

    /// Returns the text for `notices` in at most `limit` bytes.
    ///
    /// If not all notices fit, the first ones are shown in full, and the others are listed by name
    /// as far as space allows. The closing remarks, such as the note that the message may be a
    /// repetition, are never cut.
    pub(super) fn text(&self, notices: &[&Notice], syntax: Syntax, limit: usize) -> String {
        let notices = &phrases::without_repeated_vacancies(notices)[..];

        // Add the link and the `quorate ack` hint to a built-in text, unless they would take more
        // than half of the space.
        let mut remarks = self.remarks();
        if notices.iter().all(|notice| self.templated_text(notice, syntax, true).is_none()) {
            let advice = syntax.escape(&self.advice(notices));
            if advice.len() <= limit / 2 {
                remarks.insert_str(0, &advice);
            }
        }

        let room = limit.saturating_sub(remarks.len());
        let is_alone = notices.len() == 1;
        // Put a colored emoji before each line only if a person reads the message, and the notices
        // do not all have the same color.
        let is_mixed = notices.iter().any(|it| phrases::color(it) != phrases::color(notices[0]));
        let shows_emoji = is_mixed && self.contact.channel.is_for_people();

        // `ends` has the length of `text` after each notice.
        let mut text = String::new();
        let mut ends = Vec::new();
        for notice in notices {
            if !text.is_empty() {
                text.push('\n');
            }
            text += &match self.templated_text(notice, syntax, is_alone) {
                Some(templated) => templated,
                None if is_alone => syntax.escape(&self.details(notice)),
                None if shows_emoji => {
                    let emoji = phrases::color(notice).emoji();
                    format!("{emoji} {}", syntax.escape(&self.line(notice)))
                }
                None => syntax.escape(&self.line(notice)),
            };
            ends.push(text.len());

            if text.len() > room && !is_alone {
                text = abridged(text, &ends, notices, syntax, room);
                break;
            }
        }

        shortened(text, room) + &remarks
    }

    /// Fills the contact's `text` template for `notice`. Returns `None` if no template applies or
    /// the result is blank.
    ///
    /// If the message has several notices (`is_alone` is false), the reader must be able to tell
    /// their texts apart. So the text is prefixed with the name of its check or node, unless the
    /// template already includes that name.
    fn templated_text(&self, notice: &Notice, syntax: Syntax, is_alone: bool) -> Option<String> {
        // `is_named` says whether the reader can tell which check or node the text is about. If the
        // notice is alone in its message, the subject line gives the name. Otherwise the template
        // must use the variable `check` or `subject`, and the closure `values` sets `is_named` when
        // it does.
        let is_named = Cell::new(is_alone);
        let values = |variable, limit| {
            is_named.set(is_named.get() || matches!(variable, Variable::Check | Variable::Subject));
            self.built_in(notice, variable, limit)
        };
        let text = applicable_template(self.contact.text.as_ref(), notice)?.fill(&values, syntax);

        if text.trim().is_empty() {
            None
        } else if is_named.get() {
            Some(text)
        } else {
            Some(format!("{}: {text}", syntax.escape(&name(notice))))
        }
    }

    /// Returns the lines that follow a built-in text: a link to the web interface, and the command
    /// that acknowledges the incident.
    pub(super) fn advice(&self, notices: &[&Notice]) -> String {
        let mut advice =
            self.link(notices).map(|link| format!("\nLink: {link}")).unwrap_or_default();

        let mut open_names =
            notices.iter().filter_map(|notice| phrases::name_to_acknowledge(notice));
        if self.context.purpose != SendPurpose::Test
            && let Some(first) = open_names.next()
        {
            // The `quorate ack` command takes a single name. If the message has open incidents with
            // other names too, say that the command acknowledges only the first.
            let which = if open_names.all(|other| other == first) { "" } else { " the first" };
            advice += &format!("\nTo acknowledge{which}: {}", phrases::ack_command(first));
        }
        advice
    }

    /// Returns the closing lines that mark the message as a test, a possible repetition or a
    /// summary.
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

    /// Returns the one-line description of `notice`, for a message with several notices.
    fn line(&self, notice: &Notice) -> String {
        let value = |variable| self.built_in(notice, variable, usize::MAX);
        let sentence = phrases::sentence(notice, self.now, usize::MAX);
        // A recovery notice normally reads "…; the reason was: CAUSE". But when a change of master
        // or a lost quorum is over, CAUSE describes how the incident ended and not why it began.
        // Omit "the reason was" for those two kinds.
        let has_result = matches!(notice.incident.subject, Subject::Failover | Subject::Quorum(_));
        let label =
            if notice.kind == NoticeKind::Up && !has_result { "; the reason was" } else { "" };
        let cause = phrases::cause(notice);

        // `sentence` and `cause` may both begin with the incident's title. If so, append only the
        // rest of `cause`, so that the title is not repeated.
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
                if !help.is_empty() {
                    line += &format!(" - {help}");
                }
            }
        }
        line
    }

    /// Returns the list of facts about `notice`, for a message with only this notice.
    pub(super) fn details(&self, notice: &Notice) -> String {
        let incident = &notice.incident;
        let is_recovery = notice.kind == NoticeKind::Up;
        let value = |variable| self.built_in(notice, variable, usize::MAX);

        let (recovery_label, noun) = match incident.subject {
            Subject::Check(..) | Subject::Contact(_) => ("Reason was", "Check"),
            Subject::Node(_)
            | Subject::Service(_)
            | Subject::Job(_)
            | Subject::Finding(_)
            | Subject::Uplink
            | Subject::Unwatched(..) => ("Reason was", "Subject"),
            Subject::Failover | Subject::Quorum(_) => ("Result", "Subject"),
        };

        let unless = |is_left_out, text| if is_left_out { String::new() } else { text };
        // If the contact is read by people (such as mail or chat) and uses the built-in subject
        // line, that line already names the check or node. The text then need not repeat the name.
        let is_name_in_subject =
            self.contact.channel.is_for_people() && self.contact.subject.is_none();

        // Append a count such as "(2 of 3 nodes)", unless all nodes saw the problem.
        let node_count =
            usize::from(incident.opening.passing) + usize::from(incident.opening.failing);
        let count = incident.seen_by.len();
        let share = unless(node_count <= count, format!(" ({count} of {node_count} nodes)"));

        let acknowledged = incident.acknowledged.as_ref().map(|(_, time)| {
            format!("{}, {}", value(Variable::AcknowledgedBy), self.local_time(*time))
        });

        let uplink = self.context.settings.config.uplink.clone();
        let is_uplink = !incident.is_warning
            && uplink.is_some_and(|name| incident.subject == Subject::Check(name, None));

        // Facts with an empty value are left out.
        let facts = [
            (if is_recovery { recovery_label } else { "Reason" }, phrases::cause(notice)),
            ("Next step", phrases::next_step(notice)),
            (noun, unless(is_name_in_subject, name(notice))),
            ("Severity", unless(is_recovery, value(Variable::Severity))),
            ("Uplink", unless(!is_uplink || is_recovery, UPLINK_NOTE.to_owned())),
            ("Target", value(Variable::Target)),
            ("Seen by", unless(incident.seen_by.is_empty(), value(Variable::SeenBy) + &share)),
            ("Began", value(Variable::LocalSince)),
            ("Ended", incident.ended.map(|time| self.local_time(time)).unwrap_or_default()),
            ("Acknowledged by", acknowledged.unwrap_or_default()),
            ("Runbook", unless(is_recovery, self.runbook_in_text(notice))),
            ("Description", value(Variable::Description)),
        ];

        let present = facts.iter().filter(|(_, value)| !value.is_empty());
        present.map(|(label, value)| format!("{label}: {value}")).collect::<Vec<_>>().join("\n")
    }

    /// Returns the URL of the runbook for `notice`, with each `@` written as `%40`. A literal `@`
    /// in message text gets escaped to prevent it from mentioning a chat user, and that would break
    /// the URL.
    fn runbook_in_text(&self, notice: &Notice) -> String {
        self.runbook(notice).unwrap_or_default().replace('@', "%40")
    }
}

/// Returns `template` if it should be used for `notice`.
///
/// The template is used for every notice except an acknowledgement. Most templates are written for
/// outages, and would make an acknowledgement look like a new outage and notify everybody they
/// mention. So an acknowledgement uses a template only if the template tests for the state
/// `acknowledged`.
fn applicable_template<'t>(
    template: Option<&'t TextTemplate>,
    notice: &Notice,
) -> Option<&'t TextTemplate> {
    let acknowledged = NoticeKind::Acknowledged;
    template.filter(|it| notice.kind != acknowledged || it.tests_for(acknowledged.word()))
}

/// Returns a prefix for message ids. It is twelve hex digits of a hash over three things: the
/// cluster's name, `name`, and the purpose of the message. The cluster's id is not used, because it
/// changes when an operator forces the cluster to recover.
pub(super) fn scope(context: &SendContext<'_>, name: &str) -> String {
    let text = format!("{}\t{name}\t{}", context.settings.cluster, context.purpose.word());
    hash(&text).to_string()[..12].to_owned()
}

/// Shortens `text` to at most `room` bytes. The first notices keep their full text as long as they
/// fit, and the remaining ones are only listed by name. `ends` holds the offset in `text` at which
/// each notice ends.
fn abridged(
    mut text: String,
    ends: &[usize],
    notices: &[&Notice],
    syntax: Syntax,
    room: usize,
) -> String {
    // Notices that do not fit in full are listed by name at the end. Reserve space for that list:
    // up to half of `room` for the names, `REST_BYTES` for the final "and N more", and one byte for
    // a line break.
    let room_for_names = names(notices, syntax, room / 2).len() + REST_BYTES;
    let room_for_full = room.saturating_sub(room_for_names + 1);

    // The first notice is always kept, even if it has to be cut.
    let full_count = ends.iter().take_while(|end| **end <= room_for_full).count().max(1);
    text.truncate(ends[full_count - 1]);
    text = shortened(text, room_for_full) + "\n";

    let remaining_room = room.saturating_sub(text.len());
    text + &names(&notices[full_count..], syntax, remaining_room)
}

/// Lists the names of as many `notices` as fit into `room` bytes, grouped by verb, and then the
/// number of the remaining notices.
fn names(notices: &[&Notice], syntax: Syntax, room: usize) -> String {
    let mut text = String::new();
    let mut previous_verb = "";
    for (index, notice) in notices.iter().enumerate() {
        let verb = verb(notice);
        let start = if verb == previous_verb { ", ".into() } else { format!("\n{verb}: ") };
        let next = start + &syntax.escape(&name(notice));
        if text.len() + next.len() + REST_BYTES > room {
            text += &format!("\nand {} more; see quorate incidents", notices.len() - index);
            break;
        }
        text += &next;
        previous_verb = verb;
    }
    text.trim_start().to_owned()
}
