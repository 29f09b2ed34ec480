//! Undoes a `master` hook that a reload has replaced. The present `backup` may name another address
//! or service, so the one that belonged to that `master` runs before it.

use quorate_config::settings::hooks::Hooks;

use crate::runner::each;

/// The most pairs that are kept. Each takes a reload within one mastership.
const PAIRS_MAX: usize = 16;

/// The `master` and `backup` commands with which `master` has run since it was last undone.
#[derive(Debug, Default)]
pub(super) struct AppliedHooks(Vec<(Vec<String>, Vec<String>)>);

impl AppliedHooks {
    /// Notes a run of `master`. Returns whether it follows one with other commands.
    pub(super) fn add(&mut self, hooks: &Hooks) -> bool {
        let pair = hooks.master.clone().zip(hooks.backup.clone());
        let Some(pair) = pair.filter(|it| !self.0.contains(it)) else { return false };
        self.0.retain(|(master, _)| *master != pair.0);
        if self.0.len() == PAIRS_MAX {
            let (_, oldest) = self.0.remove(0);
            log::warn!("hook master was replaced too often: {} will not run", oldest.join(" "));
        }
        self.0.push(pair);
        self.0.len() > 1
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    /// `cmd`, the present `backup` with its arguments, after the replaced ones, newest first. A
    /// reload that changes only `backup` is a correction, and the old one does not run.
    pub(super) fn before(&self, cmd: Vec<String>, hooks: &Hooks) -> Vec<String> {
        let Some(present) = &hooks.backup else { return cmd };
        let is_replaced = |(master, backup): &&(Vec<String>, Vec<String>)| {
            Some(master) != hooks.master.as_ref() && backup != present
        };
        let appended = &cmd[present.len()..];
        let replaced = self.0.iter().rev().filter(is_replaced);
        let mut all: Vec<_> = replaced.map(|(_, backup)| [backup, appended].concat()).collect();
        if all.is_empty() {
            return cmd;
        }
        all.push(cmd);
        each::argv(all)
    }
}
