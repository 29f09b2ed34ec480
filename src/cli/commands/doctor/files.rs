//! The checks of `quorate doctor` for this node's files, node.yaml and disk space. They work with
//! or without a running daemon.

use quorate_setup::inspect::{FileFacts, Found, Purpose, Start};
use quorate_system::installation::with_paths;
use quorate_wire::codes::Code;
use quorate_wire::findings::{Finding, Weight};

use super::environment::recovered;
use super::facts::{Daemon, Facts};
use crate::terminal::style::span;

/// Returns the finding "no node is set up here" if the daemon is down and none of the node's files
/// exist. If only some files are missing, the function `findings` reports each of them instead.
pub(super) fn not_set_up(facts: &Facts) -> Option<Finding> {
    // Ignore the state directory: installing quorate creates it, so it exists even if no node is
    // set up.
    let is_absent =
        |file: &FileFacts| file.found == Found::Nothing || file.purpose == Purpose::Directory;
    if !matches!(facts.daemon, Daemon::Down(..)) || !facts.files.iter().all(is_absent) {
        return None;
    }

    let config = facts.files.iter().find(|file| file.purpose == Purpose::Config)?;
    let message = format!("no node is set up here: {} does not exist", config.path.display());
    let advice = "for a node that was started with --home DIR, add that flag here too. Otherwise, \
                  as root, create a cluster with quorate init --cluster NAME --start, or join one \
                  with quorate join TOKEN --start; with an init file of your own, leave out \
                  --start. If the daemon was started with variables or flags, its log says why it \
                  has not set up the node";
    Some(Finding::new(Weight::Problem, Code::DaemonDown, message, advice))
}

/// Returns all findings about the node's files, node.yaml and disk space. If the daemon is down,
/// they include the problems that would keep it from starting.
pub(super) fn findings(facts: &Facts) -> Vec<Finding> {
    let mut findings: Vec<Finding> =
        facts.files.iter().filter_map(|file| check_file(file, facts)).collect();

    if let Err(why) = &facts.settings {
        let advice = "fix it; a running daemon keeps its previous settings";
        findings.push(Finding::new(Weight::Problem, Code::ConfigWrong, why, advice));
    }
    for (key, why) in &facts.refused_programs {
        let message = format!("{key} would not be run here: {why}");
        let advice = "quorate hook test NAME shows all checks";
        findings.push(Finding::new(Weight::Problem, Code::ConfigWrong, message, advice));
    }

    findings.extend(low_space(facts));
    if let Daemon::Down(_, start) = &facts.daemon {
        findings.extend(start_problems(start, facts));
    }

    findings
}

/// Checks the existence, type, permissions and owner of `file`, and returns the first problem.
fn check_file(file: &FileFacts, facts: &Facts) -> Option<Finding> {
    let path = file.path.display();
    let file_finding = |weight, message: String, advice: &str| {
        Some(Finding::new(weight, Code::FileWrong, message, advice))
    };

    let (is_right_kind, mode, user) = match &file.found {
        Found::Nothing => return missing(file, facts),
        Found::Hidden(why) => {
            let advice = "run quorate doctor as root or as the daemon's user";
            return file_finding(
                Weight::Notice,
                format!("{path} cannot be examined: {why}"),
                advice,
            );
        }
        Found::Thing { is_right_kind, mode, user } => (*is_right_kind, *mode, *user),
    };
    if !is_right_kind {
        let message = format!("{path} is not a {}", kind(file.purpose));
        return file_finding(Weight::Problem, message, "put the right file in its place");
    }

    let (forbidden_bits, advice) = match file.purpose {
        Purpose::Config => (0o022, "run chmod go-w on it: it names programs that the daemon runs"),
        Purpose::Directory => (0o077, "run chmod 700 on it, and check its contents"),
        Purpose::State => (0o077, "run chmod 600 on it: write access allows forging votes"),
        Purpose::Key => (0o077, "run chmod 600 on it: read access allows impersonating this node"),
        Purpose::Socket => (0o007, "restart quorate: write access allows moving mastership"),
    };
    if mode & forbidden_bits != 0 {
        return file_finding(
            Weight::Problem,
            format!("{path} is accessible to others (mode {mode:04o})"),
            advice,
        );
    }

    // The daemon may run as a different user than `quorate doctor`. A file's owner can therefore be
    // checked only if the daemon has reported which user it runs as.
    let daemon_user = facts.report()?.user;
    // node.yaml may also belong to root.
    let has_right_owner = user == daemon_user || (file.purpose == Purpose::Config && user == 0);
    if !has_right_owner {
        let message =
            format!("{path} belongs to user {user}, but the daemon runs as {daemon_user}");
        return file_finding(Weight::Problem, message, "chown it to the daemon's user");
    }
    None
}

/// Returns the finding for a file that does not exist. Returns `None` for the control socket while
/// the daemon is down, because it is then expected to be missing.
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

/// Returns the name of the file type that a file with this purpose must have.
fn kind(purpose: Purpose) -> &'static str {
    match purpose {
        Purpose::Config | Purpose::State | Purpose::Key => "regular file",
        Purpose::Directory => "directory",
        Purpose::Socket => "socket",
    }
}

/// Returns a warning if the state directory is low on space, using the same limits as the daemon.
/// Returns `None` if the running daemon has already reported the shortage.
fn low_space(facts: &Facts) -> Option<Finding> {
    let reported = facts.report().and_then(|report| report.status.room.as_ref()?.scarcity.as_ref());
    if reported.is_some() {
        return None;
    }

    let why = facts.space.as_ref().ok()?.scarcity()?;
    let message = format!("{why} for the state directory");
    let advice =
        "free up space: with a full disk a node accepts no large edit, and may be unable to vote";
    Some(Finding::new(Weight::Warning, Code::SpaceLow, message, advice))
}

/// Returns the problems that would keep the daemon from starting. If the stored state comes from a
/// forced recovery, a finding about that recovery is added.
fn start_problems(start: &Start, facts: &Facts) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut add = |message: String, advice: &str| {
        findings.push(Finding::new(Weight::Problem, Code::CannotStart, message, advice));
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
    findings.extend(forced.map(recovered));
    findings
}

/// Returns a one-line summary of the node's stored state, if the daemon is down and the state can
/// be read.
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
