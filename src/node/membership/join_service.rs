//! Handles requests of new nodes to join the cluster.
//!
//! This module proposes the edit of cluster.yaml to the master, which may be another node. It also
//! rate-limits attempts with invalid tokens (H31, H33, H36). [`crate::membership::admission`]
//! decides which nodes may join.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_network::join_handler::{JoinAttempt, JoinHandler, JoinRefusal};
use quorate_network::roll_call::{self, Respondent, Roll};
use quorate_network::session::Session;
use quorate_protocol::durable::Document;
use quorate_protocol::edit::Rejection;
use quorate_protocol::types::NodeId;
use quorate_storage::daemon_event::DaemonEvent;
use quorate_system::clock::{self, pause};
use quorate_system::poll::Deadline;
use quorate_system::thread::lock;
use quorate_wire::codes::Code;
use quorate_wire::join::JoinAnswer;

use crate::core::driver::Driver;
use crate::membership::admission::{self, Admission};
use crate::membership::propose::{self, EditFailure};

/// The maximum number of join requests that are processed at the same time.
const UNDER_WAY_MAX: usize = 4;
/// How long a join request waits for a master to accept the edit.
const ADMITTED_WITHIN: Duration = Duration::from_secs(10);
/// The delay between attempts to commit the edit.
const TRY_EVERY: Duration = Duration::from_millis(100);

/// Handles join requests on this node.
#[derive(Debug)]
pub(crate) struct JoinService {
    driver: Arc<Driver>,
    /// The number of join requests that are being processed.
    under_way: AtomicUsize,
    /// The recent failed attempts, for rate limiting.
    failures: Failures,
    /// The list and the secret with which this node was started, if it has both.
    roll: Option<Roll>,
}

impl JoinService {
    /// Creates a service that proposes its edits through `driver`.
    pub(crate) fn new(driver: Arc<Driver>, roll: Option<Roll>) -> Self {
        Self { driver, under_way: AtomicUsize::new(0), failures: Failures::default(), roll }
    }

    /// Decides whether the node may join now. If its invitation is not valid, but an edit of
    /// cluster.yaml is pending, the node is told to retry, because that edit may add the
    /// invitation.
    fn decide_admission(
        &self,
        document: &Document,
        attempt: &JoinAttempt,
    ) -> Result<Admission, JoinRefusal> {
        let verdict =
            admission::decide_admission(document, attempt, &clock::wall_seconds(Duration::ZERO));

        let has_uncommitted_edit = || {
            let status = self.driver.status();
            status.accepted != status.committed
        };
        match verdict {
            // The invitation may be part of an edit that is still being committed, so let the node
            // retry.
            Err(JoinRefusal::Unauthenticated(_)) if has_uncommitted_edit() => {
                Err(JoinRefusal::Later("an edit of cluster.yaml is not committed yet".to_owned()))
            }
            verdict => verdict,
        }
    }

    /// Proposes `body` as the new cluster.yaml, which adds `new_node`. Returns the committed
    /// document, or `None` if the proposal should be retried.
    fn propose_join(
        &self,
        old: &Document,
        body: &str,
        new_node: &NodeId,
    ) -> Result<Option<Document>, JoinRefusal> {
        match propose::propose_body(&self.driver, old, body, &format!("let {new_node} join")) {
            Ok(document) => Ok(Some(document)),
            Err(EditFailure::Permanent(why)) => Err(JoinRefusal::Authenticated(why)),
            Err(EditFailure::Rejected(Rejection::OtherCluster | Rejection::Members(_))) => {
                Err(JoinRefusal::Authenticated("the cluster rejects this node".to_owned()))
            }
            // Retry, because this node may soon learn of a master or of a newer revision. A retry
            // is safe even if the edit was in fact committed: the next attempt then sees that the
            // new node is already a member.
            Err(EditFailure::Rejected(_) | EditFailure::Unknown) => Ok(None),
        }
    }

    /// Keeps trying to add the joining node to cluster.yaml, until the node is added, is rejected
    /// for good, or `deadline` passes. Returns the committed cluster.yaml that lists the node, and
    /// how the node was admitted.
    fn admit_until(
        &self,
        attempt: &JoinAttempt,
        deadline: Deadline,
    ) -> Result<(Document, Admission), JoinRefusal> {
        while !deadline.has_passed() {
            let committed = self.driver.committed();
            match self.decide_admission(&committed, attempt) {
                Ok(Admission::Already) => return Ok((committed, Admission::Already)),
                Ok(Admission::By(body)) => {
                    let proposed = self.propose_join(&committed, &body, &attempt.request.node)?;
                    if let Some(document) = proposed {
                        return Ok((document, Admission::By(body)));
                    }
                }
                Err(JoinRefusal::Later(_)) => {}
                Err(refusal) => return Err(refusal),
            }

            // Poll, because this node is not notified when the master becomes ready for the edit.
            pause(TRY_EVERY);
        }

        Err(JoinRefusal::Later("no master has accepted the edit that adds it yet".to_owned()))
    }
}

