//! Builds the command that the hook supervisor runs, from node.yaml and the state of this node.
//!
//! A hook is rejected if another user could have modified its program.

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_protocol::status::{CurrentRole, Status};
use quorate_protocol::types::Term;
use quorate_settings::hooks::{HookName, Hooks};
use quorate_supervisor::hooks::messages::HookSpec;
use quorate_system::{clock, trusted_path};
use quorate_wire::codes::{self, Code};

use crate::hooks::context::{HookContext, HookRole};
use crate::hooks::scheduler::State;

/// The reason why a hook runs, with the values that are specific to this run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HookTrigger<'a> {
    pub(crate) hook: HookName,
    /// The name of the new role, or the code of an event.
    pub(crate) event: &'a str,
    /// This node's current role.
    pub(crate) role: HookRole,
    /// The election term, which hooks can use as a fencing token.
    pub(crate) term: Term,
    /// The sequence number, which the hook receives as `QUORATE_SEQ`.
    pub(crate) seq: u64,
    /// For the `event` hook, the code of the event's reason. The hooks for a change of role have
    /// `None` here, and get their reason from the node's status.
    pub(crate) reason: Option<&'a str>,
    /// The number of events that were dropped before this one.
    pub(crate) lost: Option<u64>,
}

/// Builds the commands for hooks. It remembers the previous role and the previous master, which are
/// passed to each hook.
#[derive(Debug)]
pub(crate) struct InvocationBuilder {
    socket: PathBuf,
    prev_role: Option<HookRole>,
    /// The current master, as of the last call to `note_master`.
    master: Option<String>,
    /// The last known master before `master`.
    prev_master: Option<String>,
}

impl InvocationBuilder {
    /// Creates a builder. `socket` is the control socket's path, and `prev_role` is the role that
    /// the previous daemon's last hook has applied.
    pub(crate) fn new(socket: &Path, prev_role: Option<HookRole>) -> Self {
        Self { socket: socket.to_owned(), prev_role, master: None, prev_master: None }
    }

    /// Records the current master from `status`. If the master has changed, the old one becomes the
    /// previous master.
    pub(crate) fn note_master(&mut self, status: &Status) {
        let master = status.master.as_ref().map(|master| master.id.to_string());
        if master != self.master {
            // Update `prev_master` only if there was a master until now. A period without a master
            // therefore does not erase it.
            if let Some(old_master) = std::mem::replace(&mut self.master, master) {
                self.prev_master = Some(old_master);
            }
        }
    }

    /// Overrides the previous master that is passed to the next hook.
    pub(crate) fn set_prev_master(&mut self, prev_master: Option<String>) {
        self.prev_master = prev_master;
    }

    /// Records that a hook has applied `role`, which later hooks receive as the previous role. If
    /// `role` is `None`, the recorded role is kept.
    pub(crate) fn record_applied_role(&mut self, role: Option<HookRole>) {
        self.prev_role = role.or(self.prev_role);
    }

    /// Returns the command for the hook in `trigger`, or `None` if that hook is not configured.
    /// `id` identifies the run. Fails if another user could have modified the hook's program.
    pub(crate) fn spec(
        &self,
        id: u64,
        trigger: HookTrigger<'_>,
        hooks: &Hooks,
        status: &Status,
    ) -> Result<Option<HookSpec>, String> {
        let Some(command) = hooks.command(trigger.hook) else { return Ok(None) };
        trusted_path::check(Path::new(&command[0])).map_err(|untrusted| untrusted.to_string())?;
        Ok(Some(self.spec_of(command, id, trigger, hooks, status)))
    }

    /// Like `spec`, but for a `command` whose program the caller has already checked. This function
    /// does not access the file system.
    pub(crate) fn spec_of(
        &self,
        command: &[String],
        id: u64,
        trigger: HookTrigger<'_>,
        hooks: &Hooks,
        status: &Status,
    ) -> HookSpec {
        let hook_context = self.hook_context(trigger, status);
        let argv = hook_context.argv(command, hooks.argv);

        HookSpec {
            id,
            cmd: argv.iter().map(|word| word.to_string_lossy().into_owned()).collect(),
            environment: hook_context.environment(),
            stdin: String::from_utf8_lossy(&hook_context.stdin()).into_owned(),
            timeout_ms: milliseconds(hooks.timeout),
            // A failed `check` must not kill the background processes that `master` has started.
            spares_others: trigger.hook == HookName::Check,
        }
    }

    fn hook_context(&self, trigger: HookTrigger<'_>, status: &Status) -> HookContext {
        let is_master = trigger.role == HookRole::Master;
        let current_master = status.master.as_ref();

        // The `event` hook gets only the reason of its event. All other hooks get the reason for
        // the last change of master.
        let is_event = trigger.hook == HookName::Event;
        let change = if is_event { None } else { status.reason.as_ref() };
        let change_reason = change.map(codes::of_change).map(Code::name);

        HookContext {
            event: trigger.event.to_owned(),
            role: trigger.role,
            prev_role: self.prev_role,
            node: status.node.to_string(),
            cluster: status.cluster_name.to_string(),
            cluster_id: status.cluster.to_string(),
            master: current_master.map(|master| master.id.to_string()),
            master_address: current_master.map(|master| master.address.to_string()),
            prev_master: self.prev_master.clone(),
            term: trigger.term.0,
            seq: trigger.seq,
            reason: trigger.reason.or(change_reason).map(str::to_owned),
            lease_ms: if is_master { status.lease_left.map(milliseconds) } else { None },
            timestamp: clock::wall_text(),
            socket: self.socket.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            lost: trigger.lost,
        }
    }
}

/// Returns the role of this node that is passed to the `event` hook.
pub(crate) fn role_of(status: &Status) -> HookRole {
    if status.current_role == CurrentRole::Master {
        HookRole::Master
    } else if status.quorum_have >= status.quorum_need {
        HookRole::Backup
    } else {
        HookRole::NoQuorum
    }
}

/// Returns the hook that runs for `state`, and the role that is passed to it.
pub(crate) fn hook_of(state: State) -> (HookName, HookRole) {
    let role = match state {
        State::Master(_) => HookRole::Master,
        State::Backup => HookRole::Backup,
        State::NoQuorum => HookRole::NoQuorum,
    };
    (state.hook(), role)
}

pub(crate) fn milliseconds(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}
