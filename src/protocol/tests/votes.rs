//! Tests of the rules by which a node grants or refuses its vote. In all of them, the candidate B
//! requests the vote of A.

use std::assert_matches;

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

/// Returns the persistent state of the voter A, which is in term 5 and has not voted.
fn record() -> Durable {
    let settings = Settings::plain(Timing::LAN, Failback::Never);
    let mut record = configs::founding(A, &configs::document(3, settings, 0));
    record.term = Term(5);
    record.accepted.position = Position { term: Term(4), version: 7 };
    record
}

/// Returns a request of the candidate B for term 6, which the voter has no reason to refuse.
fn vote_request() -> VoteRequest {
    VoteRequest {
        term: Term(6),
        position: Position { term: Term(4), version: 7 },
        hash: record().accepted.hash,
        storage: configs::storage(B),
        nonce: Nonce(1),
        release: None,
        freshness: None,
        is_forced: false,
    }
}

/// Returns a promise, valid for one more second, to vote for no node other than `master`.
fn promise_to(master: usize) -> Promise {
    let until = NOW.after(SECOND);
    let master = configs::name(master);
    Promise { master, term: Term(5), until, renewed: NOW, is_acting: true }
}

/// Returns how a voter answers `request` if its stored state is `record` and it has made no
/// promise.
fn verdict(record: &Durable, request: &VoteRequest) -> Result<(), VoteRefusal> {
    vote_context(record, &Mutation::default(), None, |_| {}).vote(&configs::name(B), request)
}

/// Returns the answer that a voter who has made `promise` gives to the default vote request.
fn verdict_with_promise(promise: &Promise) -> Result<(), VoteRefusal> {
    let record = record();
    let mutation = Mutation::default();
    vote_context(&record, &mutation, Some(promise), |_| {}).vote(&configs::name(B), &vote_request())
}

/// Returns the voter's answer to the default vote request, after `tweak` has modified the voter's
/// state.
fn verdict_with(tweak: impl Fn(&mut VoteContext<'_>)) -> Result<(), VoteRefusal> {
    let record = record();
    let mutation = Mutation::default();
    vote_context(&record, &mutation, None, tweak).vote(&configs::name(B), &vote_request())
}

/// Returns the state of a voter whose only possible reason to refuse a vote is `promise`. `tweak`
/// can then modify that state.
fn vote_context<'a>(
    durable: &'a Durable,
    mutation: &'a Mutation,
    promise: Option<&'a Promise>,
    tweak: impl Fn(&mut VoteContext<'_>),
) -> VoteContext<'a> {
    let mut context = VoteContext {
        objects_to_older_data: false,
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

    tweak(&mut context);
    context
}

/// Promises: P3
/// R68
#[test]
fn a_node_votes_for_only_one_candidate_in_a_term() {
    let mut record = record();
    record.term = Term(6);
    assert_eq!(verdict(&record, &vote_request()), Ok(()));

    record.vote = Some(configs::name(B));
    assert_eq!(verdict(&record, &vote_request()), Ok(()), "the same candidate may ask again");

    record.vote = Some(configs::name(C));
    let by = configs::name(C);
    assert_eq!(verdict(&record, &vote_request()), Err(VoteRefusal::AlreadyVoted { by }));
}

/// Promises: P1
#[test]
fn a_promise_blocks_votes_for_every_candidate_except_its_master() {
    let to_c = promise_to(C);
    let refused = verdict_with_promise(&to_c);
    assert_eq!(refused, Err(VoteRefusal::Promised { to: configs::name(C), remaining: SECOND }));

    let to_b = promise_to(B);
    assert_eq!(verdict_with_promise(&to_b), Ok(()));
}

/// Promises: P1
#[test]
fn a_promise_expires_only_when_both_clocks_have_reached_its_end() {
    let mut promise = promise_to(C);
    // Let the promise end now on the boot clock, but 1 ns later on the raw clock. It must still be
    // in force.
    promise.until = NOW;
    promise.until.raw_ns += 1;
    let refused = verdict_with_promise(&promise);
    assert_matches!(refused, Err(VoteRefusal::Promised { .. }));

    // Let the promise expire now on both clocks. The vote is then granted.
    promise.until = NOW;
    assert_eq!(verdict_with_promise(&promise), Ok(()));
}

/// Promises: P4
#[test]
fn a_candidate_with_an_older_configuration_gets_no_vote() {
    let mut request = vote_request();
    request.position.version = 6;
    let mine = record().accepted.position;
    assert_eq!(verdict(&record(), &request), Err(VoteRefusal::PositionBehind { mine }));

    request.position = Position { term: Term(5), version: 1 };
    assert_eq!(verdict(&record(), &request), Ok(()), "a later term beats any version");
}

/// Promises: P4
#[test]
fn a_candidate_with_a_different_configuration_at_the_same_position_gets_no_vote() {
    let mut request = vote_request();
    request.hash = Hash([9; 32]);
    let at = record().accepted.position;
    assert_eq!(verdict(&record(), &request), Err(VoteRefusal::PositionConflict { at }));

    request.position.version += 1;
    assert_eq!(verdict(&record(), &request), Ok(()), "a newer version may have another hash");
}

/// Promises: P1, P6, P11
/// R8
#[test]
fn a_node_does_not_vote_in_its_quiet_period_as_master_while_stopping_or_without_a_disk() {
    let quiet = verdict_with(|context| context.quiet_left = Some(SECOND));
    assert_eq!(quiet, Err(VoteRefusal::QuietPeriod { remaining: SECOND }));

    let leading = verdict_with(|context| context.lease_left = Some(SECOND));
    assert_eq!(leading, Err(VoteRefusal::LeaseOwner { remaining: SECOND }));

    let stopping = verdict_with(|context| context.is_stopping = true);
    assert_eq!(stopping, Err(VoteRefusal::StillStopping));

    let failed = verdict_with(|context| context.is_storage_writable = false);
    assert_eq!(failed, Err(VoteRefusal::StorageFailed));
}

/// Promises: P10
/// F63
#[test]
fn a_candidate_with_a_known_name_but_another_storage_id_gets_no_vote() {
    let mut request = vote_request();
    // Disk 8 belongs to none of the three members.
    request.storage = configs::storage(8);
    assert_eq!(verdict(&record(), &request), Err(VoteRefusal::NotAVoter));
}

/// Promises: P12
/// R6, F113
#[test]
fn a_term_that_is_too_far_ahead_is_refused() {
    let mut request = vote_request();
    request.term = Term(5 + TERM_JUMP_MAX + 1);
    assert_eq!(verdict(&record(), &request), Err(VoteRefusal::TermJump { mine: Term(5) }));

    request.term = Term(5 + TERM_JUMP_MAX);
    assert_eq!(verdict(&record(), &request), Ok(()));
}

/// Promises: P2
#[test]
fn an_old_term_gets_no_vote() {
    let mut request = vote_request();
    request.term = Term(4);
    assert_eq!(verdict(&record(), &request), Err(VoteRefusal::StaleTerm { mine: Term(5) }));
}

/// Promises: P1
#[test]
fn a_refusal_is_displayed_as_readable_text() {
    let to = configs::name(C);
    let refusal = VoteRefusal::Promised { to, remaining: Duration::from_millis(310) };
    assert_eq!(refusal.to_string(), "promised to c for 310 ms");
}
