//! Implements `quorate join`. The node presents a join token to the members that the token lists. A
//! member replies with a cluster.yaml that includes the node, and the node creates its first state
//! from that file.
//!
//! No state is created before the cluster has committed that cluster.yaml. If the command is
//! interrupted, running it again resumes the join.

use std::io::{self, IsTerminal};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_disk::state_dir::StateDir;
use quorate_network::callback::{self, OFFER_EVERY};
use quorate_network::connect::{
    AddressHistory, ConnectError, ConnectOptions, Dialer, Sources, is_link_local,
};
use quorate_network::listen_sockets::ListenSockets;
use quorate_network::session::{HANDSHAKE_LIMIT, Session, SessionError};
use quorate_network::tls;
use quorate_network::tls::Keys;
use quorate_protocol::durable::{Document, Durable, Identity};
use quorate_protocol::membership::MemberRole;
use quorate_protocol::types::StorageId;
use quorate_settings::address::Address;
use quorate_settings::cluster::{ClusterDocument, parse_config};
use quorate_settings::paths::{Paths, STATE_FILE};
use quorate_settings::resolve::resolved;
use quorate_settings::{config_files, names, node};
use quorate_system::clock::pause;
use quorate_system::connect::in_words;
use quorate_system::failure::{Exit, Failure};
use quorate_system::logger;
use quorate_system::poll::Deadline;
use quorate_wire::callback::Ticket;
use quorate_wire::join::{JoinAnswer, JoinRequest};
use quorate_wire::proof::Proof;
use quorate_wire::token::{Seed, Token, TokenFrom, wipe};
use rustls::ClientConfig;

use crate::identity;
use crate::init::{self, Adjust, CommandOutput, InitOptions, InitPlan};
use crate::removal::removal;

/// The pause between two rounds of attempts to contact the members that the token lists.
pub const ROUND_EVERY: Duration = Duration::from_millis(500);
/// The TCP user timeout: the connection is closed if sent data stays unacknowledged for this long.
const USER_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a member may take to answer.
const ANSWERED_WITHIN: Duration = Duration::from_secs(40);

/// The options of `quorate join`.
#[derive(Clone, Debug)]
pub struct JoinOptions {
    /// The paths of all files.
    pub paths: Paths,
    /// Where the join token is read from.
    pub token: TokenFrom,
    /// The node's name. The default is the name in the token, or else the first part of the host
    /// name.
    pub name: Option<String>,
    /// The address of a member to contact, which overrides the addresses in the token.
    pub at: Option<String>,
    /// The address at which peers reach this node. The default is the source address of its
    /// connection to the member.
    pub advertise: Option<String>,
    /// How long to keep retrying while no member answers, or while the members cannot decide yet.
    pub timeout: Duration,
}

/// Runs the command and prints its output. Returns the exit code.
pub fn join(options: &JoinOptions) -> u8 {
    match join_cluster(options, &|_| Ok(())).and_then(|output| init::print(&output)) {
        Ok(()) => 0,
        Err(failure) => {
            logger::write_now(&failure.message);
            failure.exit.code()
        }
    }
}

/// Joins the cluster so that the daemon can be started next. Succeeds without joining if this node
/// already belongs to the cluster.
///
/// # Errors
/// Returns the reason why the node has not joined.
pub fn join_to_start(options: &JoinOptions, token: Token) -> Result<(), Failure> {
    // Check the port before joining, because joining uses up the token.
    if !options.paths.state_dir.path.join(STATE_FILE).exists() {
        init::check_port(&plan(options, &token, &|_| Ok(()))?.settings)?;
    }
    join_with_token(options, token, &|_| Ok(())).map(drop)
}

/// Reads the token, joins the cluster, and returns the command's output. `adjust` modifies the
/// settings of a new node.yaml.
pub fn join_cluster(options: &JoinOptions, adjust: Adjust<'_>) -> Result<CommandOutput, Failure> {
    join_with_token(options, read_token(&options.token)?, adjust)
}

/// Like `join_cluster`, but with a token that has already been read.
fn join_with_token(
    options: &JoinOptions,
    mut token: Token,
    adjust: Adjust<'_>,
) -> Result<CommandOutput, Failure> {
    if let Some(at) = &options.at {
        // Only the address is overridden. The member must still prove one of the keys in the token.
        token.seeds.iter_mut().for_each(|seed| at.clone_into(&mut seed.address));
    }

    let plan = plan(options, &token, adjust)?;
    join_as_planned(&options.paths, &plan, &token, options.timeout)
}

