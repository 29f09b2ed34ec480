//! Sample status and event reports for use in tests.

use std::collections::BTreeMap;

use quorate_wire::control::{
    EventReport, LinkState, MasterReport, PeerReport, PositionReport, QuorumReport, RoomReport,
    SCHEMA, SaidReport, StatusReport,
};
use quorate_wire::findings::SelfReport;

/// The term and version of the cluster configuration on all sample nodes.
const POSITION: PositionReport = PositionReport { term: 12, version: 9 };

/// Returns the status of bravo as a follower of alpha, in a healthy cluster of three nodes.
pub fn follower() -> StatusReport {
    StatusReport {
        schema: SCHEMA,
        node: "bravo".into(),
        storage: "00".repeat(16),
        version: "0.1.0".into(),
        summary: None,
        released: false,
        findings: Vec::new(),
        member: Some("voter".into()),
        vote_ready: Some(true),
        machines: Vec::new(),
        relays: Vec::new(),
        watchdog_armed: false,
        cluster: "shop".into(),
        cluster_id: "7d".repeat(16),
        generation: 1,
        role: "follower".into(),
        term: 12,
        master: Some(MasterReport {
            id: "alpha".into(),
            address: "10.0.0.1:9901".into(),
            term: 12,
            known: "direct".into(),
        }),
        since_ms: 11_520_000,
        reason: "known from its heartbeat".into(),
        changes: 3,
        acting_left_ms: None,
        lease_left_ms: None,
        promised_to: Some("alpha".into()),
        promise_left_ms: Some(3_600),
        quiet_left_ms: None,
        hold_off_left_ms: None,
        storage_failed: false,
        withdrawn: None,
        room: None,
        quorum: QuorumReport { ok: true, have: 3, need: 2 },
        accepted: POSITION,
        committed: POSITION,
        revision: 7,
        dead_after_ms: 4_000,
        heartbeat_ms: 500,
        promise_ms: 4_000,
        promise_reason: None,
        peers: vec![peer("alpha"), peer("charlie")],
        blockers: vec![],
        ranking: quorate_wire::control::RankingReport::default(),
        objections: vec![],
        health: None,
        freshness: None,
        watchdog: None,
        overrides: vec![],
        newcomers: Vec::new(),
        identity_problems: Vec::new(),
        needs_restart: Vec::new(),
        suspended: None,
        forced: None,
        stopping: None,
        awaits_copy: false,
        not_undone: Vec::new(),
        awaited: Vec::new(),
        unfenced: Vec::new(),
        uncontained: 0,
        missing_programs: Vec::new(),
        failing_programs: Default::default(),
        services: Vec::new(),
        monitoring: None,
        core_age_ms: 3,
        pid: 4711,
        uptime_ms: 12_000_000,
    }
}

/// Returns the disk space report of a node whose disk is full.
pub fn full_disk() -> RoomReport {
    let refusal = Some("cannot write a new state: No space left on device".into());
    let scarcity = Some("only 0 KiB are free".into());
    RoomReport { free_bytes: 0, free_files: None, scarcity, refusal }
}

/// Returns the status of bravo as the master of a healthy cluster of three nodes.
pub fn master() -> StatusReport {
    StatusReport {
        role: "master".into(),
        master: Some(MasterReport {
            id: "bravo".into(),
            address: "10.0.0.2:9901".into(),
            term: 12,
            known: "own".into(),
        }),
        reason: "elected here".into(),
        acting_left_ms: Some(2_700),
        lease_left_ms: Some(3_550),
        promised_to: None,
        promise_left_ms: None,
        peers: vec![peer("alpha"), peer("charlie")]
            .into_iter()
            .map(|peer| PeerReport { follows: Some("bravo".into()), ..peer })
            .collect(),
        ..follower()
    }
}

/// Returns the status of bravo when neither of its two peers is reachable.
pub fn alone() -> StatusReport {
    let silent = |id| PeerReport {
        heard: false,
        hears_us: None,
        last_heard_ms: Some(12_345),
        streak_ms: None,
        round_trip_us: None,
        follows: None,
        link: "connection refused".into(),
        link_state: LinkState::Refused,
        ..peer(id)
    };

    StatusReport {
        role: "candidate".into(),
        master: None,
        since_ms: 8_100,
        reason: "it fell silent".into(),
        promised_to: None,
        promise_left_ms: None,
        quorum: QuorumReport { ok: false, have: 1, need: 2 },
        peers: vec![silent("alpha"), silent("charlie")],
        blockers: vec!["only 1 voter would remain reachable, 2 are needed".into()],
        ..follower()
    }
}

/// Returns the report on a voter that is reachable in both directions, while alpha is master.
pub fn peer(id: &str) -> PeerReport {
    PeerReport {
        id: id.into(),
        address: format!("{id}.example.net:9901"),
        role: "voter".into(),
        heard: true,
        hears_us: Some(true),
        last_heard_ms: Some(85),
        streak_ms: Some(100_000),
        round_trip_us: Some(310),
        position: Some(POSITION),
        term: Some(12),
        vote_ready: Some(true),
        hold_off_left_ms: None,
        follows: (id != "alpha").then(|| "alpha".into()),
        hears: vec!["bravo".into()],
        clock_deviant: false,
        clock: None,
        healthy: Some(true),
        freshness: None,
        link: "connected".into(),
        link_state: LinkState::Connected,
        dials: None,
        dial_failure: None,
        said: SaidReport::default(),
    }
}

/// Returns the event that bravo logs when it wins an election.
pub fn elected() -> EventReport {
    EventReport {
        schema: SCHEMA,
        seq: 4,
        time: "2026-01-02T03:04:05.678Z".into(),
        uptime_ms: 5_000,
        node: "bravo".into(),
        term: 12,
        code: "elected".into(),
        level: "info".into(),
        reason: None,
        change: None,
        refusals: BTreeMap::new(),
        positions: Vec::new(),
        previous_write: None,
        lost: 0,
        message: "MASTER of term 12".into(),
    }
}

/// Adds the diagnostic findings to `status`, assuming that the other nodes report no problem.
pub fn assessed(mut status: StatusReport) -> StatusReport {
    let findings = quorate_assessment::disk(&status, None).into_iter().collect();
    let own = (status.node.clone(), SelfReport { findings, ..SelfReport::default() });
    let peers = status.peers.iter().map(|peer| (peer.id.clone(), SelfReport::default()));
    let reports = peers.chain([own]).collect();

    quorate_assessment::assess(&mut status, &reports, &[]);
    status
}
