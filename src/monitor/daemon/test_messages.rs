//! Sends test messages and rehearsals, which are simulated alerts. This node sends them
//! immediately, on the caller's thread.

use quorate_alerting::command::MonitorCommand;
use quorate_alerting::config::CheckPolicy;
use quorate_alerting::message::{ContactMessage, Notice};
use quorate_alerting::observation::ProbeOutcome;
use quorate_alerting::record::NoticeKind;
use quorate_protocol::text::Name;
use quorate_system::thread::lock;
use quorate_wire::codec::quoted;

use crate::contact::rehearsal::Rehearsal;
use crate::contact::{self, SendPurpose};
use crate::daemon::service::Monitor;
use crate::settings::secret_files::SecretOwner;
use crate::settings::{self, Contact, Monitoring, review};

const REHEARSALS_KEPT: usize = 128;

/// The latest simulated incidents (rehearsals), newest first. Each is stored under the key
/// `[contact, check]`.
pub(super) type Rehearsals = Vec<([Name; 2], Rehearsal)>;

impl Monitor {
    /// Sends a test message to the contact `name`. If `rehearsal` names a check and an outcome,
    /// sends the alert that this outcome would cause instead.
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

        // The message was delivered, so clear any failures that are recorded for the contact.
        let mut states = committed.record.contacts.iter().filter(|it| it.name == contact.name);
        let has_failures = states.any(|state| {
            state.failures.is_some()
                || !state.addresses.is_empty()
                || !state.unable.is_empty()
                || state.given_up > 0
        });
        if has_failures
            && let Err(error) = self.command(MonitorCommand::ContactWorks(contact.name.clone()))
        {
            log::warn!("{name} works, but still counts as failing: {error}");
        }
        Ok(())
    }

    /// Sends a test message to the contact `name` as defined in `body`, an unsaved cluster.yaml.
    /// The outcome is not recorded, because the saved contact of that name may have different
    /// settings.
    pub(super) fn try_unsaved_contact(
        &self,
        body: &str,
        name: &str,
        author: &str,
    ) -> Result<(), String> {
        let body = self.body_to_test(Some(body))?;
        let settings = settings::parse(&body).map_err(|problem| problem.to_string())?;
        let (settings, contact) = find(settings.as_ref(), name)?;

        // Log which secret files this test reads, as an audit trail (N16). The client has defined
        // the contact without saving it in cluster.yaml. Such a contact can send any secret file to
        // any server, and would otherwise leave no trace.
        let files = settings.files_named_by(&SecretOwner::Contact(name.into()));
        if !files.is_empty() {
            log::warn!("{author} tests the unsaved contact {name}, which reads {files:?}");
        }

        self.send_now(settings, contact, self.test_notices(), SendPurpose::Test)
    }

    /// Returns the notices of a test message, which simulate an outage of a check named `test`.
    fn test_notices(&self) -> Vec<Notice> {
        let mut outage = Rehearsal::default();
        outage.push(ProbeOutcome::Down, self.now().wall);
        let policy = CheckPolicy::new([self.node.clone()].into());
        outage.notices(&"test".into(), &policy, &self.node, SendPurpose::Test)
    }

    /// Adds `outcome` to the simulated incident (the rehearsal) of `check` for `contact`, and
    /// returns the notices that this causes.
    fn rehearse(
        &self,
        settings: &Monitoring,
        contact: &Contact,
        (check, outcome): (&str, ProbeOutcome),
    ) -> Result<Vec<Notice>, String> {
        let unknown = || review::unknown_name("check", check, &review::check_names(Some(settings)));
        let (check, policy) = settings.config.checks.get_key_value(check).ok_or_else(unknown)?;

        // Continue the earlier rehearsal of this contact and check, if there is one. It is taken
        // out of the list here, and reinserted at the front below, so that the list stays sorted
        // newest first.
        let key = [contact.name.clone(), check.clone()];
        let now = self.now().wall;
        let mut rehearsals = lock(&self.rehearsals);
        let mut rehearsal = match rehearsals.iter().position(|(known, _)| *known == key) {
            Some(index) => {
                let (_, earlier) = rehearsals.remove(index);
                earlier
            }
            None => Rehearsal::default(),
        };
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

/// Looks up the contact `name` in `settings`, and returns both. Fails if there are no settings, or
/// no such contact.
fn find<'a>(
    settings: Option<&'a Monitoring>,
    name: &str,
) -> Result<(&'a Monitoring, &'a Contact), String> {
    let found = settings.and_then(|it| Some((it, &**it.contact(name)?)));
    found.ok_or_else(|| format!("cluster.yaml has no contact `{}`", quoted(&name)))
}
