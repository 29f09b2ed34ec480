//! Handles the first start of `quorate serve`. A node that has no state file creates or joins a
//! cluster, as its flags or their environment variables specify. On later starts, the flags are
//! only checked against the state.
//!
//! The flags usually stay set. If the node that created the cluster loses its state, they would
//! tell it to create a second cluster. To prevent that, a node that has a join token always joins,
//! even if it is told to create the cluster. Likewise, a node that has lost its list of peers does
//! not create a cluster alone, and neither does a node that former members still dial.

use std::ops::ControlFlow;
use std::path::Path;
use std::time::Duration;

use crossbeam_channel::{Receiver, bounded, select};
use quorate_network::roll_call::Roll;
use quorate_protocol::durable::Document;
use quorate_protocol::types::NodeId;
use quorate_settings::address::{Address, is_loopback_address, with_default_port};
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::http::HttpListen;
use quorate_settings::node::{self, NAME_RULE, NodeSettings, PORT_DEFAULT};
use quorate_settings::paths::Paths;
use quorate_settings::peer_list::PeerList;
use quorate_settings::pending_members::parse_names;
use quorate_setup::former_members;
use quorate_setup::founder::{self, Invited};
use quorate_setup::init::{self, InitOptions, InitPlan};
use quorate_setup::join::{self, JoinOptions};
use quorate_setup::serve_flags::ServeFlags;
use quorate_setup::state_origin::{StateOrigin, has_state, is_awaited, lacks_token, retry_reason};
use quorate_system::clock::pause;
use quorate_system::failure::{Exit, Failure};
use quorate_system::logger;
use quorate_system::signals::Signal;
use quorate_system::thread::spawn;
use quorate_wire::stray_secret::{self, shown};
use quorate_wire::token::TokenFrom;

use crate::serve::gathering;
use crate::serve::lasting_state::{self, Reach};

/// The flags that only set a key in node.yaml, each with that key.
const KEYS: [(&str, &str); 3] = [("listen", "listen"), ("http", "http"), ("may-move", "may_move")];
/// The name of a cluster that is founded from `--peers` without `--cluster`.
const CLUSTER_DEFAULT: &str = "quorate";

/// Creates the node's state if none exists and the flags specify how. The node waits indefinitely
/// for its token, its peers and the cluster. Returns `Break` if a signal ends that wait.
pub(crate) fn ensure_state(
    paths: &Paths,
    flags: &ServeFlags,
    signals: &Receiver<Signal>,
) -> Result<ControlFlow<(), StateOrigin>, Failure> {
    let ways = ["cluster", "peers", "join", "join-file"];
    let is_requested = ways.iter().any(|flag| flags.value(flag).is_some());
    if !is_requested
        && let Some(evidence) = flags.evidence_of_lost_list()
        && !has_state(paths)?
    {
        return Err(Failure::new(Exit::NoInput, lost_list_message(&evidence)));
    }
    if !is_requested || has_state(paths)? {
        return Ok(ControlFlow::Continue(StateOrigin::Disk));
    }

    // Create the state in another thread, so that this thread can react to signals.
    let paths = paths.clone();
    let own_flags = flags.clone();
    let (sender, done) = bounded(1);
    // A send error is ignored: the receiver is dropped only if the process is about to exit.
    spawn("first-start", move || sender.send(create_state(paths, &own_flags)).ok())
        .map_err(Failure::from)?;

    loop {
        select! {
            recv(done) -> outcome => {
                return match outcome.expect("the thread sends its outcome") {
                    Ok(origin) => Ok(ControlFlow::Continue(origin)),
                    Err(Failure { exit, message }) => {
                        Err(Failure::new(exit, flags.without_paths(message)))
                    }
                };
            }
            recv(signals) -> signal => if matches!(signal, Ok(Signal::Leave(_))) {
                return Ok(ControlFlow::Break(()));
            }
        }
    }
}

