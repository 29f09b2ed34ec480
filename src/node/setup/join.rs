//! `quorate join`: presents a token to the members that it names, and creates the node's first
//! state from the document that admits it.
//!
//! Nothing is created before the cluster has committed that document. After an interruption,
//! running the same command again continues.

use std::io::{self, IsTerminal};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_config::settings::address::Address;
use quorate_config::settings::cluster::{ClusterDocument, parse_config};
use quorate_config::settings::names;
use quorate_config::settings::node;
use quorate_config::settings::paths::Paths;
use quorate_config::wire::callback::Ticket;
use quorate_config::wire::join::{JoinAnswer, JoinRequest};
use quorate_config::wire::proof::Proof;
use quorate_config::wire::token::{Seed, Token, TokenFrom, wipe};
use quorate_protocol::durable::{Document, Durable, Identity};
use quorate_protocol::membership::MemberRole;
use quorate_protocol::types::StorageId;
use quorate_system::clock::pause;
use quorate_system::failure::{Exit, Failure};
use quorate_system::poll::Deadline;
use rustls::ClientConfig;

use crate::events::logger;
use crate::membership::joining_members;
use crate::network::callback::{self, OFFER_EVERY};
use crate::network::connect::{
    AddressHistory, ConnectError, ConnectOptions, Dialer, Sources, is_link_local,
};
use crate::network::listen_sockets::ListenSockets;
use crate::network::session::{HANDSHAKE_LIMIT, Session, SessionError};
use crate::network::socket::{in_words, resolved};
use crate::network::tls;
use crate::network::tls::Keys;
use crate::setup::identity;
use crate::setup::init::{self, Adjust, CommandOutput, InitOptions, InitPlan};
use crate::storage::config_files;
use crate::storage::state_dir::StateDir;
use crate::storage::state_file::STATE_FILE;

/// The pause between two rounds through the members that the token names.
pub(super) const ROUND_EVERY: Duration = Duration::from_millis(500);
/// The connection ends if data is not acknowledged for this long.
const USER_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a member may take to answer.
const ANSWERED_WITHIN: Duration = Duration::from_secs(40);

/// The options of `quorate join`.
#[derive(Clone, Debug)]
pub struct JoinOptions {
    /// The paths of all files.
    pub paths: Paths,
    pub token: TokenFrom,
    /// The node's name; if none, that in the token, or the first part of the host name.
    pub name: Option<String>,
    /// The address at which to find a member, in place of those in the token.
    pub at: Option<String>,
    /// The address at which peers reach it; if none, the address from which it reaches them.
    pub advertise: Option<String>,
    /// How long to retry while no member answers or can decide.
    pub timeout: Duration,
}

/// Runs the command and prints its output. Returns the exit code.
pub fn join(options: &JoinOptions) -> u8 {
    match joined(options, &|_| Ok(())).and_then(|output| init::print(&output)) {
        Ok(()) => 0,
        Err(failure) => {
            logger::write_now(&failure.message);
            failure.exit.code()
        }
    }
}

/// Joins for a daemon that starts next, unless this node belongs to the cluster already.
///
/// # Errors
/// Why it has not joined.
pub fn join_to_start(options: &JoinOptions, token: Token) -> Result<(), Failure> {
    if !options.paths.state_dir.path.join(STATE_FILE).exists() {
        init::check_port(&plan(options, &token, &|_| Ok(()))?.settings)?;
    }
    joined_with(options, token, &|_| Ok(())).map(drop)
}

/// Joins, and returns the output.
pub(super) fn joined(options: &JoinOptions, adjust: Adjust<'_>) -> Result<CommandOutput, Failure> {
    joined_with(options, read_token(&options.token)?, adjust)
}

