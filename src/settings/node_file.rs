//! Reads node.yaml from the disk, for the daemon and for the service runner.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use quorate_system::failure::{Exit, Failure};
use quorate_system::trusted_path::{Owners, volume};
use rustix::process::geteuid;

use crate::config_files;
use crate::node::{self, NodeSettings};
use crate::paths::{Paths, STATE_FILE};

/// Reads and parses node.yaml. If the file is missing, the error explains how to create it.
pub fn read_settings(config: &Path) -> Result<NodeSettings, Failure> {
    parse_settings(&open_settings(config)?, config)
}

/// Like `read_settings`, but for a process that runs the programs which node.yaml names.
pub fn read_own_settings(paths: &Paths) -> Result<NodeSettings, Failure> {
    let file = open_settings(&paths.config.path).map_err(|failure| beside_state(failure, paths))?;
    let settings = parse_settings(&file, &paths.config.path)?;
    if settings.programs().next().is_some() {
        refuse_planted_file(&file, paths)?;
    }
    Ok(settings)
}

fn open_settings(config: &Path) -> Result<File, Failure> {
    config_files::open_if_there(config)?.ok_or_else(|| {
        let message = format!(
            "{} does not exist: run `quorate init` or `quorate join` first, or name the nodes \
             with --peers",
            config.display()
        );
        Failure::new(Exit::NoInput, message)
    })
}

/// Replaces the advice for a missing node.yaml if the node has a state, and so needs no founding.
fn beside_state(failure: Failure, paths: &Paths) -> Failure {
    let state_dir = &paths.state_dir.path;
    if failure.exit != Exit::NoInput || !state_dir.join(STATE_FILE).exists() {
        return failure;
    }

    let message = format!(
        "{} does not exist, but {} has the state of a node: restore the file, or name it with \
         --config. In a container, node.yaml belongs on the volume: see containers.md",
        paths.config.path.display(),
        state_dir.display()
    );
    Failure::new(Exit::NoInput, message)
}

/// Refuses the open node.yaml `file` if another account may have put it beside the state (R303).
/// `may_move` cannot decide this, because the file itself sets it.
fn refuse_planted_file(file: &File, paths: &Paths) -> Result<(), Failure> {
    let config = &paths.config.path;
    let Some(top) = open_directory_of(config) else { return Ok(()) };
    if open_directory_of(&paths.state_dir.path).as_ref() != Some(&top) {
        return Ok(());
    }
    let volume = fs::metadata(&top)?;

    // The path may be a symbolic link, which has an owner of its own.
    let owners = [file.metadata()?.uid(), fs::symlink_metadata(config)?.uid()];
    let trusted = [0, geteuid().as_raw(), volume.uid()];
    let Some(stranger) = owners.into_iter().find(|it| !trusted.contains(it)) else { return Ok(()) };

    let message = format!(
        "{} names programs, but belongs to user {stranger}, below a directory that others can write: \
         check what is in the file, then give it to the daemon's user",
        config.display()
    );
    Err(Failure::new(Exit::Permission, message))
}

/// Returns the directory above `path` in which other accounts can create files. That is the top of a
/// shared volume, or a sticky directory, whose files are otherwise trusted.
fn open_directory_of(path: &Path) -> Option<PathBuf> {
    const WRITABLE_BY_GROUP_OR_ALL: u32 = 0o022;
    const STICKY: u32 = 0o1000;

    let mode = |directory: &Path| fs::metadata(directory).map_or(0, |it| it.mode());
    let path = std::path::absolute(path).ok()?;
    let sticky = || path.ancestors().find(|it| mode(it) & STICKY != 0).map(Path::to_owned);
    let top = volume::shared_top_of(&path, Owners::of_this_process()).or_else(sticky)?;
    (mode(&top) & WRITABLE_BY_GROUP_OR_ALL != 0).then_some(top)
}

fn parse_settings(file: &File, config: &Path) -> Result<NodeSettings, Failure> {
    let shown = config.display().to_string();
    let text = config_files::text_of(file, &shown)?;
    node::parse(&text, &shown)
        .map(|settings| settings.located_at(config))
        .map_err(|problem| Failure::new(Exit::Config, problem.to_string()))
}