fn lost_list_message(evidence: &str) -> String {
    format!(
        "this node has no state, and creates no cluster alone: {evidence}. Give it the list of all \
         nodes, or a token in QUORATE_JOIN. For a cluster of one node, use --cluster NAME without \
         a secret and without --peers"
    )
}

/// Returns what the member `node` needs to answer the roll calls of nodes that have not joined yet.
/// A member also starts without that, so problems are only logged.
pub(crate) fn roll_of_member(
    flags: &ServeFlags,
    node: &NodeId,
    document: &Document,
) -> Option<Roll> {
    let peers = flags.peers().inspect_err(|why| log::warn!("{why}; correct the list")).ok()??;

    let invites = &ClusterDocument::of(document).pending.invites;
    let is_invited = |name: &NodeId| invites.iter().any(|it| it.name.as_ref() == Some(name));
    if !peers.describes(&document.config, is_invited) {
        log::warn!(
            "{} differs from cluster.yaml: update the list, which keeps reinstalled nodes from \
             founding a second cluster. To change the members, use `quorate invite`, `quorate node \
             remove` or `quorate node set`",
            flags.name("peers")
        );
    }

    match flags.secret() {
        Ok(secret) => Some(Roll { node: node.clone(), peers, secret }),
        Err(why) => {
            // The secret may be deleted once all nodes have joined.
            if let Some(peer) = peers.without(node).find(|peer| is_invited(&peer.name)) {
                log::warn!("{} cannot get its invitation from this node: {why}", peer.name);
            }
            None
        }
    }
}

/// Logs a warning for each flag that contradicts node.yaml or the stored state.
pub(crate) fn log_differences(flags: &ServeFlags, settings: &NodeSettings, document: &Document) {
    for (flag, key) in [("name", "id"), ("advertise", "advertise")].into_iter().chain(KEYS) {
        let Some(given) = flags.value(flag) else { continue };
        let value = shown(&given);

        // A flag contradicts node.yaml if applying it would change the settings.
        let name = flags.name(flag);
        let mut wanted = settings.clone();
        if node::set(&mut wanted, key, &given, &name).is_err() || wanted != *settings {
            log::warn!("{name}={value:?} is ignored: to change `{key}`, edit node.yaml");
        }
    }

    let config = &document.config;
    let cluster_name = &config.name;
    if let Some(value) = flags.value("cluster").filter(|value| *value != **cluster_name) {
        let value = shown(&value);
        let name = flags.name("cluster");
        log::warn!("{name}={value:?} is ignored: this node belongs to cluster {cluster_name}");
    }

    // An unreadable token is not an error, because its file may have been deleted after the node
    // joined.
    let token = flags.token().and_then(|from| join::read_token(&from).ok());
    if token.is_some_and(|token| token.cluster != config.cluster) {
        log::warn!("the token is ignored: it is for another cluster than {cluster_name}");
    }
}

/// Applies the flags to the settings of a new node.yaml. The node's entry in `--peers` supplies the
/// defaults.
fn adjust(flags: &ServeFlags, settings: &mut NodeSettings) -> Result<(), Failure> {
    if let Some(peers) = flags.peers()?
        && let Some(own) = peers.find(&settings.id)
        && *settings.advertise.get_or_insert_with(|| own.address.clone()) == own.address
    {
        settings.listen = own.listen_address();
        // Several nodes share this machine, so the default port would answer for any one of them.
        if own.is_loopback() {
            settings.http.listen = HttpListen::Off;
        }
    }

    for (flag, key) in KEYS {
        flags.apply(flag, key, settings)?;
    }
    Ok(())
}

fn invalid(why: impl ToString) -> Failure {
    Failure::new(Exit::Config, why.to_string())
}

