//! Which candidates get a vote, and the reason if one does not.

use core::time::Duration;

use super::test_cluster::{A, B, C};
use crate::durable::Durable;
use crate::lease::Promise;
use crate::membership::Failback;
use crate::message::{VoteRefusal, VoteRequest};
use crate::mutant::Mutation;
use crate::state::vote::VoteContext;
use crate::tests::sim::configs::{self, Settings};
use crate::timing::Timing;
use crate::types::{Hash, Moment, Nonce, Position, TERM_JUMP_MAX, Term};

const NOW: Moment = Moment { boot_ns: 1_000_000_000, raw_ns: 1_000_000_000 };
const SECOND: Duration = Duration::from_secs(1);

fn record() -> Durable {
    let settings = Settings::plain(Timing::LAN, Failback::Never);
    let mut record = configs::founding(A, &configs::document(3, settings, 0));
    record.term = Term(5);
    record.accepted.position = Position { term: Term(4), version: 7 };
    record
}

fn vote_request() -> VoteRequest {
    VoteRequest {
        term: Term(6),
        position: Position { term: Term(4), version: 7 },
        hash: Some(record().accepted.hash),
        storage: configs::storage(B),
        nonce: Nonce(1),
        release: None,
        freshness: None,
        is_forced: false,
    }
}

fn promise_to(holder: usize) -> Promise {
    let until = NOW.after(SECOND);
    let holder = configs::name(holder);
    Promise { holder, term: Term(5), until, renewed: NOW, is_acting: true }
}

/// The verdict of a node with `record` that is otherwise free.
fn verdict(record: &Durable, asked: &VoteRequest) -> Result<(), VoteRefusal> {
    poll(record, &Mutation::default(), None, |_| {}).vote(&configs::name(B), asked)
}

/// The verdict of a node that also promised something.
fn promised(promise: &Promise) -> Result<(), VoteRefusal> {
    let record = record();
    let mutation = Mutation::default();
    poll(&record, &mutation, Some(promise), |_| {}).vote(&configs::name(B), &vote_request())
}

/// The verdict of a node in a state that `tweak` describes.
fn bound(tweak: impl Fn(&mut VoteContext<'_>)) -> Result<(), VoteRefusal> {
    let record = record();
    let mutation = Mutation::default();
    poll(&record, &mutation, None, tweak).vote(&configs::name(B), &vote_request())
}

fn poll<'a>(
    durable: &'a Durable,
    mutation: &'a Mutation,
    promise: Option<&'a Promise>,
    tweak: impl Fn(&mut VoteContext<'_>),
) -> VoteContext<'a> {
    let mut poll = VoteContext {
        last_master: None,
        now: NOW,
        durable,
        promise,
        quiet_left: None,
        lease_left: None,
        is_stopping: false,
        is_storage_writable: true,
        freshness: None,
        mutation,
    };
    tweak(&mut poll);
    poll
}

/// Promises: P3
/// R68
#[test]
fn one_term_one_vote() {
    let mut record = record();
    record.term = Term(6);
    assert_eq!(verdict(&record, &vote_request()), Ok(()));
    record.vote = Some(configs::name(B));
    assert_eq!(verdict(&record, &vote_request()), Ok(()), "the same vote again is no second one");
    record.vote = Some(configs::name(C));
    let by = configs::name(C);
    assert_eq!(verdict(&record, &vote_request()), Err(VoteRefusal::AlreadyVoted { by }));
}

/// Promises: P1
#[test]
fn a_promise_binds_towards_everybody_but_its_holder() {
    let to_c = promise_to(C);
    let refused = promised(&to_c);
    assert_eq!(refused, Err(VoteRefusal::Promised { to: configs::name(C), remaining: SECOND }));
    let to_b = promise_to(B);
    assert_eq!(promised(&to_b), Ok(()));
}

/// Promises: P1
#[test]
fn a_promise_ends_only_when_both_clocks_say_so() {
    let mut promise = promise_to(C);
    promise.until = NOW;
    promise.until.raw_ns += 1;
    let refused = promised(&promise);
    assert!(matches!(refused, Err(VoteRefusal::Promised { .. })), "{refused:?}");
    promise.until = NOW;
    assert_eq!(promised(&promise), Ok(()));
}

/// Promises: P4
#[test]
fn an_older_document_gets_no_vote() {
    let mut asked = vote_request();
    asked.position.version = 6;
    let mine = record().accepted.position;
    assert_eq!(verdict(&record(), &asked), Err(VoteRefusal::PositionBehind { mine }));
    asked.position = Position { term: Term(5), version: 1 };
    assert_eq!(verdict(&record(), &asked), Ok(()), "a later term beats any version");
}

/// Promises: P4
#[test]
fn another_document_at_the_same_position_gets_no_vote() {
    let mut asked = vote_request();
    asked.hash = Some(Hash([9; 32]));
    let at = record().accepted.position;
    assert_eq!(verdict(&record(), &asked), Err(VoteRefusal::PositionConflict { at }));
    asked.hash = None;
    assert_eq!(verdict(&record(), &asked), Ok(()), "the first release does not say it");
    asked = VoteRequest { hash: Some(Hash([9; 32])), ..vote_request() };
    asked.position.version += 1;
    assert_eq!(verdict(&record(), &asked), Ok(()), "a newer one is another one");
}

/// Promises: P1, P6, P11
/// R8
#[test]
fn a_quiet_stopping_leading_or_failed_node_votes_for_nobody() {
    let quiet = bound(|poll| poll.quiet_left = Some(SECOND));
    assert_eq!(quiet, Err(VoteRefusal::QuietPeriod { remaining: SECOND }));
    let leading = bound(|poll| poll.lease_left = Some(SECOND));
    assert_eq!(leading, Err(VoteRefusal::LeaseHolder { remaining: SECOND }));
    let stopping = bound(|poll| poll.is_stopping = true);
    assert_eq!(stopping, Err(VoteRefusal::StillStopping));
    let failed = bound(|poll| poll.is_storage_writable = false);
    assert_eq!(failed, Err(VoteRefusal::StorageFailed));
}

/// Promises: P10
/// F63
#[test]
fn another_disk_under_a_known_name_is_no_voter() {
    let mut asked = vote_request();
    asked.storage = configs::storage(8);
    assert_eq!(verdict(&record(), &asked), Err(VoteRefusal::NotAVoter));
}

/// Promises: P12
/// R6, F113
#[test]
fn an_impossible_term_is_refused() {
    let mut asked = vote_request();
    asked.term = Term(5 + TERM_JUMP_MAX + 1);
    assert_eq!(verdict(&record(), &asked), Err(VoteRefusal::TermJump { mine: Term(5) }));
    asked.term = Term(5 + TERM_JUMP_MAX);
    assert_eq!(verdict(&record(), &asked), Ok(()));
}

/// Promises: P2
#[test]
fn an_old_term_gets_no_vote() {
    let mut asked = vote_request();
    asked.term = Term(4);
    assert_eq!(verdict(&record(), &asked), Err(VoteRefusal::StaleTerm { mine: Term(5) }));
}

/// Promises: P1
#[test]
fn refusals_are_sentences_people_can_read() {
    let to = configs::name(C);
    let refusal = VoteRefusal::Promised { to, remaining: Duration::from_millis(310) };
    assert_eq!(refusal.to_string(), "promised to c for 310 ms");
}