fn joined_with(
    options: &JoinOptions,
    mut token: Token,
    adjust: Adjust<'_>,
) -> Result<CommandOutput, Failure> {
    if let Some(at) = &options.at {
        // The key in the token still says who may answer.
        token.seeds.iter_mut().for_each(|seed| at.clone_into(&mut seed.address));
    }
    let plan = plan(options, &token, adjust)?;
    let directory = init::open(&options.paths)?;
    if let Some(state) = init::state_if_there(&directory)? {
        return belongs(&directory, &state, &token);
    }
    let id = plan.settings.id.clone();
    let keys = identity::keys_or_new(&directory, &id)?;
    let storage = init::storage(&directory)?;
    let client = JoinClient::new(&token, &plan, keys, storage)?;
    let (document, address) = client.ask_all_members(options.timeout)?;
    check(&document, &client)?;
    let mut notes = Vec::new();
    if let Some(text) = &plan.node_yaml {
        let path = &options.paths.config.path;
        config_files::create(path, &with_address(text, path, &plan, &address)?)?;
        notes.push(format!("created {} for node {id}", path.display()));
    }
    notes.extend(next_steps(&document, &client));
    let identity = Identity {
        cluster: document.config.cluster,
        generation: document.config.generation,
        node: id,
        storage,
    };
    init::settle(directory, Durable::founding(identity, document))?;
    Ok(CommandOutput { text: String::new(), notes })
}

/// # Errors
/// It cannot be read, or is not a token.
pub fn read_token(from: &TokenFrom) -> Result<Token, Failure> {
    let text = match from {
        TokenFrom::Word(word) => word.clone(),
        TokenFrom::File(file) if file == Path::new("-") => match io::stdin().is_terminal() {
            true => pasted()?,
            false => config_files::read_stdin()?,
        },
        TokenFrom::File(file) => config_files::read_if_there(file)?.ok_or_else(|| {
            Failure::new(Exit::NoInput, format!("{} does not exist", file.display()))
        })?,
    };
    let token = Token::parse(&text);
    wipe(&mut text.into_bytes());
    token.map_err(|error| Failure::new(Exit::BadData, error.to_string()))
}

/// The lines that are pasted into a terminal, up to the end of the token or an empty one.
fn pasted() -> Result<String, Failure> {
    logger::write_now("paste the token, and press Enter");
    let mut text = String::new();
    while io::stdin().read_line(&mut text)? > 1 && Token::parse(&text).is_err() {}
    Ok(text)
}

/// The planned identity of this node: as for `quorate init`, except that the token may contain the
/// name.
fn plan(options: &JoinOptions, token: &Token, adjust: Adjust<'_>) -> Result<InitPlan, Failure> {
    let invited = token.name.as_ref().map(ToString::to_string);
    let has_file = config_files::read_if_there(&options.paths.config.path)?.is_some();
    let mut name = options.name.clone();
    let mut advertise = options.advertise.clone();
    if !has_file {
        name = name.or(invited.clone());
        advertise = advertise.or(token.address.clone());
    }
    let options =
        InitOptions { paths: options.paths.clone(), name, advertise, cluster: None, from: None };
    let plan = init::adjusted_plan(&options, adjust)?;
    match invited {
        Some(invited) if invited != plan.settings.id.as_str() => {
            let message = format!(
                "the token is for a node called {invited}, and this one is {}: ask for a token of \
                 its own",
                plan.settings.id
            );
            Err(Failure::new(Exit::Config, message))
        }
        _ => Ok(plan),
    }
}

/// If the node already has a state of that cluster, there is nothing to do.
fn belongs(directory: &StateDir, state: &Durable, token: &Token) -> Result<CommandOutput, Failure> {
    let name = &state.committed.config.name;
    if state.identity.cluster == token.cluster {
        if let Some(removal) = joining_members::removal(&state.accepted, &state.identity.node) {
            return Err(Failure::new(Exit::CannotCreate, removal));
        }
        let next = match directory.is_locked() {
            true => "start it with `quorate serve`",
            false => "its daemon is running",
        };
        let notes = vec![
            format!("this node belongs to cluster {name} already: {next}"),
            "if it was removed while it was down, run `quorate init --renew` and join again"
                .to_owned(),
        ];
        return Ok(CommandOutput { text: String::new(), notes });
    }
    let message = format!(
        "this node belongs to cluster {name} ({}) already, and the token is for another one ({}). \
         To leave {name} for good, stop the daemon, run `quorate init --renew`, and join again. A \
         second node on this machine needs a state directory of its own",
        state.identity.cluster, token.cluster
    );
    Err(Failure::new(Exit::CannotCreate, message))
}

