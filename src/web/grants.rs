//! Detects edits of cluster.yaml that grant access beyond the current session, such as adding an
//! operator or a node key. The operator must enter the password again for such an edit.
//!
//! The complete old and new configurations are compared, so it does not matter which API endpoint
//! made the edit.

use quorate_monitor::settings::FullSections;
use quorate_protocol::membership::Member;
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::operators::Operator;

/// Checks whether the edit from `old` to `new` gives anyone new access. If so, returns a
/// description of the first grant that it finds. The description completes the sentence "enter your
/// password again to …".
pub(crate) fn first_grant(old: &ClusterDocument, new: &ClusterDocument) -> Option<String> {
    if new.pending.invites.iter().any(|it| !old.pending.invites.contains(it)) {
        return Some("invite a node".to_owned());
    }

    for member in new.config.members.all() {
        if member_gains_access(member, old, new) {
            return Some(format!("give node {} a key or a role", member.id));
        }
    }

    for operator in &new.operators {
        if !old.operators.iter().any(|previous| includes(previous, operator)) {
            return Some(format!("give operator {} access", operator.name));
        }
    }

    // Changing `web.url` can grant access. `quorate operator password` prints secret links under
    // that URL, so whoever controls the URL could obtain them.
    let old_url = FullSections::of(old).web.as_ref().and_then(|web| web.url.as_ref());
    let new_url = FullSections::of(new).web.as_ref().and_then(|web| web.url.as_ref());
    if new_url.is_some() && new_url != old_url {
        return Some("change the address of the web interface".to_owned());
    }

    None
}

/// Returns whether the change from `old` to `new` gives `member` new access. That is the case if
/// the member is added, is scheduled for promotion, or gets another role or a new key. `member` is
/// the entry in `new`.
fn member_gains_access(member: &Member, old: &ClusterDocument, new: &ClusterDocument) -> bool {
    let mut promotions = new.pending.newcomers.iter().filter(|it| it.id == member.id);
    if promotions.any(|it| !old.pending.newcomers.contains(it)) {
        return true;
    }

    let Some(previous) = old.config.members.find(&member.id) else { return true };
    let has_new_key = member.pins().any(|pin| previous.pins().all(|it| it != pin));
    previous.role != member.role || has_new_key
}

/// Returns whether `old` and `new` describe the same operator, and `new` has no credential or
/// permission that `old` lacks.
fn includes(old: &Operator, new: &Operator) -> bool {
    // Check that the edit adds no credential: each one must be unchanged or removed. Extending the
    // expiry of a one-time link counts as adding a new link.
    let no_new_key = old.pin == new.pin || !new.has_key();
    let no_new_password = old.password == new.password || new.password.is_none();
    let no_new_link =
        (old.link == new.link && old.link_until >= new.link_until) || new.link.is_none();

    old.name == new.name
        && old.permission >= new.permission
        && no_new_key
        && no_new_password
        && no_new_link
}
