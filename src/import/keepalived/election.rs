//! Converts the priority and the preemption settings of keepalived into election settings.
//!
//! keepalived overrides some combinations of keywords; see `vrrp_complete_instance` in its vrrp.c.

use super::duration;
use super::syntax::Directive;

/// The priority that VRRP reserves for the owner of an address (RFC 5798, 5.2.4).
const OWNER_PRIORITY: &str = "255";

/// Returns this node's priority and the cluster's `failback` setting, which says when a preferred
/// node takes mastership back. Both are taken from the first instance, because in quorate all
/// services run on the same master. `file` is the whole keepalived.conf.
pub(super) fn convert(
    instances: &[&Directive],
    file: &Directive,
    notes: &mut Vec<String>,
) -> (Option<u32>, String) {
    let first = instances[0];
    for instance in instances {
        let election = (priority(instance), failback(instance, file));
        let first_election = (priority(first), failback(first, file));
        if election != first_election {
            notes.push(format!(
                "{}: not converted: the priority and preemption of {}; all services follow one \
                 master, which is chosen as for {}",
                instance.place,
                instance.word(1),
                first.word(1)
            ));
        }

        for keyword in ["nopreempt", "preempt_delay"] {
            if let Some(line) = instance.last(keyword)
                && always_preempts(instance, file)
            {
                notes.push(format!(
                    "{}: `{}` is ignored, as by keepalived with `state MASTER` or priority 255. \
                     The file of the node with the highest priority gives the right `failback`",
                    line.place,
                    line.keyword()
                ));
            }
        }

        // One second is the default of keepalived, and needs no note.
        if let Some(line) = instance.last("advert_int").filter(|line| line.word(1) != "1") {
            notes.push(format!(
                "{}: not converted: `advert_int`: a lost master is replaced after \
                 `timing.dead_after`, 4 s by default",
                line.place
            ));
        }
    }

    // `failback` returns `None` if keepalived lets a preferred node take over as soon as that node
    // is back online. The converted configuration waits 2 minutes instead, so tell the user.
    let failback = failback(first, file).unwrap_or_else(|| {
        notes.push(
            "A preferred node that returns becomes master after 2 minutes, not at once: see \
             `failback`."
                .to_owned(),
        );
        "2m".to_owned()
    });

    (priority(first).parse().ok(), failback)
}

/// Whether `instance` has the priority 255, which VRRP reserves for the owner of the address.
pub(super) fn is_owner(instance: &Directive) -> bool {
    priority(instance) == OWNER_PRIORITY
}

/// Whether `nopreempt` is in effect for `instance`. If both `nopreempt` and `preempt` are given,
/// the later one wins.
pub(super) fn never_preempts(instance: &Directive, file: &Directive) -> bool {
    let mut keywords = instance.block.iter().map(Directive::keyword);
    let last_choice = keywords.rfind(|it| ["nopreempt", "preempt"].contains(it));
    last_choice == Some("nopreempt") && !always_preempts(instance, file)
}

/// Returns the `priority` of `instance`, or the default that keepalived uses without that keyword.
fn priority(instance: &Directive) -> &str {
    let default = if starts_as_master(instance) { OWNER_PRIORITY } else { "100" };
    instance.last("priority").map_or(default, |line| line.word(1))
}

/// Returns the `failback` setting for `instance`: `never`, or its `preempt_delay`. Returns `None`
/// if the instance preempts at once.
fn failback(instance: &Directive, file: &Directive) -> Option<String> {
    if never_preempts(instance, file) {
        return Some("never".to_owned());
    }

    let delay = instance.last("preempt_delay")?;
    if always_preempts(instance, file) || is_strict(instance, file) {
        return None;
    }
    duration(delay.word(1))
}

/// Whether `instance` always preempts a master of lower priority, because keepalived ignores its
/// `nopreempt` and `preempt_delay`. That is the case for the address owner (priority 255), and for
/// an instance with `state MASTER` that is not in strict mode.
fn always_preempts(instance: &Directive, file: &Directive) -> bool {
    is_owner(instance) || (starts_as_master(instance) && !is_strict(instance, file))
}

/// Whether `instance` runs in strict mode, in which `state` and `preempt_delay` have no effect.
fn is_strict(instance: &Directive, file: &Directive) -> bool {
    // The instance's own `strict_mode` overrides the global `vrrp_strict`.
    let own = instance.block.iter().rfind(|line| line.keyword() == "strict_mode");
    let mut globals = file.all("global_defs").flat_map(|it| &it.block);
    own.or_else(|| globals.find(|line| line.keyword() == "vrrp_strict"))
        .is_some_and(Directive::is_on)
}

fn starts_as_master(instance: &Directive) -> bool {
    instance.block.iter().any(|line| line.keyword() == "state" && line.word(1) == "MASTER")
}