/// This node, as it asks to join.
struct JoinClient<'a> {
    token: &'a Token,
    plan: &'a InitPlan,
    keys: Keys,
    storage: StorageId,
    config: Arc<ClientConfig>,
    /// Where it will listen, if node.yaml has one IP address.
    sources: Sources,
}

/// The result of asking one member.
enum Outcome {
    Welcome(Document, String),
    Later(String),
    No(String),
    Nothing(String),
}

impl<'a> JoinClient<'a> {
    fn new(
        token: &'a Token,
        plan: &'a InitPlan,
        keys: Keys,
        storage: StorageId,
    ) -> Result<Self, Failure> {
        let config = tls::joining(&keys, &token.seeds)
            .map_err(|error| Failure::new(Exit::BadData, error.to_string()))?;
        let sources = init::sources(&plan.settings);
        Ok(Self { token, plan, keys, storage, config, sources })
    }

    /// Asks all members that the token names, repeatedly. Returns the document that admits this
    /// node, and its address in that document.
    fn ask_all_members(&self, timeout: Duration) -> Result<(Document, String), Failure> {
        let deadline = Deadline::after(timeout);
        let mut is_logged = false;
        let sockets = self.token.address.as_ref().map(|_| self.listen()).transpose()?;
        loop {
            let mut outcomes = Vec::new();
            let called = sockets.as_ref().map(|sockets| self.await_member(sockets));
            // A member that calls is the best answer that there will be.
            let has_called = matches!(called, Some((_, Outcome::Later(_) | Outcome::No(_))));
            let seeds = if has_called { &[] } else { self.token.seeds.as_slice() };
            let dialed = seeds.iter().map(|seed| (seed.address.clone(), self.ask(seed)));
            for (member, outcome) in called.into_iter().chain(dialed) {
                match outcome {
                    Outcome::Welcome(document, address) => return Ok((document, address)),
                    Outcome::No(why) if !why.is_empty() => {
                        let message = format!("{member} refuses: {why}");
                        return Err(Failure::new(Exit::No, message));
                    }
                    other @ (Outcome::Later(_) | Outcome::No(_) | Outcome::Nothing(_)) => {
                        outcomes.push((member, other));
                    }
                }
            }
            let failure = failure(&outcomes, self.token);
            if failure.exit == Exit::No || deadline.has_passed() {
                return Err(failure);
            }
            if !is_logged {
                let left = deadline.left().as_secs();
                logger::write_now(&format!("{}; trying for {left} s more", failure.message));
                is_logged = true;
            }
            pause(ROUND_EVERY.min(deadline.left()));
        }
    }

    fn listen(&self) -> Result<ListenSockets, Failure> {
        let listen = &self.plan.settings.listen;
        let sockets = ListenSockets::open(listen);
        if !sockets.is_open()
            && let Some(why) = sockets.failure()
        {
            let message =
                format!("cannot listen on {listen}, where the members dial this node: {why}");
            return Err(Failure::new(Exit::CannotCreate, message));
        }
        Ok(sockets)
    }

    /// Asks the first member that dials this node. Returns its address, or else this node's.
    fn await_member(&self, sockets: &ListenSockets) -> (String, Outcome) {
        let deadline = Deadline::after(OFFER_EVERY * 2);
        let mut why = "no member has dialed this node; is the port open?".to_owned();
        loop {
            let (socket, source) = match sockets.accept_by(deadline) {
                Ok(Some(accepted)) => accepted,
                Ok(None) => break,
                Err(error) => return (sockets.to_string(), Outcome::Nothing(error.to_string())),
            };
            let ticket = callback::read_ticket(&socket, Deadline::after(OFFER_EVERY));
            if ticket.ok().flatten() != Some(Ticket::of_cluster(self.token.cluster)) {
                continue;
            }
            match self.ask_over(socket) {
                Ok(outcome) => return (source.ip().to_string(), outcome),
                Err(ending) => why = format!("the call from {} failed: {ending}", source.ip()),
            }
        }
        (self.token.address.clone().unwrap_or_default(), Outcome::Nothing(why))
    }