/// Joins the cluster of `token` with the name and address in `plan`. `timeout` is as in
/// [`JoinOptions`].
pub fn join_as_planned(
    paths: &Paths,
    plan: &InitPlan,
    token: &Token,
    timeout: Duration,
) -> Result<CommandOutput, Failure> {
    let directory = init::open(paths)?;
    if let Some(state) = init::state_if_there(&directory)? {
        return already_member(&directory, &state, token);
    }

    let id = plan.settings.id.clone();
    let keys = identity::keys_or_new(&directory, &id)?;
    let storage = init::storage(&directory)?;
    let client = JoinClient::new(token, plan, keys, storage)?;
    let (document, address) = client.ask_all_members(timeout)?;
    check_admission(&document, &client)?;

    // The cluster has admitted this node, so create node.yaml and the state.
    let mut notes = Vec::new();
    if let Some(text) = &plan.node_yaml {
        let path = &paths.config.path;
        config_files::create(path, &with_address(text, path, plan, &address)?)?;
        notes.push(format!("created {} for node {id}", path.display()));
    }
    notes.extend(next_steps(&document, &client));

    let identity = Identity {
        cluster: document.config.cluster,
        generation: document.config.generation,
        node: id,
        storage,
    };
    init::write_first_state(directory, Durable::founding(identity, document))?;
    Ok(CommandOutput { text: String::new(), notes })
}

/// Reads and parses a join token.
///
/// # Errors
/// Returns an error if the token cannot be read or is malformed.
pub fn read_token(from: &TokenFrom) -> Result<Token, Failure> {
    let text = match from {
        TokenFrom::Word(word) => word.clone(),
        TokenFrom::File(file) if file == Path::new("-") => match io::stdin().is_terminal() {
            true => read_from_terminal()?,
            false => config_files::read_stdin()?,
        },
        TokenFrom::File(file) => config_files::read_if_there(file)?.ok_or_else(|| {
            Failure::new(Exit::NoInput, format!("{} does not exist", file.display()))
        })?,
    };

    let token = Token::parse(&text);
    // The token is a secret, so erase its text from memory.
    wipe(&mut text.into_bytes());
    token.map_err(|error| Failure::new(Exit::BadData, error.to_string()))
}

/// Prompts for the token, and reads lines until they form a complete token or an empty line is
/// entered.
fn read_from_terminal() -> Result<String, Failure> {
    logger::write_now("paste the token, and press Enter");
    let mut text = String::new();
    // `read_line` returns the number of bytes read: 1 for an empty line, and 0 at the end of input.
    // Stop in both cases, and also once the token is complete.
    while io::stdin().read_line(&mut text)? > 1 && Token::parse(&text).is_err() {}
    Ok(text)
}

