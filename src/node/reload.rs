//! Reads node.yaml again on SIGHUP, and reports which changed settings need a restart. A reload of
//! an invalid file changes nothing.

use log::LevelFilter;
use quorate_settings::node::{self, LogFormat, NodeSettings};
use quorate_settings::node_file::read_own_settings;
use quorate_settings::paths::Paths;
use quorate_system::{clock, logger};

use crate::core::counters::Counters;
use crate::hooks::config::HookConfig;

/// Reads node.yaml again, and applies the settings that can change at run time.
///
/// Returns the settings that are then in effect, and the changed keys that need a restart. Until
/// that restart, the old values of these keys stay in effect, so every reload reports them again.
///
/// If the file is invalid, returns `old` and `None`, and changes nothing (F106).
pub(super) fn reload(
    paths: &Paths,
    old: NodeSettings,
    log_level: Option<LevelFilter>,
    hooks: Option<&HookConfig>,
    counters: &Counters,
) -> (NodeSettings, Option<Vec<&'static str>>) {
    let new = match read_own_settings(paths) {
        Ok(new) => new,
        Err(failure) => {
            counters.record_rejected_reload();
            log::error!("node.yaml was rejected, the old settings stay in effect: {failure}");
            return (old, None);
        }
    };

    logger::change(level(&new, log_level), is_json(&new));

    // A newly added `fence` hook needs a restart, because the daemon decides only once, at
    // start-up, whether it must wait for that hook before acting as master.
    let has_new_fence = has_fence(&new) && !hooks.is_some_and(HookConfig::has_fence_gate);
    let mut changed: Vec<_> = node::needs_restart(&old, &new).collect();
    if has_new_fence {
        changed.push("hooks.fence");
    }
    for key in &changed {
        log::warn!("`{key}` in node.yaml changed: it needs a restart to take effect");
    }

    if let Some(hook_config) = hooks {
        hook_config.set(new.hooks.clone().unwrap_or_default());
    }

    counters.record_reload(clock::read().wall_ns);
    log::info!("node.yaml reloaded");
    // Only `log` and `hooks` can change at run time.
    (NodeSettings { log: new.log, hooks: new.hooks, ..old }, Some(changed))
}

fn has_fence(settings: &NodeSettings) -> bool {
    settings.hooks.as_ref().is_some_and(|hooks| hooks.fence.is_some())
}

/// Returns the log level: `log_level`, which is the value of `--log-level`, or else that of
/// node.yaml.
pub(super) fn level(settings: &NodeSettings, log_level: Option<LevelFilter>) -> LevelFilter {
    log_level.unwrap_or(settings.log.level)
}

/// Returns whether the log format is JSON.
pub(super) fn is_json(settings: &NodeSettings) -> bool {
    settings.log.format == LogFormat::Json
}