/// Creates a cluster or joins one, depending on the flags.
fn create_state(paths: Paths, flags: &ServeFlags) -> Result<StateOrigin, Failure> {
    let name = checked_name(flags, "name", "node")?;
    let advertise = advertised_address(flags)?;
    let token = flags.token();
    if flags
        .value("join-file")
        .is_some_and(|path| stray_secret::is_evident_in(&path) && !Path::new(&path).exists())
    {
        return Err(invalid(stray_secret::refusal(&flags.name("join-file"))));
    }

    let options = InitOptions { paths, name, advertise, cluster: None, from: None };
    let plan = || init::adjusted_plan(&options, &|settings| adjust(flags, settings));

    // A node considers creating the cluster only if it has no token to join with.
    if let Some(peers) = flags.peers()? {
        if lacks_token(token.as_ref())?
            && let Some(origin) = gather(&options.paths, plan()?, peers, flags)?
        {
            return Ok(origin);
        }
    } else if flags.value("cluster").is_some() && lacks_token(token.as_ref())? {
        let plan = plan()?;
        match flags.value("founder") {
            // Another node creates the cluster, so this node joins below.
            Some(founder) if founder != plan.settings.id.as_str() => {}
            // A token file is configured but has no token yet, and no node is named as the founder.
            // Other nodes may have the same settings. If each of them went ahead, each would create
            // a cluster of its own, so fail instead.
            None if token.is_some() => {
                return Err(invalid(format!(
                    "{} and {} are both set, and there is no token yet: name the one node that \
                     creates the cluster in QUORATE_FOUNDER or --founder",
                    flags.name("cluster"),
                    flags.name("join-file")
                )));
            }
            None => {
                return match flags.evidence_of_lost_list() {
                    Some(evidence) => Err(invalid(lost_list_message(&evidence))),
                    None => found(&options.paths, plan, flags),
                };
            }
            Some(_) => return found(&options.paths, plan, flags),
        }
    }

    let token = token.ok_or_else(|| {
        let founder = flags.name("founder");
        invalid(format!(
            "{founder} names another node: set QUORATE_JOIN_FILE or QUORATE_JOIN for this one"
        ))
    })?;
    let InitOptions { paths, name, advertise, .. } = options;
    join(&JoinOptions { paths, token, name, at: None, advertise, timeout: Duration::ZERO }, flags)
}

/// Checks the other flags against `peers`, and founds the cluster together with those nodes.
/// Returns `None` if a join token arrives first.
fn gather(
    paths: &Paths,
    mut plan: InitPlan,
    peers: PeerList,
    flags: &ServeFlags,
) -> Result<Option<StateOrigin>, Failure> {
    if let Some(flag) = ["founder", "invite"].into_iter().find(|it| flags.value(it).is_some()) {
        let why = format!("its first node invites the others: leave out {}", flags.name(flag));
        return Err(flags.invalid("peers", &why));
    }

    let node = plan.settings.id.clone();
    let Some(own) = peers.find(&node) else {
        let why = format!(
            "this node, {}, is not listed. Give every node the same list of all nodes, and its \
             own name in QUORATE_NAME or --name",
            shown(node.as_str())
        );
        return Err(flags.invalid("peers", &why));
    };

    // An existing node.yaml need not repeat the address, but is never changed to match it.
    let listen = &plan.settings.listen;
    let port = |address| Address::parse(address).map(|it| it.port);
    if plan.settings.advertise.is_none() && port(listen) != port(&own.address) {
        let why = format!(
            "{node} is listed at {}, but listens on {listen}: set `listen` in {}",
            own.address,
            paths.config.path.display()
        );
        return Err(flags.invalid("peers", &why));
    }
    let advertised = plan.settings.advertise.get_or_insert_with(|| own.address.clone());
    if *advertised != own.address {
        let why = format!(
            "{node} is listed at {}, but {} or node.yaml has {}: correct one",
            own.address,
            flags.name("advertise"),
            shown(advertised)
        );
        return Err(flags.invalid("peers", &why));
    }
    plan.address = Ok(own.address.clone());

    // The roll call would send such an entry to the name servers, and report it as unreachable.
    let secret = flags.secret()?;
    if let Some(position) = peers.position_of(|word| secret.is_in(word)) {
        let why = format!("entry {position} contains the secret: remove it from the list");
        return Err(flags.invalid("peers", &why));
    }

    let is_trial = own.is_loopback() && peers.without(&node).all(|peer| peer.is_loopback());
    lasting_state::check(paths, if is_trial { Reach::OneMachine } else { Reach::Network })?;

    let roll = Roll { node, peers, secret };
    gathering::gather(paths, plan, &roll, &cluster_name(flags)?, flags.token().as_ref())
}

