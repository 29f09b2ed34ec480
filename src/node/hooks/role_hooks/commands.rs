//! Builds and sends the commands that make the hook supervisor run a hook.
//!
//! Most hooks are started at once, by `run_hook`. The exception is the *cleanup* (`undo`), the run
//! of `backup` that ends a term as master. The function `arm` sends the cleanup command in advance,
//! so that the supervisor can run it even if the daemon hangs.

use std::sync::Arc;

use quorate_protocol::types::Term;
use quorate_settings::hooks::{HookName, Hooks};
use quorate_supervisor::hooks::BEAT;
use quorate_supervisor::hooks::messages::{HookCommand, HookExit, HookSpec};
use quorate_system::clock;

use super::{RoleHooks, SupervisorState};
use crate::hooks::invocation::{HookTrigger, hook_of};
use crate::hooks::outcome;
use crate::hooks::scheduler::{SchedulerInput, State};

impl RoleHooks {
    /// Orders the supervisor to run `hook` for `state`. `id` identifies the run, and `seq` is the
    /// hook's sequence number.
    pub(super) fn run_hook(&mut self, id: u64, hook: HookName, state: State, seq: u64) {
        self.missed_beats = 0;
        self.next_beat = clock::now().after(BEAT);

        // Before the `master` hook runs, start tracking its processes. If a reload has replaced
        // that hook during this term, the cleanup must cover both versions, so send the supervisor
        // a new cleanup command.
        if hook == HookName::Master
            && let State::Master(term) = state
            && let SupervisorState::Running(handle) = &self.supervisor
        {
            self.descendants.watch(handle.pid(), term);

            let has_cleanup_changed = self.applied_hooks.add(&self.hook_config.read());
            if has_cleanup_changed {
                let undo = self.undo_spec();
                self.send_command(&HookCommand::Rearm { undo });
            }
        }

        match self.spec(id, hook, state, seq) {
            Ok(Some(spec)) => self.send_command(&HookCommand::Run(spec)),
            // A reload has removed the hook in the meantime.
            Ok(None) => self.ended_at_once(id, HookExit::Code(0)),
            Err(why) => {
                outcome::report_not_started(&self.driver, hook, why);
                self.ended_at_once(id, HookExit::NotStarted);
            }
        }
    }

    /// Tells the scheduler that the run `id` has ended, although no process was started.
    fn ended_at_once(&mut self, id: u64, end: HookExit) {
        self.scheduler.on_input(clock::now(), SchedulerInput::Ended { id, end });
    }

    /// Sends the supervisor the lease deadlines of `term`. If a cleanup is planned (`undo` is its
    /// run id), also sends the `backup` command that the supervisor must run when the term ends.
    pub(super) fn arm(&mut self, term: Term, undo: Option<u64>) {
        let now = clock::now();
        // Take the deadlines from the lease of `term`. If this is a replacement for a failed
        // supervisor, the lease may have ended already. Then set both deadlines to `now`, so that
        // the new supervisor goes straight to the cleanup.
        let span = self.span.filter(|span| span.term == term);
        let until = span.map_or(now, |span| span.until);
        let kill = span.map_or(now, |span| span.kill);

        let undo = if undo.is_some() { self.undo_spec() } else { None };
        self.send_command(&HookCommand::Arm { until: until.into(), kill: kill.into(), undo });
    }

    /// Builds the command for the `backup` hook that cleans up after this term, from the node's
    /// current state. Returns `None` if no cleanup is planned or possible.
    pub(super) fn undo_spec(&mut self) -> Option<HookSpec> {
        let (id, seq) = self.scheduler.undo()?;
        let hooks = self.hook_config.read();

        // If this `backup` command has already passed the permission check in this term, build the
        // run without checking its program again.
        if let Some(command) = &self.checked_backup
            && hooks.backup.as_ref() == Some(command)
        {
            let trigger = self.trigger(HookName::Backup, State::Backup, seq);
            let status = self.driver.status();
            let spec = self.invocation_builder.spec_of(command, id, trigger, &hooks, &status);

            // If a reload has replaced the hooks, prepend the old `backup` commands, which clean up
            // what the old `master` commands have set up.
            let cmd = self.applied_hooks.before(spec.cmd, &hooks);
            return Some(HookSpec { cmd, ..spec });
        }

        let spec = match self.spec(id, HookName::Backup, State::Backup, seq) {
            Ok(Some(spec)) => spec,
            Ok(None) => return None,
            Err(why) => {
                log::error!("hook backup cannot clean up: {why}");
                return None;
            }
        };
        self.checked_backup.clone_from(&hooks.backup);
        Some(spec)
    }

    /// Builds the command for the run `id` of `hook`. Returns `None` if the hook is not configured,
    /// and fails if another user could have modified its program.
    fn spec(
        &self,
        id: u64,
        hook: HookName,
        state: State,
        seq: u64,
    ) -> Result<Option<HookSpec>, String> {
        let hooks: Arc<Hooks> = self.hook_config.read();
        let trigger = self.trigger(hook, state, seq);
        let mut spec = self.invocation_builder.spec(id, trigger, &hooks, &self.driver.status())?;

        // If a reload has replaced the hooks, the old `backup` hooks run first.
        if hook == HookName::Backup
            && let Some(spec) = &mut spec
        {
            spec.cmd = self.applied_hooks.before(std::mem::take(&mut spec.cmd), &hooks);
        }
        Ok(spec)
    }

    /// Describes why `hook` runs, and in which term.
    ///
    /// The `backup` and `no_quorum` hooks receive this node's own last term as master, and not the
    /// cluster's current term. A hook may use the term as a fencing token, and must not get the
    /// token of another master.
    fn trigger(&self, hook: HookName, state: State, seq: u64) -> HookTrigger<'static> {
        let (_, role) = hook_of(state);
        let term = match state {
            State::Master(term) => term,
            State::Backup | State::NoQuorum => self.scheduler.last_term(),
        };
        HookTrigger { hook, event: hook.word(), role, term, seq, reason: None, lost: None }
    }
}
