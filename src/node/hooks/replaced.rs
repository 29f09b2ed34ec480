//! Cleans up after a `master` hook that a configuration reload has replaced.
//!
//! Suppose that the old `master` hook has added an IP address, and a reload then switches both
//! hooks to another address. The new `backup` hook would not remove the old address. The cleanup
//! therefore runs the old `backup` hook first, and then the new one.

use quorate_runner::each;
use quorate_settings::hooks::Hooks;

/// The maximum number of pairs of `master` and `backup` commands that are remembered. The limit is
/// rarely reached: reloads would have to change the `master` command this many times within one
/// term as master.
const PAIRS_MAX: usize = 16;

/// A `master` command that has run, and the `backup` command that was configured at the time.
#[derive(Debug, PartialEq, Eq)]
struct HookPair {
    master: Vec<String>,
    backup: Vec<String>,
}

/// The `master` commands that have run since the last cleanup, each with its `backup` command.
#[derive(Debug, Default)]
pub(super) struct AppliedHooks {
    /// The pairs of commands, oldest first.
    pairs: Vec<HookPair>,
}

impl AppliedHooks {
    /// Records that the `master` command in `hooks` is about to run, and which `backup` command
    /// cleans up after it.
    ///
    /// Returns true if the caller must rebuild the cleanup command. That is the case if these
    /// commands are new, and an older `master` command from before a reload has to be cleaned up as
    /// well.
    pub(super) fn add(&mut self, hooks: &Hooks) -> bool {
        let Some(master) = hooks.master.clone() else { return false };
        let Some(backup) = hooks.backup.clone() else { return false };
        let pair = HookPair { master, backup };
        if self.pairs.contains(&pair) {
            return false;
        }

        // Keep only the newest `backup` command for each `master` command.
        self.pairs.retain(|earlier| earlier.master != pair.master);
        if self.pairs.len() == PAIRS_MAX {
            let oldest = self.pairs.remove(0).backup;
            log::warn!("hook master was replaced too often: {} will not run", oldest.join(" "));
        }

        self.pairs.push(pair);
        self.pairs.len() > 1
    }

    pub(super) fn clear(&mut self) {
        self.pairs.clear();
    }

    /// Prepends to `cmd` any old `backup` hooks that still have to run, newest first. `cmd` is the
    /// current `backup` hook with its arguments.
    ///
    /// If a reload has replaced both `master` and `backup`, the old `backup` must still clean up
    /// after the old `master`. If a reload has replaced only `backup`, the new command counts as a
    /// correction, and the old one does not run.
    pub(super) fn before(&self, cmd: Vec<String>, hooks: &Hooks) -> Vec<String> {
        let Some(current_backup) = &hooks.backup else { return cmd };

        // `cmd` is the configured `backup` command, followed by arguments that quorate appends.
        // Pass those same arguments to the old `backup` commands.
        let appended = &cmd[current_backup.len()..];

        let mut commands = Vec::new();
        for pair in self.pairs.iter().rev() {
            let has_master_changed = hooks.master.as_ref() != Some(&pair.master);
            let has_backup_changed = pair.backup != *current_backup;
            if has_master_changed && has_backup_changed {
                commands.push([pair.backup.as_slice(), appended].concat());
            }
        }
        if commands.is_empty() {
            return cmd;
        }

        commands.push(cmd);
        each::argv(commands)
    }
}
