//! The current `hooks` settings of node.yaml.
//!
//! A reload replaces the settings, and the new ones apply from the next run of a hook. Whatever the
//! old `master` hook has set up is still cleaned up by the old `backup` hook.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_protocol::types::Term;
use quorate_protocol::undo::{UndoReport, UndoState};
use quorate_settings::hooks::Hooks;
use quorate_settings::node::NodeSettings;
use quorate_supervisor::child_limits::ChildLimits;
use quorate_system::thread::lock;

use crate::core::tenants::Mailbox;
use crate::hooks::scheduler::HookPolicy;

/// The current hook settings, and the mailbox of the thread that runs the hooks.
#[derive(Debug)]
pub(crate) struct HookConfig {
    newest: Mutex<Arc<Hooks>>,
    mailbox: Arc<Mailbox>,
    limits: ChildLimits,
    /// Whether this node waits for the `fence` hook before it acts as master.
    has_fence_gate: AtomicBool,
    /// Whether the `backup` hook is running or is about to run, so that a shutdown has to wait for
    /// it.
    is_undoing: AtomicBool,
}

impl HookConfig {
    /// Creates the configuration. The hook programs will run with the resource limits `limits`.
    pub(crate) fn new(hooks: Hooks, mailbox: Arc<Mailbox>, limits: ChildLimits) -> Self {
        Self {
            newest: Mutex::new(Arc::new(hooks)),
            mailbox,
            limits,
            has_fence_gate: AtomicBool::new(false),
            is_undoing: AtomicBool::new(true),
        }
    }

    /// Replaces the hook settings. The new settings apply from the next run of a hook.
    pub(crate) fn set(&self, hooks: Hooks) {
        *lock(&self.newest) = Arc::new(hooks);
        self.mailbox.waker().wake();
    }

    /// Returns the current hook settings.
    pub(crate) fn read(&self) -> Arc<Hooks> {
        Arc::clone(&lock(&self.newest))
    }

    /// Returns the resource limits for hook programs. These are the limits that the daemon had
    /// before it changed its own.
    pub(crate) fn limits(&self) -> ChildLimits {
        self.limits
    }

    /// Returns whether this node waits for the `fence` hook before it acts as master. This is
    /// decided once, when the daemon starts.
    pub(crate) fn has_fence_gate(&self) -> bool {
        self.has_fence_gate.load(SeqCst)
    }

    /// Records that this node waits for the `fence` hook before it acts as master.
    pub(crate) fn set_fence_gate(&self) {
        self.has_fence_gate.store(true, SeqCst);
    }

    /// Returns whether the `backup` hook is running, or has yet to run for the first time.
    pub(crate) fn is_undoing(&self) -> bool {
        self.is_undoing.load(SeqCst)
    }

    pub(crate) fn set_undoing(&self, is_undoing: bool) {
        self.is_undoing.store(is_undoing, SeqCst);
    }

    /// Returns the mailbox through which the hooks' thread learns of changes of mastership.
    pub(crate) fn mailbox(&self) -> &Arc<Mailbox> {
        &self.mailbox
    }
}

/// Extracts the settings that the hook scheduler needs. `kill_time` is how long it may take to kill
/// the hooks' processes.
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

/// Returns the cleanup state that a node reports before its hooks have run. If the `backup` hook is
/// required to succeed, the cleanup counts as pending until the hook's first success (R84).
pub(crate) fn first_report(settings: &NodeSettings) -> UndoReport {
    let Some(hooks) = &settings.hooks else { return UndoReport::default() };

    // `requires_backup_success` does not depend on the kill time, so pass zero.
    let requires_backup_success = policy(hooks, Duration::ZERO).requires_backup_success();
    let state =
        if requires_backup_success { UndoState::Pending(Term::default()) } else { UndoState::Done };
    UndoReport { state, has_fence: hooks.fence.is_some() }
}

/// Returns the path of the lock file which ensures that only one hook supervisor runs per state
/// directory.
pub(crate) fn lock_file(state_dir: &Path) -> PathBuf {
    state_dir.join("hooks.lock")
}
