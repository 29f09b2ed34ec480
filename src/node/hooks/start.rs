//! Starts everything that runs hooks, if node.yaml has any: the supervisor before any thread of the
//! daemon, and the threads last; or both when a reload adds the first hooks.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use quorate_config::settings::node::NodeSettings;
use quorate_config::settings::paths::Paths;
use quorate_supervisor::child_limits::ChildLimits;
use quorate_supervisor::hooks::handle::HookSupervisorHandle;
use quorate_supervisor::zombies;
use quorate_system::failure::{Exit, Failure};
use quorate_system::thread::spawn;

use crate::core::driver::Driver;
use crate::core::lease_holders::Mailbox;
use crate::hooks::config::{HookConfig, lock_file};
use crate::hooks::event_hook::EventHook;
use crate::hooks::fence::Fence;
use crate::hooks::role_hooks::{RoleHookContext, RoleHooks};
use crate::workload::survivors::Survivors;

/// Hooks that wait for the rest of the daemon to start.
#[derive(Debug)]
pub(crate) struct PreparedHooks {
    supervisor: HookSupervisorHandle,
    hook_config: Arc<HookConfig>,
    state_dir: PathBuf,
    socket: PathBuf,
    /// Whether this daemon took part in elections without hooks before.
    is_late: bool,
}

impl PreparedHooks {
    /// Starts the supervisor, if `settings` name hooks; their programs have `limits`. When the
    /// daemon starts, this is called before any thread exists, since the supervisor must be able to
    /// start programs whatever becomes of the daemon.
    pub(crate) fn gather(
        settings: &NodeSettings,
        paths: &Paths,
        limits: ChildLimits,
    ) -> Result<Option<Self>, Failure> {
        let Some(hooks) = &settings.hooks else { return Ok(None) };
        let gathered = || -> io::Result<Self> {
            let state_dir = paths.state_dir.path.clone();
            Ok(Self {
                supervisor: HookSupervisorHandle::start(
                    Some(&lock_file(&state_dir)),
                    limits,
                    None,
                )?,
                hook_config: Arc::new(HookConfig::new(
                    hooks.clone(),
                    Arc::new(Mailbox::new()?),
                    limits,
                )),
                state_dir,
                socket: paths.socket.path.clone(),
                is_late: false,
            })
        };
        let failed = "cannot start the hook supervisor";
        gathered().map(Some).map_err(|error| Failure::of_system(Exit::InputOutput, failed, &error))
    }

    /// Starts everything in a running daemon, after a reload added the first hooks. Without them
    /// the daemon continues as before. A `fence` hook could not hold back what acts already: it
    /// applies from the next start on.
    pub(crate) fn start_late(
        settings: &NodeSettings,
        paths: &Paths,
        limits: ChildLimits,
        driver: &Arc<Driver>,
        survivors: &Arc<Survivors>,
    ) -> Option<Arc<HookConfig>> {
        let hooks = Self::gather(settings, paths, limits).and_then(|prepared| {
            let late = prepared.map(|prepared| Self { is_late: true, ..prepared });
            late.map(|late| late.perform(driver, Arc::clone(survivors))).transpose()
        });
        let failed = "the hooks in node.yaml will not run until the daemon is restarted";
        hooks.unwrap_or_else(|failure| {
            log::error!("{failed}: {failure}");
            None
        })
    }

    /// Starts the threads that run the hooks, before the first tick. `survivors` receives their
    /// processes and objections. Returns where a reload sets new hooks.
    pub(crate) fn perform(
        self,
        driver: &Arc<Driver>,
        survivors: Arc<Survivors>,
    ) -> Result<Arc<HookConfig>, Failure> {
        let failed = "cannot start the hooks";
        self.begin(driver, survivors)
            .map_err(|error| Failure::of_system(Exit::InputOutput, failed, &error))
    }

    fn begin(self, driver: &Arc<Driver>, survivors: Arc<Survivors>) -> io::Result<Arc<HookConfig>> {
        let Self { supervisor, hook_config, state_dir, socket, is_late } = self;
        let event_hook = EventHook::new(Arc::clone(driver), Arc::clone(&hook_config), &socket);
        let fence = hook_config.read().fence.is_some() && !is_late;
        let fence =
            fence.then(|| Fence::new(driver, &hook_config, &state_dir, &socket)).transpose()?;
        let around = RoleHookContext {
            driver: Arc::clone(driver),
            hook_config: Arc::clone(&hook_config),
            state_dir,
            socket,
            survivors,
            is_late,
        };
        let role_hooks = RoleHooks::open(around, supervisor)?
            .ok_or_else(|| io::Error::other("too many programs hold mastership"))?;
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
