//! Starts the supervisor process and the threads for the hooks, if node.yaml configures any.
//!
//! When the daemon starts, the supervisor is started before any thread exists, and the hook threads
//! are started last. When a reload adds the first hooks, both are started together.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use quorate_settings::hooks::Hooks;
use quorate_settings::node::NodeSettings;
use quorate_settings::paths::Paths;
use quorate_supervisor::child_limits::ChildLimits;
use quorate_supervisor::hooks::handle::HookSupervisorHandle;
use quorate_supervisor::zombies;
use quorate_system::failure::{Exit, Failure};
use quorate_system::thread::spawn;

use crate::core::driver::Driver;
use crate::core::tenants::Mailbox;
use crate::hooks::config::{HookConfig, lock_file};
use crate::hooks::event_hook::EventHook;
use crate::hooks::fence::Fence;
use crate::hooks::role_hooks::{RoleHookContext, RoleHooks};
use crate::workload::survivors::Survivors;

/// A running hook supervisor and the hook settings. The hook threads have not been started yet.
#[derive(Debug)]
pub(crate) struct PreparedHooks {
    supervisor: HookSupervisorHandle,
    hook_config: Arc<HookConfig>,
    state_dir: PathBuf,
    socket: PathBuf,
    /// Whether the hooks were added by a configuration reload, rather than configured when the
    /// daemon started.
    is_late: bool,
}

impl PreparedHooks {
    /// Starts the hook supervisor, or returns `None` if `settings` has no hooks. The hooks will run
    /// with the resource limits `limits`.
    ///
    /// The supervisor is a separate process, so that it can run hooks even if the daemon later
    /// hangs or fails. At startup, this is called before the daemon has any threads.
    pub(crate) fn prepare(
        settings: &NodeSettings,
        paths: &Paths,
        limits: ChildLimits,
    ) -> Result<Option<Self>, Failure> {
        let Some(hooks) = &settings.hooks else { return Ok(None) };

        Self::start_supervisor(hooks, paths, limits).map(Some).map_err(|error| {
            Failure::of_system(Exit::InputOutput, "cannot start the hook supervisor", &error)
        })
    }

    fn start_supervisor(hooks: &Hooks, paths: &Paths, limits: ChildLimits) -> io::Result<Self> {
        let state_dir = paths.state_dir.path.clone();
        let supervisor = HookSupervisorHandle::start(Some(&lock_file(&state_dir)), limits, None)?;
        let mailbox = Arc::new(Mailbox::new()?);

        Ok(Self {
            supervisor,
            hook_config: Arc::new(HookConfig::new(hooks.clone(), mailbox, limits)),
            state_dir,
            socket: paths.socket.path.clone(),
            is_late: false,
        })
    }

    /// Starts the supervisor and the hook threads in a running daemon, after a reload has added the
    /// first hooks. If that fails, the daemon logs the error and continues without hooks.
    ///
    /// A `fence` hook takes effect only after a restart of the daemon. Fencing has to happen before
    /// the node acts as master, and at a reload it may be too late for that.
    pub(crate) fn start_late(
        settings: &NodeSettings,
        paths: &Paths,
        limits: ChildLimits,
        driver: &Arc<Driver>,
        survivors: &Arc<Survivors>,
    ) -> Option<Arc<HookConfig>> {
        let started = match Self::prepare(settings, paths, limits) {
            Ok(None) => return None,
            Ok(Some(prepared)) => {
                let prepared = Self { is_late: true, ..prepared };
                prepared.start(driver, Arc::clone(survivors))
            }
            Err(failure) => Err(failure),
        };

        match started {
            Ok(hook_config) => Some(hook_config),
            Err(failure) => {
                let consequence =
                    "the hooks in node.yaml will not run until the daemon is restarted";
                log::error!("{consequence}: {failure}");
                None
            }
        }
    }

    /// Starts the threads that run the hooks. At startup this must happen before the election loop
    /// begins.
    ///
    /// `survivors` records the processes of the hooks. Returns the shared settings, which a reload
    /// updates.
    pub(crate) fn start(
        self,
        driver: &Arc<Driver>,
        survivors: Arc<Survivors>,
    ) -> Result<Arc<HookConfig>, Failure> {
        let failed = "cannot start the hooks";
        self.spawn_threads(driver, survivors)
            .map_err(|error| Failure::of_system(Exit::InputOutput, failed, &error))
    }

    fn spawn_threads(
        self,
        driver: &Arc<Driver>,
        survivors: Arc<Survivors>,
    ) -> io::Result<Arc<HookConfig>> {
        let Self { supervisor, hook_config, state_dir, socket, is_late } = self;

        let event_hook = EventHook::new(Arc::clone(driver), Arc::clone(&hook_config), &socket);

        // A `fence` hook that a reload has added takes effect only when the daemon restarts.
        let has_fence = hook_config.read().fence.is_some() && !is_late;
        let fence = if has_fence {
            Some(Fence::new(driver, &hook_config, &state_dir, &socket)?)
        } else {
            None
        };

        let context = RoleHookContext {
            driver: Arc::clone(driver),
            hook_config: Arc::clone(&hook_config),
            state_dir,
            socket,
            survivors,
            is_late,
        };
        let role_hooks = RoleHooks::open(context, supervisor)?
            .ok_or_else(|| io::Error::other("too many programs hold mastership"))?;

        // `RoleHooks::open` has made this process a subreaper, so start a thread that reaps the
        // orphaned processes it inherits. A daemon that runs as process 1 already reaps them.
        if !zombies::is_init_process() {
            spawn("orphans", zombies::collect)?;
        }
        spawn("hooks", move || role_hooks.run())?;
        spawn("event-hook", move || event_hook.run())?;
        if let Some(fence) = fence {
            spawn("fence-hook", move || fence.run())?;
        }

        Ok(hook_config)
    }
}
