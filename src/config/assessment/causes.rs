//! The first cause of each finding, and the consequences of each first cause (R193).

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
        let cause = |it: &&Finding| by_id.get(it.cause.as_deref()?).copied();
        let mut causes = Self { roots: BTreeMap::new(), families: BTreeMap::new() };
        for finding in all {
            // The limit ends a cycle in a list that another process has sent.
            let chain = std::iter::successors(Some(finding), cause).take(all.len());
            let root = chain.last().unwrap_or(finding);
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
    pub fn gravity(&self, root: &Finding) -> Effect {
        self.family(root).iter().map(|it| it.effect).fold(root.effect, Effect::max)
    }

    /// A cause, its gravest consequence, and its remedy.
    pub fn sentence(&self, root: &Finding) -> String {
        let consequences = self.family(root).iter().filter(|it| it.id != root.id);
        let find = |code| consequences.clone().find(|it| it.is(code) && it.is_trouble());
        let is_isolated = find(Code::NoQuorum).is_some_and(|it| it.node.is_some());
        // The others may well have a master while this node is cut off.
        let has_no_master =
            find(Code::NoMaster).is_some() && !is_isolated && !root.is(Code::NoQuorum);
        let prefix = if has_no_master { "No master: " } else { "" };
        let consequence = match (find(Code::NotUndone), find(Code::OneFailure)) {
            (Some(holder), _) if holder.node == root.node => format!("; {}", holder.message),
            (_, Some(_)) if !has_no_master => ": one more failure stops the cluster".to_owned(),
            _ => String::new(),
        };
        format!("{prefix}{}{consequence}; {}", root.message, root.advice)
    }
}
