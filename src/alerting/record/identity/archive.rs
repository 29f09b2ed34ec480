//! Finds the uptime history and the archived incidents of a check, even if the check has been
//! renamed (M16). Both are stored under the check's *history name*, which a rename does not change.

use std::collections::BTreeMap;

use quorate_protocol::sorting::SortOn;
use quorate_protocol::text::Name;

use crate::record::{Incident, Record, Subject};

impl Record {
    /// Returns the key under which the uptime history of `subject` is stored.
    pub fn history_of(&self, subject: &Subject) -> Subject {
        if let Subject::Check(name, node) = subject
            && let Some(history) = self.history_name(name)
        {
            return Subject::Check(history.clone(), node.clone());
        }
        subject.clone()
    }

    /// Returns a copy of `incident` for the archive, without recipients.
    ///
    /// The copy also stores the name under which its check's uptime history is kept. That name
    /// survives renames, so it still identifies the check later.
    pub fn archived(&self, incident: &Incident) -> Incident {
        let mut copy = Incident { recipients: Vec::new(), ..incident.clone() };
        copy.first_names.contacts.clear();
        if copy.first_names.history.is_none()
            && let Some(check) = incident.subject.check()
        {
            copy.first_names.history = self.history_name(check).cloned();
        }
        copy
    }

    /// Merges the `archived` incidents with the incidents of this record. The result has no
    /// duplicates, is sorted oldest first, and uses the current names of the checks.
    ///
    /// The incidents of a removed check are omitted once another check has taken its name.
    pub fn with_archived(&self, mut archived: Vec<Incident>) -> Vec<Incident> {
        let checks = &self.identities.checks;
        let current_names: BTreeMap<&Name, &Name> =
            checks.iter().map(|(name, it)| (it.history.as_ref().unwrap_or(name), name)).collect();

        // If an incident is both in the archive and in the record, use the copy in the record.
        archived.retain(|it| self.incident(it.number).is_none());
        archived.retain_mut(|it| self.follow_history(it, &current_names));

        // The incidents in the record already use the current check names, so most need no change.
        // The incidents of a removed check have `history` set, and are treated like archived ones.
        let mut own = self.incidents.clone();
        own.retain_mut(|incident| {
            incident.first_names.history.is_none() || self.follow_history(incident, &current_names)
        });

        archived.append(&mut own);
        archived.sort_on(|incident| incident.number);
        archived
    }

    /// Updates `incident` to the current name of its check. `current_names` maps the name under
    /// which a check's uptime history is stored to the check's current name.
    ///
    /// Returns false if the check was removed and another check has taken its name.
    fn follow_history(
        &self,
        incident: &mut Incident,
        current_names: &BTreeMap<&Name, &Name>,
    ) -> bool {
        let mut subject = incident.subject.clone();
        let (Subject::Check(name, _) | Subject::Unwatched(name, _)) = &mut subject else {
            return true;
        };

        let history = incident.first_names.history.as_ref().unwrap_or(name);
        let Some(&new) = current_names.get(history) else {
            // The check was removed. Keep its incident unless another check has taken the name.
            return !self.identities.checks.contains_key(name);
        };

        name.clone_from(new);
        incident.rename(subject);
        true
    }

    /// Returns the current name of the check that was once called `old`.
    ///
    /// `old` may be the check's original name, the name in its `was` key, or the name that the
    /// check had when one of `incidents` began.
    pub fn renamed<'a>(&'a self, old: &str, incidents: &'a [Incident]) -> Option<&'a Name> {
        let checks = &self.identities.checks;
        let latest = incidents.iter().rfind(|it| is_called(it.first_subject().check(), old));
        if let Some(incident) = latest
            && let Some(name) = incident.subject.check()
            && checks.contains_key(name)
        {
            return Some(name);
        }

        checks
            .iter()
            .find(|(_, it)| is_called(it.history.as_ref(), old) || is_called(it.was.as_ref(), old))
            .map(|(name, _)| name)
    }

    /// Returns the name under which the uptime history of `check` is stored, if that differs from
    /// the check's own name.
    fn history_name(&self, check: &Name) -> Option<&Name> {
        self.identities.checks.get(check)?.history.as_ref()
    }
}

/// Returns whether the first line of `name` equals `wanted`. The name of an uptime history may have
/// a timestamp as its second line.
fn is_called(name: Option<&Name>, wanted: &str) -> bool {
    name.is_some_and(|it| it.lines().next() == Some(wanted))
}
