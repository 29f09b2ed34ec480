//! Handles the first start of `quorate serve`. A node that has no state file creates or joins a
//! cluster, as specified by environment variables. On later starts, the variables are only checked
//! against the state.
//!
//! The variables usually stay set. If the node that created the cluster loses its state, they would
//! tell it to create a second cluster. To prevent that, a node that has a join token always joins,
//! even if it is told to create the cluster.

use std::env;
use std::fs;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::time::Duration;

use crossbeam_channel::{Receiver, bounded, select};
use quorate_config::settings::node::{self, NodeSettings};
use quorate_config::settings::paths::Paths;
use quorate_config::settings::pending_members::parse_names;
use quorate_config::wire::environment::CLUSTER;
use quorate_config::wire::token::TokenFrom;
use quorate_protocol::membership::ClusterConfig;
use quorate_protocol::types::NodeId;
use quorate_system::clock::pause;
use quorate_system::failure::{Exit, Failure};
use quorate_system::signals::Signal;
use quorate_system::thread::spawn;

use crate::events::logger;
use crate::setup::founder;
use crate::setup::init::{self, InitOptions, InitPlan};
use crate::setup::join::{self, JoinOptions};
use crate::storage::config_files;
use crate::storage::state_file::STATE_FILE;

const NAME: &str = "QUORATE_NAME";
const ADVERTISE: &str = "QUORATE_ADVERTISE";
const FOUNDER: &str = "QUORATE_FOUNDER";
const INVITE: &str = "QUORATE_INVITE";
const JOIN: &str = "QUORATE_JOIN";
const JOIN_FILE: &str = "QUORATE_JOIN_FILE";
/// Further environment variables, each with the key in node.yaml that it sets.
const KEYS: [(&str, &str); 3] =
    [("QUORATE_LISTEN", "listen"), ("QUORATE_HTTP", "http"), ("QUORATE_MAY_MOVE", "may_move")];

/// Where the daemon's state file came from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum StateOrigin {
    /// The state existed when the daemon started.
    Disk,
    /// This process created the state from environment variables.
    Environment,
}

/// Creates the node's state if none exists and the environment specifies how. A joining node waits
/// indefinitely for its token and for the cluster. Returns `Break` if a signal ends that wait.
pub(crate) fn ensure_state(
    paths: &Paths,
    signals: &Receiver<Signal>,
) -> Result<ControlFlow<(), StateOrigin>, Failure> {
    let is_requested = variable(CLUSTER).is_some() || token().is_some();
    let directory = &paths.state_dir.path;
    let lookup_failure = |error| {
        let what = format!("cannot look for a state in {}", directory.display());
        Failure::of_system(Exit::InputOutput, &what, &error)
    };
    if !is_requested || fs::exists(directory.join(STATE_FILE)).map_err(lookup_failure)? {
        return Ok(ControlFlow::Continue(StateOrigin::Disk));
    }

    // Create the state in another thread, so that this thread can react to signals.
    let paths = paths.clone();
    let (sender, done) = bounded(1);
    // A send error is ignored: the receiver is dropped only if the process is about to exit.
    spawn("first-start", move || sender.send(create_state(paths)).ok()).map_err(Failure::from)?;

    loop {
        select! {
            recv(done) -> outcome => {
                outcome.expect("the thread sends its outcome")?;
                return Ok(ControlFlow::Continue(StateOrigin::Environment));
            }
            recv(signals) -> signal => if matches!(signal, Ok(Signal::Leave(_))) {
                return Ok(ControlFlow::Break(()));
            }
        }
    }
}

/// Logs a warning for each environment variable that contradicts node.yaml or the stored state.
pub(crate) fn log_differences(settings: &NodeSettings, config: &ClusterConfig) {
    for (name, key) in [(NAME, "id"), (ADVERTISE, "advertise")].into_iter().chain(KEYS) {
        let Some(value) = variable(name) else { continue };
        // A variable contradicts node.yaml if applying it would change the settings.
        let mut wanted = settings.clone();
        if node::set(&mut wanted, key, &value, name).is_err() || wanted != *settings {
            log::warn!("{name}={value:?} is ignored: to change `{key}`, edit node.yaml");
        }
    }

    let cluster_name = &config.name;
    if let Some(name) = variable(CLUSTER).filter(|name| *name != **cluster_name) {
        log::warn!("{CLUSTER}={name:?} is ignored: this node belongs to cluster {cluster_name}");
    }

    // An unreadable token is not an error, because its file may have been deleted after the node
    // joined.
    let token = token().and_then(|from| join::read_token(&from).ok());
    if token.is_some_and(|token| token.cluster != config.cluster) {
        log::warn!("the token is ignored: it is for another cluster than {cluster_name}");
    }
}

/// Returns the trimmed value of an environment variable. An empty variable counts as unset.
fn variable(name: &str) -> Option<String> {
    let value = env::var_os(name)?.to_string_lossy().trim().to_owned();
    Some(value).filter(|value| !value.is_empty())
}