    fn ask_over(&self, socket: TcpStream) -> Result<Outcome, SessionError> {
        let address = match self.address(&socket) {
            Ok(address) => address,
            Err(why) => return Ok(Outcome::Nothing(why)),
        };
        Ok(match self.exchange(socket, &address)? {
            JoinAnswer::Welcome(document) => Outcome::Welcome(document, address),
            JoinAnswer::Later(why) => Outcome::Later(why),
            JoinAnswer::No(why) => Outcome::No(why),
        })
    }

    fn ask(&self, seed: &Seed) -> Outcome {
        let sources = &self.sources;
        let options = ConnectOptions { sources, user_timeout: USER_TIMEOUT, outbox: None };
        let silent = |why: ConnectError| {
            Outcome::Nothing(format!("{why}{}", hint_of_own_name(&seed.address)))
        };
        let mut dialer = match Dialer::new(&seed.address, &AddressHistory::default(), options) {
            Ok(dialer) => dialer,
            Err(why) => return silent(why),
        };
        let mut other_key = None;
        loop {
            let socket = match dialer.connect() {
                Ok((socket, _)) => socket,
                Err(why) => return other_key.map_or_else(|| silent(why), Outcome::Nothing),
            };
            return match self.ask_over(socket) {
                Ok(outcome) => outcome,
                // The name may have addresses of others, too.
                Err(ending) if ending.is_wrong_key() => {
                    other_key = Some(ending.to_string());
                    continue;
                }
                Err(ending) => Outcome::Nothing(ending.to_string()),
            };
        }
    }

    /// The address at which others will reach this node: the given one, or the local address of
    /// this connection.
    fn address(&self, socket: &TcpStream) -> Result<String, String> {
        let settings = &self.plan.settings;
        if settings.advertise.is_none()
            && let Some(address) = self.token.address.clone()
        {
            return Ok(address);
        }
        if settings.advertise.is_some() || self.listens_at_one() {
            return self.plan.address.clone().map_err(|failure| failure.message);
        }
        let port = Address::parse(&settings.listen).map_err(|error| error.to_string())?.port;
        let local = socket.local_addr().map_err(|error| in_words(&error))?;
        if is_link_local(local.ip()) {
            return Err(format!(
                "this connection comes from {}, which is valid on one link only: name an address \
                 that all nodes can use with --advertise",
                local.ip()
            ));
        }
        Ok(SocketAddr::new(local.ip().to_canonical(), port).to_string())
    }

    /// Whether its node.yaml has one address to listen on.
    fn listens_at_one(&self) -> bool {
        self.sources.listening.iter().any(|address| !address.ip().is_unspecified())
    }

    fn exchange(&self, socket: TcpStream, address: &str) -> Result<JoinAnswer, SessionError> {
        let Self { token, plan, .. } = self;
        let mut session = Session::calling(Arc::new(socket), Arc::clone(&self.config))?;
        session.handshake(Deadline::after(HANDSHAKE_LIMIT))?;
        let request = JoinRequest::new(
            token.cluster,
            token.invite,
            plan.settings.id.clone(),
            address.to_owned(),
            self.storage,
            Proof::of(token, &session.number()?),
        );
        session.ask_to_join(&request, Deadline::after(ANSWERED_WITHIN), &parse_config)
    }
}

/// Debian maps a machine's own name to 127.0.1.1. If a member has the same host name, that name
/// only leads back to this machine.
fn hint_of_own_name(address: &str) -> &'static str {
    let is_name = address.parse::<SocketAddr>().is_err();
    let found = resolved(address).unwrap_or_default();
    if is_name && !found.is_empty() && found.iter().all(|one| one.ip().is_loopback()) {
        "; on this machine that name resolves to the loopback address: give the member an address \
         that all nodes can use (quorate node set NODE address=HOST:PORT) and create a new token, \
         or pass --at HOST:PORT"
    } else {
        ""
    }
}