/// Joins the cluster, and retries for as long as the token is missing or the failure is temporary.
fn join(options: &JoinOptions, flags: &ServeFlags) -> Result<StateOrigin, Failure> {
    let mut last_logged = String::new();
    loop {
        let why = match &options.token {
            TokenFrom::File(file) if is_awaited(&options.token)? => {
                format!("there is no token in {} yet", file.display())
            }
            TokenFrom::File(_) | TokenFrom::Word(_) => {
                match join::join_cluster(options, &|settings| adjust(flags, settings)) {
                    Ok(_) => return Ok(StateOrigin::FirstStart),
                    Err(failure) => retry_reason(failure)?,
                }
            }
        };

        if why != last_logged {
            logger::write_now(&flags.without_paths(format!("waiting to join: {why}")));
            last_logged = why;
        }
        pause(join::ROUND_EVERY);
    }
}

/// Creates the cluster with this node as its first member.
fn found(paths: &Paths, mut plan: InitPlan, flags: &ServeFlags) -> Result<StateOrigin, Failure> {
    let name = cluster_name(flags)?;
    let invited = invited(&plan.settings.id, flags)?;
    if let Some(note) = init::leave_loopback(&mut plan) {
        logger::write_now(&note);
    }
    let is_trial = plan.address.as_deref().is_ok_and(is_loopback_address);
    lasting_state::check(paths, if is_trial { Reach::OneMachine } else { Reach::Network })?;
    let node = &plan.settings.id;
    let how_to_join = format!("restart {node} with the token in QUORATE_JOIN");
    former_members::refuse_if_dialed(&plan.settings, &how_to_join)?;
    founder::found(paths, plan, &name, invited)?;
    Ok(StateOrigin::FirstStart)
}

fn cluster_name(flags: &ServeFlags) -> Result<String, Failure> {
    Ok(checked_name(flags, "cluster", "cluster")?.unwrap_or_else(|| CLUSTER_DEFAULT.to_owned()))
}

/// Returns the value of `flag`, which names a node or a cluster, as `what` says.
fn checked_name(flags: &ServeFlags, flag: &str, what: &str) -> Result<Option<String>, Failure> {
    let Some(name) = flags.value(flag) else { return Ok(None) };
    init::check_name(&name, what, "choose another")
        .map_err(|failure| flags.invalid_value(flag, &failure.message, NAME_RULE))?;
    Ok(Some(name))
}

/// Returns the value of `--advertise`, with a port.
fn advertised_address(flags: &ServeFlags) -> Result<Option<String>, Failure> {
    let Some(value) = flags.value("advertise") else { return Ok(None) };
    let address = with_default_port(&value, PORT_DEFAULT);
    Address::parse(&address).map_err(|error| {
        let why = format!("{value:?} is not HOST[:PORT]: {error}");
        flags.invalid_value("advertise", &why, "HOST[:PORT]")
    })?;
    Ok(Some(address))
}

/// Returns the other nodes that `founder` invites with `--invite`, if there are any.
fn invited(founder: &NodeId, flags: &ServeFlags) -> Result<Option<Invited<'static>>, Failure> {
    let Some(text) = flags.value("invite") else { return Ok(None) };
    let mut names = parse_names(&text)
        .map_err(|why| flags.invalid_value("invite", &why, "names with commas between them"))?;
    names.retain(|name| name != founder);
    let file = flags.value("join-file").ok_or_else(|| {
        let invite = flags.name("invite");
        invalid(format!("{invite} needs QUORATE_JOIN_FILE or --join-file, the file for the token"))
    })?;
    Ok((!names.is_empty()).then_some(Invited::Named { names, file: file.into() }))
}