/// Determines this node's settings in the same way as `quorate init`, except that the token may
/// supply the node's name and address.
fn plan(options: &JoinOptions, token: &Token, adjust: Adjust<'_>) -> Result<InitPlan, Failure> {
    let invited = token.name.as_ref().map(ToString::to_string);
    let has_file = config_files::read_if_there(&options.paths.config.path)?.is_some();
    let mut name = options.name.clone();
    let mut advertise = options.advertise.clone();
    // An existing node.yaml takes precedence over the token.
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

/// Handles a join on a node that already has a state. There is nothing to do if the state belongs
/// to the token's cluster. It is an error if the state belongs to another cluster, or if the node
/// has been removed.
fn already_member(
    directory: &StateDir,
    state: &Durable,
    token: &Token,
) -> Result<CommandOutput, Failure> {
    let name = &state.committed.config.name;
    if state.identity.cluster == token.cluster {
        if let Some(removal) = removal(&state.accepted, &state.identity.node) {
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

/// The client with which this node requests to join a cluster.
struct JoinClient<'a> {
    token: &'a Token,
    plan: &'a InitPlan,
    keys: Keys,
    storage: StorageId,
    /// The TLS configuration, which accepts only the members' keys that the token lists.
    config: Arc<ClientConfig>,
    /// The addresses on which this node will listen, if node.yaml specifies an IP address. Outgoing
    /// connections use them as source addresses.
    sources: Sources,
}

/// The result of sending the join request to one member.
enum Outcome {
    /// The node was admitted. Contains the new cluster.yaml and this node's address in it.
    Welcome(Document, String),
    /// The member cannot decide yet, for this reason.
    Later(String),
    /// The member rejected the request, for this reason.
    No(String),
    /// The member did not accept the token, and gave no reason. Another member may still accept it.
    TokenRefused,
    /// No answer was received, for this reason.
    NoAnswer(String),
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

    /// Sends the join request to the members that the token lists, and repeats this until
    /// `timeout`. Returns the cluster.yaml that includes this node, and this node's address in it.
    fn ask_all_members(&self, timeout: Duration) -> Result<(Document, String), Failure> {
        let deadline = Deadline::after(timeout);
        let mut is_logged = false;
        // If the token contains this node's address, the members also try to connect to this node.
        let sockets = if self.token.address.is_some() { Some(self.listen()?) } else { None };

        loop {
            // If this node is listening (`sockets`), first wait for a member to connect, and send
            // it the join request. If that member answers, the others would answer no better, so
            // dial none of them in this round. Otherwise dial the members that the token lists
            // (`seeds`).
            let incoming = sockets.as_ref().map(|sockets| self.await_member(sockets));
            let has_answered = matches!(
                incoming,
                Some((_, Outcome::Later(_) | Outcome::No(_) | Outcome::TokenRefused))
            );
            let seeds = if has_answered { &[] } else { self.token.seeds.as_slice() };

            // The iterator is lazy, so no further member is contacted after a final answer.
            let outgoing = seeds.iter().map(|seed| (seed.address.clone(), self.ask(seed)));
            let mut outcomes = Vec::new();
            for (member, outcome) in incoming.into_iter().chain(outgoing) {
                match outcome {
                    Outcome::Welcome(document, address) => return Ok((document, address)),
                    Outcome::No(why) => {
                        let message = format!("{member} refuses: {why}");
                        return Err(Failure::new(Exit::No, message));
                    }
                    other @ (Outcome::Later(_) | Outcome::TokenRefused | Outcome::NoAnswer(_)) => {
                        outcomes.push((member, other));
                    }
                }
            }

            // Start another round, unless the token was refused or the time is up.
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

    /// Opens the sockets on which members can connect to this node.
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

    /// Waits for a member to connect to this node, and sends the join request over that connection.
    /// Returns the member's address, for use in messages, and the outcome. If no member answers,
    /// this node's own address is returned instead.
    fn await_member(&self, sockets: &ListenSockets) -> (String, Outcome) {
        let deadline = Deadline::after(OFFER_EVERY * 2);
        let mut why = "no member has dialed this node; is the port open?".to_owned();

        loop {
            let (socket, source) = match sockets.accept_by(deadline) {
                Ok(Some(accepted)) => accepted,
                Ok(None) => break,
                Err(error) => return (sockets.to_string(), Outcome::NoAnswer(error.to_string())),
            };

            // A connecting member first sends a ticket that names its cluster. Ignore other
            // connections.
            let ticket = callback::read_ticket(&socket, Deadline::after(OFFER_EVERY));
            if ticket.ok().flatten() != Some(Ticket::of_cluster(self.token.cluster)) {
                continue;
            }

            match self.ask_over(socket) {
                Ok(outcome) => return (source.ip().to_string(), outcome),
                Err(error) => why = format!("the call from {} failed: {error}", source.ip()),
            }
        }

        (self.token.address.clone().unwrap_or_default(), Outcome::NoAnswer(why))
    }

    /// Sends the join request over `socket`.
    fn ask_over(&self, socket: TcpStream) -> Result<Outcome, SessionError> {
        let address = match self.address(&socket) {
            Ok(address) => address,
            Err(why) => return Ok(Outcome::NoAnswer(why)),
        };
        Ok(match self.exchange(socket, &address)? {
            JoinAnswer::Welcome(document) => Outcome::Welcome(document, address),
            JoinAnswer::Later(why) => Outcome::Later(why),
            JoinAnswer::No(why) if why.is_empty() => Outcome::TokenRefused,
            JoinAnswer::No(why) => Outcome::No(why),
        })
    }

    /// Connects to the member `seed` and sends the join request.
    fn ask(&self, seed: &Seed) -> Outcome {
        let sources = &self.sources;
        let options = ConnectOptions { sources, user_timeout: USER_TIMEOUT, outbox: None };
        let no_answer = |why: ConnectError| {
            Outcome::NoAnswer(format!("{why}{}", hint_of_own_name(&seed.address)))
        };

        let mut dialer = match Dialer::new(&seed.address, &AddressHistory::default(), options) {
            Ok(dialer) => dialer,
            Err(why) => return no_answer(why),
        };

        // The member's host name may have several addresses, and each call of `connect` continues
        // with those not tried yet.
        //
        // `wrong_key_error` remembers whether a machine answered with the wrong key. If all
        // addresses fail, that error is reported, because it is more informative than a failed
        // connection.
        let mut wrong_key_error = None;
        loop {
            let socket = match dialer.connect() {
                Ok((socket, _)) => socket,
                Err(why) => {
                    return wrong_key_error.map_or_else(|| no_answer(why), Outcome::NoAnswer);
                }
            };

            match self.ask_over(socket) {
                Ok(outcome) => return outcome,
                // The host name may also resolve to other machines, so try its next address.
                Err(error) if error.is_wrong_key() => wrong_key_error = Some(error.to_string()),
                Err(error) => return Outcome::NoAnswer(error.to_string()),
            }
        }
    }

    /// Returns the address at which peers will reach this node. This is the address from the
    /// settings or the token if there is one, and otherwise the local IP address of `socket`.
    fn address(&self, socket: &TcpStream) -> Result<String, String> {
        let settings = &self.plan.settings;
        if settings.advertise.is_none()
            && let Some(address) = self.token.address.clone()
        {
            return Ok(address);
        }
        if settings.advertise.is_some() || self.listens_on_specific_ip() {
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

    /// Returns whether node.yaml sets `listen` to a specific IP address rather than a wildcard.
    fn listens_on_specific_ip(&self) -> bool {
        self.sources.listening.iter().any(|address| !address.ip().is_unspecified())
    }

    /// Performs the TLS handshake on `socket`, sends the join request, and returns the member's
    /// answer. `address` is the address at which peers will reach this node.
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

/// Returns a hint for the error message if a member's `address` is a host name that resolves only
/// to loopback addresses. This happens on Debian if the member has the same host name as this
/// machine, because Debian maps a machine's own name to 127.0.1.1.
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

/// Builds the error for a round of join requests in which no member admitted this node. The members
/// may have answered differently. "Try later" from any member takes precedence, then a refused
/// token, and last a missing answer.
fn failure(outcomes: &[(String, Outcome)], token: &Token) -> Failure {
    let reason = |(member, outcome): &(String, Outcome)| match outcome {
        Outcome::Later(why) | Outcome::NoAnswer(why) => Some(format!("{member}: {why}")),
        Outcome::Welcome(..) | Outcome::No(_) | Outcome::TokenRefused => None,
    };
    let reasons: Vec<String> = outcomes.iter().filter_map(reason).collect();
    let reasons = reasons.join("; ");

    if outcomes.iter().any(|(_, outcome)| matches!(outcome, Outcome::Later(_))) {
        let message = format!("not admitted yet, try again: {reasons}");
        return Failure::new(Exit::TryAgain, message);
    }
    if outcomes.iter().any(|(_, outcome)| matches!(outcome, Outcome::TokenRefused)) {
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

/// Checks that the cluster.yaml that a member returned belongs to the token's cluster, and lists
/// this node as a non-voting member with its key and storage id.
fn check_admission(document: &Document, client: &JoinClient<'_>) -> Result<(), Failure> {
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

/// Returns the text of the node.yaml to create. If the settings have no `advertise` address,
/// `address` is added as that setting.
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
    // Parse the text again, so that an invalid address is never written.
    node::parse(&text, &path.display().to_string())
        .map_err(|problem| Failure::new(Exit::Config, problem.to_string()))?;
    Ok(text)
}

/// Returns the messages that tell the user what to do after the join.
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
    let mut steps = vec![joined, format!("it {future}")];
    let becomes_voter = newcomers.iter().any(|it| it.id == *id && it.becomes == MemberRole::Voter);
    if becomes_voter {
        let pull = "if the cluster has services, then copy them with `quorate service pull`";
        steps.push(pull.to_owned());
    }
    steps
}
