//! The first start of `quorate serve`: a node without a state founds or joins a cluster, as its
//! environment says. Once there is a state, the variables are only compared with it.
//!
//! The variables usually stay set, so a founder that has lost its state finds them again. It does
//! not found a cluster if it also finds a token.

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
/// Further variables that stand for keys of node.yaml.
const KEYS: [(&str, &str); 3] =
    [("QUORATE_LISTEN", "listen"), ("QUORATE_HTTP", "http"), ("QUORATE_MAY_MOVE", "may_move")];

/// Where the state of a daemon comes from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum StateOrigin {
    /// It was there at the start.
    Disk,
    /// This process created it.
    Environment,
}

/// Creates the state if there is none and the environment says how. A node that joins waits for its
/// token and for the cluster without a time limit; `Break` if a signal ended that.
pub(crate) fn ensure_state(
    paths: &Paths,
    signals: &Receiver<Signal>,
) -> Result<ControlFlow<(), StateOrigin>, Failure> {
    let is_asked = variable(CLUSTER).is_some() || token().is_some();
    let directory = &paths.state_dir.path;
    let unknown = |error| {
        let what = format!("cannot look for a state in {}", directory.display());
        Failure::of_system(Exit::InputOutput, &what, &error)
    };
    if !is_asked || fs::exists(directory.join(STATE_FILE)).map_err(unknown)? {
        return Ok(ControlFlow::Continue(StateOrigin::Disk));
    }
    let paths = paths.clone();
    let (sender, done) = bounded(1);
    // The receiver is gone if the process is about to end.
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

/// Logs the variables that contradict node.yaml or the state.
pub(crate) fn log_differences(settings: &NodeSettings, config: &ClusterConfig) {
    for (name, key) in [(NAME, "id"), (ADVERTISE, "advertise")].into_iter().chain(KEYS) {
        let Some(value) = variable(name) else { continue };
        let mut wanted = settings.clone();
        if node::set(&mut wanted, key, &value, name).is_err() || wanted != *settings {
            log::warn!("{name}={value:?} is ignored: to change `{key}`, edit node.yaml");
        }
    }
    let ours = &config.name;
    if let Some(name) = variable(CLUSTER).filter(|name| *name != **ours) {
        log::warn!("{CLUSTER}={name:?} is ignored: this node belongs to cluster {ours}");
    }
    // A token that was used may have been removed since.
    let token = token().and_then(|from| join::read_token(&from).ok());
    if token.is_some_and(|token| token.cluster != config.cluster) {
        log::warn!("the token is ignored: it is for another cluster than {ours}");
    }
}

/// An empty variable counts as unset.
fn variable(name: &str) -> Option<String> {
    let value = env::var_os(name)?.to_string_lossy().trim().to_owned();
    Some(value).filter(|value| !value.is_empty())
}

fn token_file() -> Option<PathBuf> {
    variable(JOIN_FILE).map(PathBuf::from)
}

fn token() -> Option<TokenFrom> {
    variable(JOIN).map(TokenFrom::Word).or_else(|| token_file().map(TokenFrom::File))
}

/// Whether the file for the token is still missing or empty.
fn is_awaited(token: &TokenFrom) -> Result<bool, Failure> {
    let TokenFrom::File(file) = token else { return Ok(false) };
    Ok(config_files::read_if_there(file)?.is_none_or(|text| text.trim().is_empty()))
}

fn adjust(settings: &mut NodeSettings) -> Result<(), Failure> {
    KEYS.into_iter().try_for_each(|(name, key)| {
        variable(name)
            .map_or(Ok(()), |value| node::set(settings, key, &value, name))
            .map_err(invalid)
    })
}

fn invalid(why: impl ToString) -> Failure {
    Failure::new(Exit::Config, why.to_string())
}

fn create_state(paths: Paths) -> Result<(), Failure> {
    let name = variable(NAME);
    let advertise = variable(ADVERTISE);
    let token = token();
    let options = InitOptions { paths, name, advertise, cluster: None, from: None };
    if let Some(cluster) = variable(CLUSTER)
        && token.as_ref().map_or(Ok(true), is_awaited)?
    {
        let plan = init::adjusted_plan(&options, &adjust)?;
        match variable(FOUNDER) {
            Some(founder) if founder != plan.settings.id.as_str() => {}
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

fn join(options: &JoinOptions) -> Result<(), Failure> {
    let mut last = String::new();
    loop {
        let why = match &options.token {
            TokenFrom::File(file) if is_awaited(&options.token)? => {
                format!("there is no token in {} yet", file.display())
            }
            TokenFrom::File(_) | TokenFrom::Word(_) => match join::joined(options, &adjust) {
                Ok(_) => return Ok(()),
                Err(Failure { exit: Exit::Unreachable | Exit::TryAgain, message }) => message,
                // With this exit code, the service manager does not try again.
                Err(Failure { exit: Exit::No, message }) => return Err(invalid(message)),
                Err(failure) => return Err(failure),
            },
        };
        if why != last {
            logger::write_now(&format!("waiting to join: {why}"));
            last = why;
        }
        pause(join::ROUND_EVERY);
    }
}

fn found(paths: &Paths, mut plan: InitPlan, name: &str) -> Result<(), Failure> {
    init::check_name(name, "cluster", "choose another in QUORATE_CLUSTER")?;
    let invited = invited(&plan.settings.id)?;
    init::leave_loopback(&mut plan).iter().for_each(|note| logger::write_now(note));
    founder::found(paths, plan, name, invited)
}

/// The other nodes that the founder invites, and the file for their token.
fn invited(founder: &NodeId) -> Result<Option<(Vec<NodeId>, PathBuf)>, Failure> {
    let Some(text) = variable(INVITE) else { return Ok(None) };
    let mut names = parse_names(&text).map_err(|why| invalid(format!("{INVITE}: {why}")))?;
    names.retain(|name| name != founder);
    let file = token_file()
        .ok_or_else(|| invalid(format!("{INVITE} needs {JOIN_FILE}, the file for the token")))?;
    Ok((!names.is_empty()).then_some((names, file)))
}