/// The error after a round without success.
fn failure(outcomes: &[(String, Outcome)], token: &Token) -> Failure {
    let reason = |(member, outcome): &(String, Outcome)| match outcome {
        Outcome::Later(why) | Outcome::Nothing(why) => Some(format!("{member}: {why}")),
        Outcome::Welcome(..) | Outcome::No(_) => None,
    };
    let reasons: Vec<String> = outcomes.iter().filter_map(reason).collect();
    let reasons = reasons.join("; ");
    let has = |is: fn(&Outcome) -> bool| outcomes.iter().any(|(_, outcome)| is(outcome));
    if has(|outcome| matches!(outcome, Outcome::Later(_))) {
        let message = format!("not admitted yet, try again: {reasons}");
        return Failure::new(Exit::TryAgain, message);
    }
    if has(|outcome| matches!(outcome, Outcome::No(_))) {
        let message = "the token is refused: it was already used, has expired, was revoked, or \
                       belongs to a former cluster; the member's log shows which. `quorate invite` \
                       creates a new one";
        return Failure::new(Exit::No, message);
    }
    let hint = match token.address {
        Some(_) => "",
        None => ". If the members are behind NAT, create the token with `quorate invite --address`",
    };
    Failure::new(
        Exit::Unreachable,
        format!(
            "no member that the token names can be reached: {reasons}. Check that no firewall \
             blocks that TCP port, and that quorate is running there{hint}"
        ),
    )
}

/// Checks that a member sent what was requested.
fn check(document: &Document, client: &JoinClient<'_>) -> Result<(), Failure> {
    let config = &document.config;
    let listed = config.members.find(&client.plan.settings.id);
    let is_ours = listed.is_some_and(|member| {
        member.pin == client.keys.pin() && member.storage == client.storage && !member.votes()
    });
    if config.cluster == client.token.cluster && is_ours {
        return Ok(());
    }
    let message = "the returned cluster.yaml does not list this node as a new member: no state was \
                   created; see the log of that member";
    Err(Failure::new(Exit::BadData, message))
}

/// The node.yaml to create. It contains the address of this node, if nothing else determines that.
fn with_address(
    text: &str,
    path: &Path,
    plan: &InitPlan,
    address: &str,
) -> Result<String, Failure> {
    if plan.settings.advertise.is_some() {
        return Ok(text.to_owned());
    }
    let mut settings = plan.settings.clone();
    settings.advertise = Some(address.to_owned());
    let text = node::render(&settings);
    let read = node::parse(&text, &path.display().to_string());
    read.map(|_| text).map_err(|problem| Failure::new(Exit::Config, problem.to_string()))
}

/// What the person who added the node needs to know.
fn next_steps(document: &Document, client: &JoinClient<'_>) -> Vec<String> {
    let id = &client.plan.settings.id;
    let name = &document.config.name;
    let pin = client.keys.pin();
    let newcomers = &ClusterDocument::of(document).pending.newcomers;
    let future = match newcomers.iter().find(|newcomer| newcomer.id == *id) {
        None => "is an observer".to_owned(),
        Some(newcomer) if newcomer.is_approved => {
            format!("becomes a {} when it is up to date", names::of_role(newcomer.becomes))
        }
        Some(newcomer) => format!(
            "becomes a {} once its key is approved on any other node: quorate approve SHA256:{pin}",
            names::of_role(newcomer.becomes)
        ),
    };
    let joined = format!("{id} has joined {name}: start the service, or `quorate serve`");
    let is_voter = newcomers.iter().any(|it| it.id == *id && it.becomes == MemberRole::Voter);
    let pull = "if the cluster has services, then copy them with `quorate service pull`";
    let mut steps = vec![joined, format!("it {future}")];
    steps.extend(is_voter.then(|| pull.to_owned()));
    steps
}
