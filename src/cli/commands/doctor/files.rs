//! Findings about files, node.yaml and disk space, with or without a running daemon.

use quorate_config::wire::codes::Code;
use quorate_config::wire::findings::{Finding, Weight};
use quorate_node::setup::inspect::{FileFacts, Found, Purpose, Start};
use quorate_system::installation::with_paths;

use super::environment::recovered;
use super::facts::{Daemon, Facts};
use crate::terminal::style::span;

/// The only finding on a machine that has nothing of a node. With some of it, each part that is
/// missing is a finding.
pub(super) fn not_set_up(facts: &Facts) -> Option<Finding> {
    // An installation creates the directory.
    let is_absent =
        |file: &FileFacts| file.found == Found::Nothing || file.purpose == Purpose::Directory;
    if !matches!(facts.daemon, Daemon::Down(..)) || !facts.files.iter().all(is_absent) {
        return None;
    }
    let config = facts.files.iter().find(|file| file.purpose == Purpose::Config)?;
    let message = format!("no node is set up here: {} does not exist", config.path.display());
    let advice = "as root, create a cluster with quorate init --cluster NAME --start, or join one \
                  with quorate join TOKEN --start";
    Some(Finding::new(Weight::Problem, Code::DaemonDown, message, advice))
}

pub(super) fn findings(facts: &Facts) -> Vec<Finding> {
    let mut found: Vec<Finding> =
        facts.files.iter().filter_map(|file| check_file(file, facts)).collect();
    if let Err(why) = &facts.settings {
        let advice = "fix it; a running daemon keeps its previous settings";
        found.push(Finding::new(Weight::Problem, Code::ConfigWrong, why, advice));
    }
    for (key, why) in &facts.refused_programs {
        let message = format!("{key} would not be run here: {why}");
        let advice = "quorate hook test NAME shows all checks";
        found.push(Finding::new(Weight::Problem, Code::ConfigWrong, message, advice));
    }
    found.extend(low_space(facts));
    if let Daemon::Down(_, start) = &facts.daemon {
        found.extend(start_problems(start, facts));
    }
    found
}

fn check_file(file: &FileFacts, facts: &Facts) -> Option<Finding> {
    let path = file.path.display();
    let wrong = |weight, message: String, advice: &str| {
        Some(Finding::new(weight, Code::FileWrong, message, advice))
    };
    let (is_right_kind, mode, user) = match &file.found {
        Found::Nothing => return missing(file, facts),
        Found::Hidden(why) => {
            let advice = "run quorate doctor as root or as the daemon's user";
            return wrong(Weight::Notice, format!("{path} cannot be examined: {why}"), advice);
        }
        Found::Thing { is_right_kind, mode, user } => (*is_right_kind, *mode, *user),
    };
    if !is_right_kind {
        let message = format!("{path} is not a {}", kind(file.purpose));
        return wrong(Weight::Problem, message, "put the right file in its place");
    }
    let (forbidden, advice) = match file.purpose {
        Purpose::Config => (0o022, "run chmod go-w on it: it names programs that the daemon runs"),
        Purpose::Directory => (0o077, "run chmod 700 on it, and check its contents"),
        Purpose::State => (0o077, "run chmod 600 on it: write access allows forging votes"),
        Purpose::Key => (0o077, "run chmod 600 on it: read access allows impersonating this node"),
        Purpose::Socket => (0o007, "restart quorate: write access allows moving mastership"),
    };
    if mode & forbidden != 0 {
        return wrong(
            Weight::Problem,
            format!("{path} is accessible to others (mode {mode:04o})"),
            advice,
        );
    }
    // Only the daemon knows its user, who need not be the one that runs the doctor.
    let owner = facts.report()?.user;
    let is_own = user == owner || (file.purpose == Purpose::Config && user == 0);
    if !is_own {
        let message = format!("{path} belongs to user {user}, but the daemon runs as {owner}");
        return wrong(Weight::Problem, message, "chown it to the daemon's user");
    }
    None
}

/// The finding about a file that does not exist, if it is needed.
fn missing(file: &FileFacts, facts: &Facts) -> Option<Finding> {
    let is_down = matches!(facts.daemon, Daemon::Down(..));
    let advice = match file.purpose {
        Purpose::Socket if is_down => return None,
        Purpose::Socket => "restart the daemon: no new client can connect",
        Purpose::Config => "name it with --config, or create it: quorate init",
        Purpose::Directory | Purpose::State | Purpose::Key => {
            "name the directory with --state-dir; if it is lost, this node has to be set up again"
        }
    };
    let message = format!("{} does not exist", file.path.display());
    Some(Finding::new(Weight::Problem, Code::FileWrong, message, advice))
}

fn kind(purpose: Purpose) -> &'static str {
    match purpose {
        Purpose::Config | Purpose::State | Purpose::Key => "regular file",
        Purpose::Directory => "directory",
        Purpose::Socket => "socket",
    }
}

/// The daemon's check of the free space, unless a daemon has reported a shortage already.
fn low_space(facts: &Facts) -> Option<Finding> {
    let reported = facts.report().and_then(|it| it.status.room.as_ref()?.scarcity.as_ref());
    if reported.is_some() {
        return None;
    }
    let why = facts.space.as_ref().ok()?.scarcity()?;
    let message = format!("{why} for the state directory");
    let advice =
        "free up space: with a full disk a node accepts no large edit, and may be unable to vote";
    Some(Finding::new(Weight::Warning, Code::SpaceLow, message, advice))
}

/// What would keep a daemon from starting now, and the note of a forced recovery.
fn start_problems(start: &Start, facts: &Facts) -> Vec<Finding> {
    let mut found = Vec::new();
    let mut add = |message: String, advice: &str| {
        found.push(Finding::new(Weight::Problem, Code::CannotStart, message, advice));
    };
    if let Err(why) = &start.state {
        add(format!("the state cannot be used: {why}"), "restore or initialize it as described");
    }
    if let Err(why) = &start.belongs {
        let advice = with_paths("disaster.md covers every case, with commands");
        add(why.clone(), &advice);
    }
    if let Err(why) = &start.keys {
        add(format!("the key cannot be used: {why}"), "restore keys/ from a backup");
    }
    if let (Ok(settings), Err(why)) = (&facts.settings, &start.listen) {
        let message = format!("it cannot listen on {}: {why}", settings.listen);
        add(message, "find out what listens there, or fix `listen` in node.yaml");
    }
    if let (Ok(settings), Ok(state)) = (&facts.settings, &start.state)
        && settings.id != state.node
    {
        let message =
            format!("node.yaml belongs to {}, but the state to {}", settings.id, state.node);
        add(message, "name the right files with --config and --state-dir");
    }
    let forced = start.state.as_ref().ok().and_then(|state| state.forced.as_deref());
    found.extend(forced.map(recovered));
    found
}

/// One line about the state of a node whose daemon is down.
pub(super) fn state_line(facts: &Facts) -> Option<String> {
    let Daemon::Down(_, start) = &facts.daemon else { return None };
    let state = start.state.as_ref().ok()?;
    let dead_after = u64::try_from(state.timing.dead_after().as_millis()).unwrap_or(u64::MAX);
    Some(format!(
        "state of {}, cluster {}: term {}, cluster.yaml revision {}, dead_after {}",
        state.node,
        state.cluster,
        state.term,
        state.revision,
        span(dead_after)
    ))
}
