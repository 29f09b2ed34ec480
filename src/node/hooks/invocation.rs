//! Builds the command for the hook supervisor from node.yaml and the state of this node. Programs
//! that other users could have written are refused.

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_config::settings::hooks::{HookName, Hooks};
use quorate_config::wire::codes::{self, Code};
use quorate_protocol::status::{CurrentRole, Status};
use quorate_protocol::types::Term;
use quorate_supervisor::hooks::messages::HookSpec;
use quorate_system::clock;
use quorate_system::trusted_path;

use crate::hooks::context::{HookContext, HookRole};
use crate::hooks::scheduler::State;

/// The reason for one run of a hook.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HookTrigger<'a> {
    pub(crate) hook: HookName,
    /// The role of that name, or the code of an event.
    pub(crate) event: &'a str,
    /// This node's current role.
    pub(crate) role: HookRole,
    /// The fencing token.
    pub(crate) term: Term,
    /// The sequence number.
    pub(crate) seq: u64,
    /// The code of the reason; for a change of role, it is the one in `status`.
    pub(crate) reason: Option<&'a str>,
    /// How many events were dropped before this one.
    pub(crate) lost: Option<u64>,
}

/// What hooks were told so far.
#[derive(Debug)]
pub(crate) struct InvocationBuilder {
    socket: PathBuf,
    prev_role: Option<HookRole>,
    master: Option<String>,
    prev_master: Option<String>,
}

impl InvocationBuilder {
    /// Hooks reach the daemon at `socket`; the last hook before this daemon was for `prev_role`.
    pub(crate) fn new(socket: &Path, prev_role: Option<HookRole>) -> Self {
        Self { socket: socket.to_owned(), prev_role, master: None, prev_master: None }
    }

    /// Notes the master that this node knows.
    pub(crate) fn note_master(&mut self, status: &Status) {
        let master = status.master.as_ref().map(|master| master.id.to_string());
        if master != self.master {
            let before = std::mem::replace(&mut self.master, master);
            self.prev_master = before.or(self.prev_master.take());
        }
    }

    /// Sets the previous master, whatever was seen.
    pub(crate) fn is_after(&mut self, prev_master: Option<String>) {
        self.prev_master = prev_master;
    }

    /// A hook set up that role.
    pub(crate) fn is_now(&mut self, role: Option<HookRole>) {
        self.prev_role = role.or(self.prev_role);
    }

    /// The command for the run `id` of the hook in `trigger`; none if the hook is not configured.
    pub(crate) fn spec(
        &self,
        id: u64,
        trigger: HookTrigger<'_>,
        hooks: &Hooks,
        status: &Status,
    ) -> Result<Option<HookSpec>, String> {
        let Some(own) = hooks.command(trigger.hook) else { return Ok(None) };
        trusted_path::check(Path::new(&own[0])).map_err(|unsound| unsound.to_string())?;
        Ok(Some(self.spec_of(own, id, trigger, hooks, status)))
    }

    /// The same for the command `own`, which was checked before. It accesses no file.
    pub(crate) fn spec_of(
        &self,
        own: &[String],
        id: u64,
        trigger: HookTrigger<'_>,
        hooks: &Hooks,
        status: &Status,
    ) -> HookSpec {
        let hook_context = self.hook_context(trigger, status);
        let argv = hook_context.argv(own, hooks.argv);
        HookSpec {
            id,
            cmd: argv.iter().map(|word| word.to_string_lossy().into_owned()).collect(),
            environment: hook_context.environment(),
            stdin: String::from_utf8_lossy(&hook_context.stdin()).into_owned(),
            timeout_ms: milliseconds(hooks.timeout),
            spares_others: trigger.hook == HookName::Check,
        }
    }

    fn hook_context(&self, trigger: HookTrigger<'_>, status: &Status) -> HookContext {
        let is_master = trigger.role == HookRole::Master;
        let is_event = trigger.hook == HookName::Event;
        let change = if is_event { None } else { status.reason.as_ref() };
        let reason = change.map(codes::of_change).map(Code::name);
        let known = status.master.as_ref();
        HookContext {
            event: trigger.event.to_owned(),
            role: trigger.role,
            prev_role: self.prev_role,
            node: status.node.to_string(),
            cluster: status.cluster_name.to_string(),
            cluster_id: status.cluster.to_string(),
            master: known.map(|master| master.id.to_string()),
            master_address: known.map(|master| master.address.to_string()),
            prev_master: self.prev_master.clone(),
            term: trigger.term.0,
            seq: trigger.seq,
            reason: trigger.reason.or(reason).map(str::to_owned),
            lease_ms: if is_master { status.lease_left.map(milliseconds) } else { None },
            timestamp: clock::wall_text(),
            socket: self.socket.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            lost: trigger.lost,
        }
    }
}

/// This node's role, for the `event` hook.
pub(crate) fn role_of(status: &Status) -> HookRole {
    if status.current_role == CurrentRole::Master {
        HookRole::Master
    } else if status.quorum_have >= status.quorum_need {
        HookRole::Backup
    } else {
        HookRole::NoQuorum
    }
}

/// The hook for a state, by name and role.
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
