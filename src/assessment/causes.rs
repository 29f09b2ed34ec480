//! Links each finding to its root cause, and each root cause to its consequences.
//!
//! Output shows root causes first, because the first advice that an operator reads must be the one
//! that solves the problem.

use std::collections::BTreeMap;

use quorate_wire::codes::Code;
use quorate_wire::findings::{Effect, Finding};

/// An index of the cause-and-effect relations in a list of findings.
#[derive(Debug)]
pub struct Causes<'a> {
    /// Maps the id of each finding to its root cause.
    roots: BTreeMap<&'a str, &'a Finding>,
    /// Maps the id of each root cause to its family: the cause itself and all its consequences.
    families: BTreeMap<&'a str, Vec<&'a Finding>>,
}

impl<'a> Causes<'a> {
    pub fn of(all: &'a [Finding]) -> Self {
        let by_id: BTreeMap<_, _> = all.iter().map(|it| (it.id.as_str(), it)).collect();
        let mut causes = Self { roots: BTreeMap::new(), families: BTreeMap::new() };

        for finding in all {
            let mut root = finding;
            // Follow the chain of causes to its end. The findings may have come from another
            // process, so do not trust them to be free of cycles: limit the number of steps.
            for _ in 1..all.len() {
                let Some(cause) = root.cause.as_deref().and_then(|id| by_id.get(id)) else { break };
                root = cause;
            }

            causes.roots.insert(&finding.id, root);
            causes.families.entry(&root.id).or_default().push(finding);
        }

        causes
    }

    /// Returns the root cause of `finding`, which may be the finding itself.
    pub fn root_of(&self, finding: &'a Finding) -> &'a Finding {
        finding.cause.as_deref().and_then(|id| self.roots.get(id).copied()).unwrap_or(finding)
    }

    /// Returns `root` together with all its consequences. The result is empty if `root` is not a
    /// root cause.
    pub fn family(&self, root: &Finding) -> &[&'a Finding] {
        self.families.get(root.id.as_str()).map_or(&[], Vec::as_slice)
    }

    /// Returns the most severe effect among `root` and its consequences.
    pub fn worst_effect(&self, root: &Finding) -> Effect {
        self.family(root).iter().map(|it| it.effect).fold(root.effect, Effect::max)
    }

    /// Returns whether a service is down because of `root`.
    pub(super) fn stops_a_service(&self, root: &Finding) -> bool {
        self.family(root).iter().any(|it| it.is(Code::ServiceDown) && it.effect == Effect::Outage)
    }

    /// Returns whether to add "no master" to the explanation of the root cause `root`. That is
    /// needed if `root` has left the cluster without a master, but its own message does not make
    /// this obvious.
    pub(super) fn should_mention_no_master(&self, root: &Finding) -> bool {
        // Do not claim "no master" if this node is cut off from the network, because the other
        // nodes may still have one. That case is recognized by a `NoQuorum` finding whose field
        // `node` is set.
        let no_quorum = self.consequence(root, Code::NoQuorum);
        let is_isolated = no_quorum.is_some_and(|it| it.node.is_some());
        let is_obvious = root.is(Code::NoQuorum);

        self.consequence(root, Code::NoMaster).is_some() && !is_isolated && !is_obvious
    }

    /// Returns the message of `root`, followed by its most important consequence, if any.
    pub fn explanation(&self, root: &Finding) -> String {
        self.with_consequence(&root.message, root)
    }

    /// Like `explanation`, but uses `message` instead of the message of `root`.
    pub(super) fn with_consequence(&self, message: &str, root: &Finding) -> String {
        // The finding `NotUndone` means that a former master has not cleaned up, and may still be
        // running its services. If the root cause `root` is about that former master, this is the
        // most important consequence to mention.
        if let Some(not_cleaned_up) = self.consequence(root, Code::NotUndone)
            && not_cleaned_up.node == root.node
        {
            return format!("{message}; {}", not_cleaned_up.message);
        }

        // Warn that one more failure would stop the cluster, unless the problem `root` has already
        // left the cluster without a master.
        if self.consequence(root, Code::OneFailure).is_some()
            && !self.should_mention_no_master(root)
        {
            return format!("{message}: one more failure stops the cluster");
        }

        message.to_owned()
    }

    /// Returns a consequence of `root` that has `code` and needs an operator's action.
    fn consequence(&self, root: &Finding, code: Code) -> Option<&'a Finding> {
        let mut family = self.family(root).iter().copied();
        family.find(|it| it.id != root.id && it.is(code) && it.needs_action())
    }
}
