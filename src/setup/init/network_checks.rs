//! The checks that use the network before a node's first state is created: the other voters must
//! not contradict the node's cluster.yaml, and the node's port must be free.

use std::fmt::Display;
use std::time::Duration;

use quorate_network::cluster_query::{Found, Origin, Question};
use quorate_network::connect::Sources;
use quorate_network::identity_checks::JOIN_INSTEAD;
use quorate_network::listen_sockets::ListenSockets;
use quorate_network::tls::Keys;
use quorate_protocol::durable::{Document, Identity};
use quorate_protocol::founding::Lineage;
use quorate_protocol::membership::Member;
use quorate_settings::address::Address;
use quorate_settings::node::NodeSettings;
use quorate_settings::resolve::resolved;
use quorate_system::failure::{Exit, Failure};
use quorate_wire::cluster_query::{ClusterAnswer, SameCluster};

/// How long to wait for the other voters to answer a query. The timeout is needed because machines
/// that are switched off never answer.
pub(crate) const PATIENCE: Duration = Duration::from_secs(9);

/// Queries all other voters in `document`, and returns an error if any answer shows that this node
/// must not be initialized from that document.
pub(super) fn check_other_voters(
    keys: &Keys,
    settings: &NodeSettings,
    identity: &Identity,
    document: &Document,
) -> Result<(), Failure> {
    let others = document.config.members.voters().filter(|voter| voter.id != identity.node);
    let others: Vec<Member> = others.cloned().collect();
    let question = Question::of(identity, document);
    let found = question.ask_all(keys, &others, &Origin::dialing(sources(settings)), PATIENCE)?;

    let has_vote = document.config.members.voter(&identity.node, identity.storage).is_some();
    found
        .iter()
        .try_for_each(|(voter, found)| check_answer(voter, found, &question.document, has_vote))
}

/// Checks that the answer of `voter` allows this node to be initialized from the cluster.yaml
/// `ours`. `has_vote` is whether that file gives this node a vote.
fn check_answer(
    voter: &Member,
    found: &Found,
    ours: &Lineage,
    has_vote: bool,
) -> Result<(), Failure> {
    let Member { id, address, .. } = voter;
    match found {
        // These results are no evidence of a conflicting cluster.
        Found::Silent(_) | Found::OtherKey => Ok(()),
        Found::Unclear(why) => Err(Failure::new(
            Exit::TryAgain,
            format!(
                "no cluster was created: {id} at {address} may be running, but does not answer: \
                 {why}. If its daemon hangs, stop or restart it, then try again"
            ),
        )),
        Found::Answers(ClusterAnswer::Other) => refused(&format_args!(
            "{id} at {address} already belongs to another cluster: remove its line, or run \
             `quorate init --renew` there and enter the line that it prints"
        )),
        Found::Answers(ClusterAnswer::Recovered { generation, .. }) => refused(&format_args!(
            "this cluster was recovered by force and continues on {id} as generation {generation}. \
             {JOIN_INSTEAD}"
        )),
        Found::Answers(ClusterAnswer::Same(theirs)) => {
            check_same_cluster(voter, theirs, ours, has_vote)
        }
    }
}

/// Checks the answer of a voter that already belongs to the same cluster.
fn check_same_cluster(
    voter: &Member,
    theirs: &SameCluster,
    ours: &Lineage,
    has_vote: bool,
) -> Result<(), Failure> {
    let id = &voter.id;
    if theirs.storage != voter.storage {
        // The voter that answered has a different disk (storage id) than the new cluster.yaml lists
        // for it. Its vote would not count under that file, so ignore its answer.
        return Ok(());
    }

    if !theirs.lists_you {
        return refused(&format_args!(
            "this cluster is already running on {id}, and does not list this node; initializing \
             this node from this file would create a second cluster. {JOIN_INSTEAD}"
        ));
    }

    if theirs.as_observer && has_vote {
        // The file being installed makes this node a voter, but the running cluster lists the node
        // as an observer. Refuse the file. If several observers were initialized from it, they
        // could form their own majority and elect a second master.
        return refused(&format_args!(
            "this cluster is already running on {id}, and lists this node as an observer, while \
             this file gives it a vote. {JOIN_INSTEAD}"
        ));
    }

    // If the voter still has its initial cluster.yaml, this node must be initialized from exactly
    // the same file.
    if theirs.document.is_founding() && theirs.document.hash != ours.hash {
        return refused(&other_file(id));
    }
    Ok(())
}

/// Returns the error message for a node that was initialized from a different cluster.yaml than
/// `voter`.
pub(crate) fn other_file(voter: &dyn Display) -> String {
    format!(
        "{voter} was initialized from another file than this node: copy the identical file to all \
         nodes, and run `quorate init --from` with it where the other one was used"
    )
}

fn refused(why: &dyn Display) -> Result<(), Failure> {
    Err(Failure::new(Exit::CannotCreate, format!("no cluster was created: {why}")))
}

/// Returns the source addresses for outgoing connections. If `listen` in node.yaml is an IP
/// address, connections are made from that address.
pub fn sources(settings: &NodeSettings) -> Sources {
    let is_ip = Address::parse(&settings.listen).is_ok_and(|address| address.ip().is_some());
    let listening = if is_ip { resolved(&settings.listen).unwrap_or_default() } else { Vec::new() };
    Sources { listening, ..Sources::default() }
}

/// Returns an error if the daemon would be unable to listen on its configured address.
pub(crate) fn check_port(settings: &NodeSettings) -> Result<(), Failure> {
    let listen = &settings.listen;
    let sockets = ListenSockets::open(listen);
    let Some(why) = sockets.failure() else { return Ok(()) };

    // A failure that may be temporary (`may_pass`) is tolerated. Any other failure is fatal if
    // another program uses the port, or if not a single address could be bound.
    let is_fatal = !why.may_pass() && (why.is_taken() || !sockets.is_open());
    if !is_fatal {
        return Ok(());
    }

    let message = format!(
        "nothing was changed: cannot listen on {listen}: {why}. Stop what uses that port, such as \
         a quorate that waits for its peers, or choose another with --advertise ADDRESS:PORT"
    );
    Err(Failure::new(Exit::CannotCreate, message))
}
