//! Whether an edit grants access that would outlast the session which makes it. Such an edit needs
//! the password again. Two whole documents are compared, so the route of the edit does not matter.

use quorate_config::settings::ConfigError;
use quorate_config::settings::cluster::ClusterDocument;
use quorate_config::settings::operators::Operator;
use quorate_monitor::settings::FullSections;
use quorate_protocol::membership::Member;

/// The first grant of the edit from `old` to the text `after`, in words that follow "to".
pub(crate) fn first_grant(
    old: &ClusterDocument,
    after: &str,
) -> Result<Option<String>, ConfigError> {
    let new = ClusterDocument::committed(after)?;
    let is_new_member = |member: &&Member| {
        let mut promotions = new.pending.newcomers.iter().filter(|it| it.id == member.id);
        promotions.any(|it| !old.pending.newcomers.contains(it))
            || !old.config.members.find(&member.id).is_some_and(|was| {
                was.role == member.role && member.pins().all(|pin| was.pins().any(|it| it == pin))
            })
    };
    let is_new_operator = |it: &&Operator| !old.operators.iter().any(|was| includes(was, it));
    let [old_url, new_url] = [old, &new].map(|it| FullSections::of(it).web.as_ref()?.url.as_ref());
    let member = new.config.members.all().find(is_new_member);
    Ok(if new.pending.invites.iter().any(|it| !old.pending.invites.contains(it)) {
        Some("invite a node".to_owned())
    } else if let Some(member) = member {
        Some(format!("give node {} a key or a role", member.id))
    } else if let Some(operator) = new.operators.iter().find(is_new_operator) {
        Some(format!("give operator {} access", operator.name))
    } else {
        // `quorate operator password` prints its link with that address.
        (new_url.is_some() && new_url != old_url)
            .then(|| "change the address of the web interface".to_owned())
    })
}

/// Whether `old` has every credential and permission that `new` has.
fn includes(old: &Operator, new: &Operator) -> bool {
    old.name == new.name
        && old.permission >= new.permission
        && (old.pin == new.pin || !new.has_key())
        && (old.password == new.password || new.password.is_none())
        && (old.link == new.link && old.link_until >= new.link_until || new.link.is_none())
}
