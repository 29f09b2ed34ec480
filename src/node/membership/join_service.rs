//! Handles join requests: proposes the membership edit, wherever the master is, and rate-limits bad
//! tokens (H31, H33, H36). [`crate::membership::admission`] decides who may join.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_config::wire::codes::Code;
use quorate_config::wire::join::JoinAnswer;
use quorate_protocol::durable::Document;
use quorate_protocol::edit::Rejection;
use quorate_protocol::types::NodeId;
use quorate_system::clock::{self, pause};
use quorate_system::poll::Deadline;
use quorate_system::thread::lock;

use crate::core::driver::Driver;
use crate::events::DaemonEvent;
use crate::membership::admission::{self, Admission};
use crate::membership::propose::{self, EditFailure};
use crate::network::join_handler::{JoinAttempt, JoinHandler, JoinRefusal};

/// How many nodes may be joining at once.
const UNDER_WAY_MAX: usize = 4;
/// How long a request waits for a master that accepts the edit.
const ADMITTED_WITHIN: Duration = Duration::from_secs(10);
/// The pause between attempts.
const TRY_EVERY: Duration = Duration::from_millis(100);

/// Handles join requests on this node.
#[derive(Debug)]
pub(crate) struct JoinService {
    driver: Arc<Driver>,
    under_way: AtomicUsize,
    failures: Failures,
}

impl JoinService {
    /// Admits nodes by edits through `driver`.
    pub(crate) fn new(driver: Arc<Driver>) -> Self {
        Self { driver, under_way: AtomicUsize::new(0), failures: Failures::default() }
    }

    fn decide_admission(
        &self,
        document: &Document,
        attempt: &JoinAttempt,
    ) -> Result<Admission, JoinRefusal> {
        let verdict =
            admission::decide_admission(document, attempt, &clock::wall_seconds(Duration::ZERO));
        let is_behind = || {
            let status = self.driver.status();
            status.accepted != status.committed
        };
        match verdict {
            // The invitation may be in a document that is just being committed.
            Err(JoinRefusal::Unauthenticated(_)) if is_behind() => {
                Err(JoinRefusal::Later("an edit of cluster.yaml is not committed yet".to_owned()))
            }
            verdict => verdict,
        }
    }

    /// Proposes the document with that body. None if another attempt may succeed.
    fn ask_for(
        &self,
        old: &Document,
        body: &str,
        whom: &NodeId,
    ) -> Result<Option<Document>, JoinRefusal> {
        match propose::propose_body(&self.driver, old, body, &format!("let {whom} join")) {
            Ok(document) => Ok(Some(document)),
            Err(EditFailure::Permanent(why)) => Err(JoinRefusal::Authenticated(why)),
            Err(EditFailure::Rejected(Rejection::OtherCluster | Rejection::Members(_))) => {
                Err(JoinRefusal::Authenticated("the cluster rejects this node".to_owned()))
            }
            // The master and the latest document may be known in a moment, and an edit that may
            // have been committed is then found in the document.
            Err(EditFailure::Rejected(_) | EditFailure::Unknown) => Ok(None),
        }
    }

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
                    if let Some(document) =
                        self.ask_for(&committed, &body, &attempt.request.node)?
                    {
                        return Ok((document, Admission::By(body)));
                    }
                }
                Err(JoinRefusal::Later(_)) => {}
                Err(refusal) => return Err(refusal),
            }
            // There is no notification of what another node knows, so this polls.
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
            Ok(_) | Err(JoinRefusal::Later(_)) => Ok(()),
            Err(refusal) => {
                self.failures.count(source);
                Err(refusal)
            }
        }
    }

    fn admit(&self, attempt: &JoinAttempt) -> Result<JoinAnswer, JoinRefusal> {
        if self.under_way.fetch_add(1, Ordering::SeqCst) >= UNDER_WAY_MAX {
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
}

/// How often one address may fail within [`FORGIVEN`] before it is ignored (H31).
const OF_ONE_MAX: u32 = 5;
/// The same for all addresses together.
const OF_ALL_MAX: u32 = 100;
/// Failures are forgotten after this time.
const FORGIVEN: Duration = Duration::from_secs(60);
/// How many addresses are counted separately; all others share one counter.
const SOURCES_MAX: usize = 32;

/// Recent failures per address.
#[derive(Debug, Default)]
struct Failures(Mutex<FailureCounts>);

type FailureCounts = BTreeMap<Option<IpAddr>, (u32, Deadline)>;

impl Failures {
    fn allow(&self, source: IpAddr) -> bool {
        let mut counts = lock(&self.0);
        counts.retain(|_, (_, until)| !until.has_passed());
        let all: u32 = counts.values().map(|(count, _)| count).sum();
        let of_one = counts.get(&Self::key_of(source, &counts)).map_or(0, |(count, _)| *count);
        of_one < OF_ONE_MAX && all < OF_ALL_MAX
    }

    fn count(&self, source: IpAddr) {
        let mut counts = lock(&self.0);
        let key = Self::key_of(source, &counts);
        let fresh = (0, Deadline::after(FORGIVEN));
        counts.entry(key).or_insert(fresh).0 += 1;
    }

    /// The key under which `source` is counted. `None` is that of the shared counter.
    fn key_of(source: IpAddr, counts: &FailureCounts) -> Option<IpAddr> {
        let own = Some(network_of(source));
        if counts.len() < SOURCES_MAX || counts.contains_key(&own) { own } else { None }
    }
}

/// The network of an address: whoever has one IPv6 address has 2⁶⁴ of them.
fn network_of(source: IpAddr) -> IpAddr {
    match source.to_canonical() {
        IpAddr::V6(address) => IpAddr::V6((address.to_bits() >> 64 << 64).into()),
        address @ IpAddr::V4(_) => address,
    }
}
