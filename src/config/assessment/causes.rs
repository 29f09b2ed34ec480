//! The first cause of each finding, and the consequences of each first cause. Causes are
//! shown first, because the first remedy has to be the one that works.

use std::collections::BTreeMap;

use crate::wire::codes::Code;
use crate::wire::findings::{Effect, Finding};

/// An index of one list of findings.
#[derive(Debug)]
pub struct Causes<'a> {
    /// The first cause of each finding, by the id of the finding.
    roots: BTreeMap<&'a str, &'a Finding>,
    /// Each first cause and all that follows from it, by the id of the cause.
    families: BTreeMap<&'a str, Vec<&'a Finding>>,
}

impl<'a> Causes<'a> {
    pub fn of(all: &'a [Finding]) -> Self {
        let by_id: BTreeMap<_, _> = all.iter().map(|it| (it.id.as_str(), it)).collect();
        let mut causes = Self { roots: BTreeMap::new(), families: BTreeMap::new() };
        for finding in all {
            let mut root = finding;
            // The limit ends a cycle in a list that another process has sent.
            for _ in 1..all.len() {
                let Some(cause) = root.cause.as_deref().and_then(|id| by_id.get(id)) else { break };
                root = cause;
            }
            causes.roots.insert(&finding.id, root);
            causes.families.entry(&root.id).or_default().push(finding);
        }
        causes
    }

    /// The first cause of `finding`, which may be that finding itself.
    pub fn root_of(&self, finding: &'a Finding) -> &'a Finding {
        finding.cause.as_deref().and_then(|id| self.roots.get(id).copied()).unwrap_or(finding)
    }

    /// `root`, and all findings that follow from it. Empty unless it is a first cause.
    pub fn family(&self, root: &Finding) -> &[&'a Finding] {
        self.families.get(root.id.as_str()).map_or(&[], Vec::as_slice)
    }

    /// The gravest effect of `root` and its consequences.
    pub fn worst_effect(&self, root: &Finding) -> Effect {
        self.family(root).iter().map(|it| it.effect).fold(root.effect, Effect::max)
    }

    /// Whether a service is down because of `root`.
    pub(super) fn stops_a_service(&self, root: &Finding) -> bool {
        self.family(root).iter().any(|it| it.is(Code::ServiceDown) && it.effect == Effect::Outage)
    }

    /// Whether the cluster has no master because of `root`, whose message does not say so.
    pub(super) fn costs_the_master(&self, root: &Finding) -> bool {
        let quorum = self.consequence(root, Code::NoQuorum);
        // The others may well have a master while this node is cut off.
        let is_isolated = quorum.is_some_and(|it| it.node.is_some());
        self.consequence(root, Code::NoMaster).is_some() && !is_isolated && !root.is(Code::NoQuorum)
    }

    /// A cause and its gravest consequence.
    pub fn explanation(&self, root: &Finding) -> String {
        self.with_consequence(&root.message, root)
    }

    /// The same, with `message` in place of the message of `root`.
    pub(super) fn with_consequence(&self, message: &str, root: &Finding) -> String {
        if let Some(holder) = self.consequence(root, Code::NotUndone)
            && holder.node == root.node
        {
            return format!("{message}; {}", holder.message);
        }
        if self.consequence(root, Code::OneFailure).is_some() && !self.costs_the_master(root) {
            return format!("{message}: one more failure stops the cluster");
        }
        message.to_owned()
    }

    fn consequence(&self, root: &Finding, code: Code) -> Option<&'a Finding> {
        let mut family = self.family(root).iter().copied();
        family.find(|it| it.id != root.id && it.is(code) && it.needs_action())
    }
}
