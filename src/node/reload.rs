//! Reads node.yaml, at the start and on SIGHUP, and tells which settings take effect. An invalid
//! file changes nothing.

use std::path::Path;

use quorate_config::settings::node::{self, LogFormat, NodeSettings};
use quorate_system::clock;
use quorate_system::failure::{Exit, Failure};

use crate::core::counters::Counters;
use crate::events::logger as lines;
use crate::hooks::config::HookConfig;
use crate::storage::config_files;

/// This node's settings; if the file is missing, the error says what to do.
pub(super) fn read_settings(config: &Path) -> Result<NodeSettings, Failure> {
    let shown = config.display().to_string();
    let text = config_files::read_if_there(config)?.ok_or_else(|| {
        let message = format!("{shown} does not exist: run `quorate init` or `quorate join` first");
        Failure::new(Exit::NoInput, message)
    })?;
    node::parse(&text, &shown)
        .map(|settings| settings.located_at(config))
        .map_err(|problem| Failure::new(Exit::Config, problem.to_string()))
}

/// Reads node.yaml again and applies what can change at run time; an invalid file changes nothing
/// (F106). Also returns the keys that need a restart. Each reload finds them again until the
/// restart.
pub(super) fn reload(
    config: &Path,
    old: NodeSettings,
    hooks: Option<&HookConfig>,
    counters: &Counters,
) -> (NodeSettings, Option<Vec<&'static str>>) {
    let new = match read_settings(config) {
        Ok(new) => new,
        Err(failure) => {
            counters.refused();
            log::error!("node.yaml was rejected, the old settings stay in effect: {failure}");
            return (old, None);
        }
    };
    lines::change(level(&new), is_json(&new));
    // A fence hook delays the start of the workload, which is only prepared for it at the start.
    let fence = has_fence(&new) && !hooks.is_some_and(HookConfig::gates_fence);
    let changed: Vec<_> =
        node::needs_restart(&old, &new).chain(fence.then_some("hooks.fence")).collect();
    for key in &changed {
        log::warn!("`{key}` in node.yaml changed: it needs a restart to take effect");
    }
    if let Some(hook_config) = hooks {
        hook_config.set(new.hooks.clone().unwrap_or_default());
    }
    counters.taken(clock::read().wall_ns);
    log::info!("node.yaml reloaded");
    (NodeSettings { log: new.log, hooks: new.hooks, ..old }, Some(changed))
}

fn has_fence(settings: &NodeSettings) -> bool {
    settings.hooks.as_ref().is_some_and(|hooks| hooks.fence.is_some())
}

pub(super) fn level(settings: &NodeSettings) -> log::LevelFilter {
    settings.log.level
}

/// Whether the log is JSON.
pub(super) fn is_json(settings: &NodeSettings) -> bool {
    settings.log.format == LogFormat::Json
}
