//! Converts priorities and preemption into election settings.
//!
//! keepalived overrides some combinations of keywords: see `vrrp_complete_instance` in its vrrp.c.

use super::duration;
use super::syntax::Directive;

/// The priority of the owner of an address (RFC 5798, 5.2.4).
const OWNER: &str = "255";

/// The priority and the failback. All services follow one master, so the first instance decides.
pub(super) fn convert(
    instances: &[&Directive],
    file: &Directive,
    notes: &mut Vec<String>,
) -> (Option<u32>, String) {
    let first = instances[0];
    for instance in instances {
        if (priority(instance), failback(instance, file))
            != (priority(first), failback(first, file))
        {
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
        if let Some(line) = instance.last("advert_int").filter(|line| line.word(1) != "1") {
            notes.push(format!(
                "{}: not converted: `advert_int`: a lost master is replaced after \
                 `timing.dead_after`, 4 s by default",
                line.place
            ));
        }
    }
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

pub(super) fn is_owner(instance: &Directive) -> bool {
    priority(instance) == OWNER
}

/// The later one of `nopreempt` and `preempt` counts.
pub(super) fn never_preempts(instance: &Directive, file: &Directive) -> bool {
    let mut keywords = instance.block.iter().map(Directive::keyword);
    keywords.rfind(|it| ["nopreempt", "preempt"].contains(it)) == Some("nopreempt")
        && !always_preempts(instance, file)
}

fn priority(instance: &Directive) -> &str {
    let default = if starts_as_master(instance) { OWNER } else { "100" };
    instance.last("priority").map_or(default, |line| line.word(1))
}

/// None if it preempts at once.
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

fn always_preempts(instance: &Directive, file: &Directive) -> bool {
    is_owner(instance) || starts_as_master(instance) && !is_strict(instance, file)
}

/// In strict mode, `state` and `preempt_delay` have no effect.
fn is_strict(instance: &Directive, file: &Directive) -> bool {
    let own = instance.block.iter().rfind(|line| line.keyword() == "strict_mode");
    let mut globals = file.all("global_defs").flat_map(|it| &it.block);
    own.or_else(|| globals.find(|line| line.keyword() == "vrrp_strict"))
        .is_some_and(Directive::is_on)
}

fn starts_as_master(instance: &Directive) -> bool {
    instance.block.iter().any(|line| line.keyword() == "state" && line.word(1) == "MASTER")
}
