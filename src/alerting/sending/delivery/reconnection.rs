//! Holds back the alerts that may become outdated when connectivity returns (M10, M28, N17).
//!
//! A *connection test* is an attempt that only connects to the contact's server. After it succeeds,
//! the nodes get time to probe their targets again before the message is composed.
//!
//! Each call of `Outbox::next_message` uses the entry points of this file in this order:
//!
//! 1. `hold_back_after_partition` filters the waiting notices.
//! 2. If `awaits_probes` is true, `hold_back_after_connection_test` filters them further.
//! 3. A message is built from the remaining notices. If `needs_connection_test` is true for it, a
//!    connection test is made instead of sending it.
//!
//! When a test succeeds, the module `outcome` stores the time in `state.connected`. An ordinary
//! delivery does not set that field, and nothing clears it. The notices then become due again, and
//! step 2 applies to them for a while. So for one alert, the test of step 3 precedes step 2.
//!
//! `contact.combine` is used in two ways:
//!
//! - As a switch. It is `Some` for a contact that people read, and `None` for a program. Only the
//!   first kind has its uplink alert held back, and its retries delayed after a partition.
//! - As a duration: the time for which notices are collected into one message. It enters the time
//!   limits of step 2, where `None` counts as zero.

use std::time::Duration;

use super::{DueNotices, Outbox, PROBING_MIN};
use crate::record::{NoticeKind, OpenMessage};
use crate::sending::cuts;

/// The normal upper limit on the duration of a test connection to a contact's server, including the
/// time to commit the attempt and its result. If a test takes longer, the Internet connection was
/// probably down when it began.
const CONNECTION_WITHIN: Duration = Duration::from_secs(5);

impl Outbox<'_> {
    /// Removes the notices that must wait briefly after a network partition. The voters on the
    /// other side of the partition may still report that they have already alerted this contact
    /// (M10).
    pub(super) fn hold_back_after_partition(&self, waiting: &mut Vec<DueNotices<'_>>) {
        let is_held = |notices: &DueNotices<'_>| {
            cuts::awaits_other_side(self.record, notices.incident, notices.recipient, self.now)
        };

        // After a network partition, some notices are held back (`is_held`), because the voters on
        // the other side may have alerted this contact already. If the contact gets combined
        // messages, make its retries wait too. They can then share one message with the news that
        // the partition has ended.
        if self.contact.combine.is_some() && waiting.iter().any(is_held) {
            waiting.retain(|it| it.retry.is_none());
        }
        waiting.retain(|it| !is_held(it));
    }

    /// Removes the notices about outages that may be about to end. This is called only while
    /// `awaits_probes` is true, so `state.connected` is the time of a test that has just succeeded.
    /// Such a test suggests that connectivity has returned.
    pub(super) fn hold_back_after_connection_test(&self, waiting: &mut Vec<DueNotices<'_>>) {
        // If the connection test was slow, the Internet connection was probably down and has only
        // just returned. In that case, hold back the alerts that the lost connection may have
        // caused, such as one about an unreachable voter (M10). "Slow" means that more than
        // `usual_delay` passed between such an alert becoming due and the test succeeding.
        let usual_delay = self.contact.combine.unwrap_or_default() + CONNECTION_WITHIN;
        let first_due =
            waiting.iter().filter(|it| self.may_end_on_reconnect(it)).map(|it| it.since).min();
        let was_test_slow =
            first_due.is_some_and(|due| self.state.connected > Some(due.after(usual_delay)));
        if was_test_slow {
            waiting.retain(|it| !self.may_end_on_reconnect(it));
        }

        // For a contact with `combine`, hold back the alert that the uplink is down even after a
        // fast connection test. If the test went through the uplink, its success means that the
        // uplink has just recovered. The alert is then outdated (M28).
        waiting.retain(|it| !self.is_combined_and_about_uplink(it));
    }

    /// Returns whether the connection to the server must be tested before `message` is sent.
    ///
    /// If an outage is due to a lost network connection, its alert only gets through once the
    /// connection is back. By then the outage is over. So for an outage in `notices` that may be of
    /// this kind, the sender first only connects, and the nodes then get time to notice the
    /// recovery. One successful test per outage is enough.
    pub(super) fn needs_connection_test(
        &self,
        message: &OpenMessage,
        notices: &DueNotices<'_>,
    ) -> bool {
        let incident = notices.incident;
        let depends_on_connection =
            self.is_combined_and_about_uplink(notices) || self.may_end_on_reconnect(notices);
        let is_untested = self.state.connected.is_none_or(|connected| connected < incident.since);

        depends_on_connection
            && is_untested
            && message.notices.contains(&(incident.number, NoticeKind::Down))
    }

    /// Returns whether a test connection to the contact's server has only just succeeded. The
    /// network may then have just come back, and the nodes need time to probe their targets again
    /// (N17).
    pub(super) fn awaits_probes(&self) -> bool {
        let wait = self.contact.combine.unwrap_or_default().max(PROBING_MIN);
        self.state.connected.is_some_and(|time| self.now.since(time) < wait)
    }

    /// Returns whether the contact has `combine` set, and `notices` are about the current outage of
    /// the uplink.
    fn is_combined_and_about_uplink(&self, notices: &DueNotices<'_>) -> bool {
        self.contact.combine.is_some() && self.uplink_outage == Some(notices.incident.number)
    }

    /// Returns whether `notices` report an open outage that may only be a symptom of the master
    /// having lost its Internet connection.
    fn may_end_on_reconnect(&self, notices: &DueNotices<'_>) -> bool {
        notices.is_open_outage() && cuts::may_be_due_to_cut(self.record, notices.incident)
    }
}