fn token_file() -> Option<PathBuf> {
    variable(JOIN_FILE).map(PathBuf::from)
}

/// Returns where the join token comes from, if the environment names a source.
fn token() -> Option<TokenFrom> {
    variable(JOIN).map(TokenFrom::Word).or_else(|| token_file().map(TokenFrom::File))
}

/// Returns whether the token is expected in a file that is still missing or empty.
fn is_awaited(token: &TokenFrom) -> Result<bool, Failure> {
    let TokenFrom::File(file) = token else { return Ok(false) };
    Ok(config_files::read_if_there(file)?.is_none_or(|text| text.trim().is_empty()))
}

/// Returns whether there is no token to join with: either none is configured, or its file is still
/// missing or empty.
fn lacks_token(token: Option<&TokenFrom>) -> Result<bool, Failure> {
    match token {
        Some(token) => is_awaited(token),
        None => Ok(true),
    }
}

/// Applies the environment variables in `KEYS` to `settings`.
fn adjust(settings: &mut NodeSettings) -> Result<(), Failure> {
    for (name, key) in KEYS {
        if let Some(value) = variable(name) {
            node::set(settings, key, &value, name).map_err(invalid)?;
        }
    }
    Ok(())
}

fn invalid(why: impl ToString) -> Failure {
    Failure::new(Exit::Config, why.to_string())
}

/// Creates a cluster or joins one, depending on the environment variables.
fn create_state(paths: Paths) -> Result<(), Failure> {
    let name = variable(NAME);
    let advertise = variable(ADVERTISE);
    let token = token();
    let options = InitOptions { paths, name, advertise, cluster: None, from: None };

    // A node considers creating the cluster only if it has no token to join with.
    if let Some(cluster) = variable(CLUSTER)
        && lacks_token(token.as_ref())?
    {
        let plan = init::adjusted_plan(&options, &adjust)?;
        match variable(FOUNDER) {
            // Another node creates the cluster, so this node joins below.
            Some(founder) if founder != plan.settings.id.as_str() => {}
            // A token file is configured but has no token yet, and no node is named as the founder.
            // Other nodes may have the same settings. If each of them went ahead, each would create
            // a cluster of its own, so fail instead.
            None if token.is_some() => {
                return Err(invalid(format!(
                    "{CLUSTER} and {JOIN_FILE} are both set, and there is no token yet: name the \
                     one node that creates the cluster in {FOUNDER}"
                )));
            }
            Some(_) | None => return found(&options.paths, plan, &cluster),
        }
    }

    let token = token.ok_or_else(|| {
        invalid(format!("{FOUNDER} names another node: set {JOIN_FILE} or {JOIN} for this one"))
    })?;
    let InitOptions { paths, name, advertise, .. } = options;
    join(&JoinOptions { paths, token, name, at: None, advertise, timeout: Duration::ZERO })
}

/// Joins the cluster, and retries for as long as the token is missing or the failure is temporary.
fn join(options: &JoinOptions) -> Result<(), Failure> {
    let mut last_logged = String::new();
    loop {
        let why = match &options.token {
            TokenFrom::File(file) if is_awaited(&options.token)? => {
                format!("there is no token in {} yet", file.display())
            }
            TokenFrom::File(_) | TokenFrom::Word(_) => match join::join_cluster(options, &adjust) {
                Ok(_) => return Ok(()),
                Err(Failure { exit: Exit::Unreachable | Exit::TryAgain, message }) => message,
                // The cluster has rejected this node for good. Return the error through `invalid`,
                // whose exit code tells the service manager not to restart the daemon.
                Err(Failure { exit: Exit::No, message }) => return Err(invalid(message)),
                Err(failure) => return Err(failure),
            },
        };

        if why != last_logged {
            logger::write_now(&format!("waiting to join: {why}"));
            last_logged = why;
        }
        pause(join::ROUND_EVERY);
    }
}

/// Creates the cluster `name` with this node as its first member.
fn found(paths: &Paths, mut plan: InitPlan, name: &str) -> Result<(), Failure> {
    init::check_name(name, "cluster", "choose another in QUORATE_CLUSTER")?;
    let invited = invited(&plan.settings.id)?;
    if let Some(note) = init::leave_loopback(&mut plan) {
        logger::write_now(&note);
    }
    founder::found(paths, plan, name, invited)
}

/// Returns the other nodes that `founder` invites, and the file to which their join token is
/// written. Returns `None` if no other node is invited.
fn invited(founder: &NodeId) -> Result<Option<(Vec<NodeId>, PathBuf)>, Failure> {
    let Some(text) = variable(INVITE) else { return Ok(None) };
    let mut names = parse_names(&text).map_err(|why| invalid(format!("{INVITE}: {why}")))?;
    names.retain(|name| name != founder);
    let file = token_file()
        .ok_or_else(|| invalid(format!("{INVITE} needs {JOIN_FILE}, the file for the token")))?;
    Ok((!names.is_empty()).then_some((names, file)))
}
