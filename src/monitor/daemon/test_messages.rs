//! Test messages and rehearsals. This node sends them at once, on the caller's thread.

use quorate_alerting::command::MonitorCommand;
use quorate_alerting::config::CheckPolicy;
use quorate_alerting::message::{ContactMessage, Notice};
use quorate_alerting::observation::ProbeOutcome;
use quorate_alerting::record::NoticeKind;
use quorate_config::settings::masks;
use quorate_config::wire::codec::quoted;
use quorate_protocol::text::Name;
use quorate_system::thread::lock;

use crate::contact::rehearsal::Rehearsal;
use crate::contact::{self, SendPurpose};
use crate::daemon::service::Monitor;
use crate::settings::secret_files::SecretOwner;
use crate::settings::{self, Contact, Monitoring, review};

const REHEARSALS_KEPT: usize = 128;

/// The latest rehearsals, each with its contact and its check.
pub(super) type Rehearsals = Vec<([Name; 2], Rehearsal)>;

impl Monitor {
    /// Sends a test message, or what the contact would get if a check had this outcome now.
    pub(super) fn try_contact(
        &self,
        name: &str,
        rehearsal: Option<(&str, ProbeOutcome)>,
    ) -> Result<(), String> {
        let committed = self.committed();
        let (settings, contact) = find(committed.monitoring().map(|it| &**it), name)?;
        let (notices, purpose) = match rehearsal {
            Some(change) => (self.rehearse(settings, contact, change)?, SendPurpose::Rehearsal),
            None => (self.test_notices(), SendPurpose::Test),
        };
        let sent = self.send_now(settings, contact, notices, purpose);
        self.note_test(&contact.name, sent.as_ref().err().map(String::as_str));
        sent?;
        let mut states = committed.record.contacts.iter().filter(|it| it.name == contact.name);
        if states.any(|it| {
            it.failures.is_some()
                || !it.addresses.is_empty()
                || !it.unable.is_empty()
                || it.given_up > 0
        }) && let Err(error) = self.command(MonitorCommand::ContactWorks(contact.name.clone()))
        {
            log::warn!("{name} works, but still counts as failing: {error}");
        }
        Ok(())
    }

    /// Sends a test message to a contact of the cluster.yaml `body`. The outcome is no evidence
    /// about a saved contact of that name.
    pub(super) fn try_unsaved_contact(
        &self,
        body: &str,
        name: &str,
        author: &str,
    ) -> Result<(), String> {
        let body = masks::restored(body, &self.committed().document.body);
        let settings = settings::parse(&body).map_err(|problem| problem.to_string())?;
        let (settings, contact) = find(settings.as_ref(), name)?;
        // It leaves no revision, and its client has chosen server and files (N16).
        let files = settings.files_named_by(&SecretOwner::Contact(name.into()));
        if !files.is_empty() {
            log::warn!("{author} tests the unsaved contact {name}, which reads {files:?}");
        }
        self.send_now(settings, contact, self.test_notices(), SendPurpose::Test)
    }

    fn test_notices(&self) -> Vec<Notice> {
        let mut outage = Rehearsal::default();
        outage.push(ProbeOutcome::Down, self.now().wall);
        let policy = CheckPolicy::new([self.node.clone()].into());
        outage.notices(&"test".into(), &policy, &self.node, SendPurpose::Test)
    }

    fn rehearse(
        &self,
        settings: &Monitoring,
        contact: &Contact,
        (check, outcome): (&str, ProbeOutcome),
    ) -> Result<Vec<Notice>, String> {
        let unknown = || review::unknown_name("check", check, &review::check_names(Some(settings)));
        let (check, policy) = settings.config.checks.get_key_value(check).ok_or_else(unknown)?;
        let key = [contact.name.clone(), check.clone()];
        let now = self.now().wall;
        let mut rehearsals = lock(&self.rehearsals);
        let begun = rehearsals.iter().position(|it| it.0 == key);
        let mut rehearsal = begun.map(|index| rehearsals.remove(index).1).unwrap_or_default();
        rehearsal.push(outcome, now);
        let mut notices = rehearsal.notices(check, policy, &self.node, SendPurpose::Rehearsal);
        rehearsals.truncate(REHEARSALS_KEPT - 1);
        rehearsals.insert(0, (key, rehearsal));
        let wants_recovery = settings.config.contacts[&contact.name].wants_recovery;
        notices.retain(|it| wants_recovery || it.kind != NoticeKind::Up);
        if notices.is_empty() {
            return Err(format!("this is a recovery, and {} has `recovery: false`", contact.name));
        }
        Ok(notices)
    }

    fn send_now(
        &self,
        settings: &Monitoring,
        contact: &Contact,
        notices: Vec<Notice>,
        purpose: SendPurpose,
    ) -> Result<(), String> {
        let message = ContactMessage::new(contact.name.clone(), notices);
        let context = self.send_context(settings, purpose);
        let outcome = contact::send(contact, &message, &context);
        outcome.failure().map_or(Ok(()), |failure| Err(failure.reason.clone()))
    }
}

fn find<'a>(
    settings: Option<&'a Monitoring>,
    name: &str,
) -> Result<(&'a Monitoring, &'a Contact), String> {
    let found = settings.and_then(|it| Some((it, &**it.contact(name)?)));
    found.ok_or_else(|| format!("cluster.yaml has no contact `{}`", quoted(&name)))
}