impl JoinHandler for JoinService {
    fn check(&self, attempt: &JoinAttempt) -> Result<(), JoinRefusal> {
        let source = attempt.source.ip();
        if !self.failures.allow(source) {
            return Err(JoinRefusal::Later(
                "too many recent attempts with invalid tokens".to_owned(),
            ));
        }

        match self.decide_admission(&self.driver.committed(), attempt) {
            // `JoinRefusal::Later` is only temporary, and `admit` will try the request again. So
            // let the request pass, and do not count it as a failed attempt.
            Ok(_) | Err(JoinRefusal::Later(_)) => Ok(()),
            Err(refusal) => {
                self.failures.count(source);
                Err(refusal)
            }
        }
    }

    fn admit(&self, attempt: &JoinAttempt) -> Result<JoinAnswer, JoinRefusal> {
        let others_under_way = self.under_way.fetch_add(1, Ordering::SeqCst);
        if others_under_way >= UNDER_WAY_MAX {
            self.under_way.fetch_sub(1, Ordering::SeqCst);
            return Err(JoinRefusal::Later("too many nodes are joining at once".to_owned()));
        }

        let outcome = self.admit_until(attempt, Deadline::after(ADMITTED_WITHIN));
        self.under_way.fetch_sub(1, Ordering::SeqCst);
        let (document, admission) = outcome?;

        let JoinAttempt { request, pin, source, .. } = attempt;
        let how = match admission {
            Admission::By(_) => format!(
                "by invitation {}",
                request.invite().map(|id| id.to_string()).unwrap_or_default()
            ),
            Admission::Already => "before, and was answered again".to_owned(),
        };

        self.driver.report_event(DaemonEvent::new(
            Code::NodeJoined,
            format!(
                "{} joined {how}: it came from {source}, is reached at {} and has key SHA256:{pin}",
                request.node, request.address
            ),
        ));

        Ok(JoinAnswer::Welcome(document))
    }

    fn answer_roll_call(&self, session: Session, deadline: Deadline) -> Result<(), String> {
        let Some(roll) = &self.roll else {
            return roll_call::answer(session, &Respondent::MemberWithoutSecret, deadline);
        };

        let document = self.driver.committed();
        let token_for = &|node: &NodeId| admission::founding_token(&document, roll, node);
        let respondent = Respondent::Member { roll, cluster: &document.config.name, token_for };
        roll_call::answer(session, &respondent, deadline)
    }
}

/// The number of failed attempts within [`FAILURE_WINDOW`] after which a source address is blocked
/// (H31).
const FAILURES_PER_SOURCE_MAX: u32 = 5;
/// The number of recent failed attempts, from all addresses together, after which every join is
/// blocked.
const FAILURES_TOTAL_MAX: u32 = 100;
/// How long a failed attempt counts towards the limits.
const FAILURE_WINDOW: Duration = Duration::from_mins(1);
/// The maximum number of source addresses with their own counter. All further addresses share one
/// counter.
const SOURCES_MAX: usize = 32;

/// The recent failed join attempts, counted per source address.
#[derive(Debug, Default)]
struct Failures(Mutex<FailureCounts>);

/// Maps each source address to its recent failures. Once the map has `SOURCES_MAX` entries, all
/// further addresses share the entry with the key `None`.
type FailureCounts = BTreeMap<Option<IpAddr>, FailureCount>;

#[derive(Debug)]
struct FailureCount {
    count: u32,
    /// When these failures are forgotten, which is `FAILURE_WINDOW` after the first of them.
    until: Deadline,
}

impl Failures {
    /// Returns whether `source` may make another attempt.
    fn allow(&self, source: IpAddr) -> bool {
        let mut counts = lock(&self.0);
        counts.retain(|_, failures| !failures.until.has_passed());

        let total: u32 = counts.values().map(|failures| failures.count).sum();
        let key = Self::key_of(source, &counts);
        let from_source = counts.get(&key).map_or(0, |failures| failures.count);
        from_source < FAILURES_PER_SOURCE_MAX && total < FAILURES_TOTAL_MAX
    }

    /// Records a failed attempt from `source`.
    fn count(&self, source: IpAddr) {
        let mut counts = lock(&self.0);
        let key = Self::key_of(source, &counts);
        let fresh = FailureCount { count: 0, until: Deadline::after(FAILURE_WINDOW) };
        counts.entry(key).or_insert(fresh).count += 1;
    }

    /// Returns the map key under which the failures of `source` are counted. Once `SOURCES_MAX`
    /// sources have their own counter, all others share the key `None`.
    fn key_of(source: IpAddr, counts: &FailureCounts) -> Option<IpAddr> {
        let own = Some(network_of(source));
        if counts.len() < SOURCES_MAX || counts.contains_key(&own) { own } else { None }
    }
}

/// Returns the /64 prefix of an IPv6 address, or an IPv4 address unchanged. An attacker with one
/// IPv6 address usually controls the whole /64.
fn network_of(source: IpAddr) -> IpAddr {
    match source.to_canonical() {
        IpAddr::V6(address) => IpAddr::V6((address.to_bits() >> 64 << 64).into()),
        address @ IpAddr::V4(_) => address,
    }
}
