//! The names of roles and policies in cluster.yaml, and helpers that list names in messages.

use quorate_protocol::membership::{MemberRole, Policy};

use super::suggest::is_same;

pub const ROLES: [MemberRole; 3] = [MemberRole::Voter, MemberRole::Witness, MemberRole::Observer];

pub(crate) const POLICIES: [Policy; 5] =
    [Policy::LowestId, Policy::Priority, Policy::Seniority, Policy::Freshest, Policy::Sticky];

/// Returns the name of `role` in cluster.yaml.
pub const fn of_role(role: MemberRole) -> &'static str {
    match role {
        MemberRole::Voter => "voter",
        MemberRole::Witness => "witness",
        MemberRole::Observer => "observer",
    }
}

/// Parses the name of a role, ignoring case.
pub fn role(word: &str) -> Option<MemberRole> {
    ROLES.into_iter().find(|role| is_same(of_role(*role), word))
}

/// Returns the name of `policy` in cluster.yaml.
pub const fn of_policy(policy: Policy) -> &'static str {
    match policy {
        Policy::LowestId => "lowest-id",
        Policy::Priority => "priority",
        Policy::Seniority => "seniority",
        Policy::Freshest => "freshest",
        Policy::Sticky => "sticky",
    }
}

/// Parses the name of a policy, ignoring case and the difference between `-` and `_`.
pub fn policy(word: &str) -> Option<Policy> {
    POLICIES.into_iter().find(|policy| is_same(of_policy(*policy), word))
}

/// Formats a number with a singular or plural noun, as in `1 voter` or `2 voters`.
pub fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Joins names into an English list, as in `alpha and bravo` or `alpha, bravo and charlie`.
pub fn listed(names: &[&str]) -> String {
    match names {
        [] => String::new(),
        [one] => (*one).to_owned(),
        [first @ .., last] => format!("{} and {last}", first.join(", ")),
    }
}

/// Lists at most five of `names`, followed by how many of the `total` are left out. An example is
/// `a, b, c, d, e and 7 more`.
pub fn abridged(names: &[&str], total: usize) -> String {
    const NAMED_MAX: usize = 5;
    let named = &names[..names.len().min(NAMED_MAX)];
    match total.saturating_sub(named.len()) {
        0 => listed(named),
        more => format!("{} and {more} more", named.join(", ")),
    }
}

/// Formats a message such as `shop-writer does not run on the master alpha`.
pub fn missing_programs(programs: &[String], master: &str) -> String {
    let verb = if programs.len() == 1 { "does" } else { "do" };
    let programs = listed(&programs.iter().map(String::as_str).collect::<Vec<_>>());
    format!("{programs} {verb} not run on the master {master}")
}
