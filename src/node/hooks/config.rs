//! The current `hooks` settings of node.yaml. A reload replaces them; they apply from the next run
//! on. What the old ones did is still undone by their `backup`.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_config::settings::hooks::Hooks;
use quorate_config::settings::node::NodeSettings;
use quorate_protocol::types::Term;
use quorate_protocol::undo::{UndoReport, UndoState};
use quorate_supervisor::child_limits::ChildLimits;
use quorate_system::thread::lock;

use crate::core::lease_holders::Mailbox;
use crate::hooks::scheduler::HookPolicy;

/// The current hooks, and the mailbox of the thread that runs them.
#[derive(Debug)]
pub(crate) struct HookConfig {
    newest: Mutex<Arc<Hooks>>,
    mailbox: Arc<Mailbox>,
    limits: ChildLimits,
    gates_fence: AtomicBool,
    is_undoing: AtomicBool,
}

impl HookConfig {
    /// Starts with these hooks; their programs have `limits`.
    pub(crate) fn new(hooks: Hooks, mailbox: Arc<Mailbox>, limits: ChildLimits) -> Self {
        let gates_fence = AtomicBool::new(false);
        Self {
            newest: Mutex::new(Arc::new(hooks)),
            mailbox,
            limits,
            gates_fence,
            is_undoing: AtomicBool::new(true),
        }
    }

    /// Replaces the hooks, from the next run on.
    pub(crate) fn set(&self, hooks: Hooks) {
        *lock(&self.newest) = Arc::new(hooks);
        self.mailbox.waker().wake();
    }

    /// The current hooks.
    pub(crate) fn read(&self) -> Arc<Hooks> {
        Arc::clone(&lock(&self.newest))
    }

    /// The limits that their programs get back, after this daemon changed its own.
    pub(crate) fn limits(&self) -> ChildLimits {
        self.limits
    }

    /// Whether this node waits for the `fence` hook before it acts. That is decided when the daemon
    /// starts.
    pub(crate) fn gates_fence(&self) -> bool {
        self.gates_fence.load(SeqCst)
    }

    /// Makes this node wait for the `fence` hook.
    pub(crate) fn gate_fence(&self) {
        self.gates_fence.store(true, SeqCst);
    }

    /// Whether `backup` is running, or about to run for the first time.
    pub(crate) fn is_undoing(&self) -> bool {
        self.is_undoing.load(SeqCst)
    }

    pub(crate) fn set_undoing(&self, is_undoing: bool) {
        self.is_undoing.store(is_undoing, SeqCst);
    }

    /// Receives changes of mastership.
    pub(crate) fn mailbox(&self) -> &Arc<Mailbox> {
        &self.mailbox
    }
}

/// The settings that affect scheduling.
pub fn policy(hooks: &Hooks, kill_time: Duration) -> HookPolicy {
    HookPolicy {
        has_master: hooks.master.is_some(),
        has_check: hooks.check.is_some() && hooks.master.is_some(),
        has_backup: hooks.backup.is_some(),
        has_no_quorum: hooks.no_quorum.is_some(),
        retries: hooks.retries,
        on_fail: hooks.on_fail,
        kill_time,
    }
}

/// What a node reports until its hooks run: nothing is known to be undone (R84).
pub(crate) fn first_report(settings: &NodeSettings) -> UndoReport {
    let Some(hooks) = &settings.hooks else { return UndoReport::default() };
    let requires_backup_success = policy(hooks, Duration::ZERO).requires_backup_success();
    let state =
        if requires_backup_success { UndoState::Pending(Term::default()) } else { UndoState::Done };
    UndoReport { state, has_fence: hooks.fence.is_some() }
}

/// The lock file that allows one hook supervisor per state directory.
pub(crate) fn lock_file(state_dir: &Path) -> PathBuf {
    state_dir.join("hooks.lock")
}
