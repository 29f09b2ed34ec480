//! Tests of `Tenants`, which tracks the processes that run under the master's lease (the
//! *tenants*), and confirms when the last of them has stopped.
//!
//! The tests drive it with these methods:
//!
//! - `start` begins a mastership, and `extend` renews its lease.
//! - `stop` ends the mastership at once, and `drain` ends it in a planned way.
//! - `gone` reports that the processes of a tenant have exited.
//! - `confirm` returns the term once no tenant of that term can still be alive.
//! - `hold_back` adds a closed *gate*, which keeps the lease from the tenants. `let_act` opens it.
//! - `task` returns the phase of the mastership, for the hardware watchdog. The phase's `limit` is
//!   the time by which all tenants must be dead: their kill deadline plus `KILL_TIME`.

use std::assert_matches;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

use quorate_node::core::tenants::MastershipPhase;
use quorate_node::core::tenants::{
    ActivationGate, LeaseSpan, LeaseUpdate, Mailbox, Mailboxes, StopTime, TENANTS_MAX, TenantId,
    Tenants,
};
use quorate_protocol::effects::StopLimit;
use quorate_protocol::timing::Timing;
use quorate_protocol::types::{Moment, Term};

/// How long it takes to kill the processes of a tenant once its kill deadline has passed.
const KILL_TIME: Duration = Duration::from_millis(100);

/// Returns the moment at `ms` milliseconds on both clocks.
fn at(ms: u64) -> Moment {
    Moment { boot_ns: ms * 1_000_000, raw_ns: ms * 1_000_000 }
}

/// Returns a lease in `term` that ends at `until` milliseconds. Its tenants are killed 500 ms
/// later.
fn span(term: u64, until: u64) -> LeaseSpan {
    LeaseSpan { term: Term(term), until: at(until), kill: at(until + 500) }
}

/// Combines the tenants with the mailboxes through which they get their updates, as the daemon
/// does.
#[derive(Default)]
struct TenantsWithMailboxes {
    tenants: Tenants,
    mailboxes: Mailboxes,
}

impl TenantsWithMailboxes {
    /// Delivers the pending updates, and returns the update in `mailbox`.
    fn read(&mut self, mailbox: &Mailbox) -> Option<LeaseUpdate> {
        self.mailboxes.deliver(&mut self.tenants);
        mailbox.take()
    }
}

impl Deref for TenantsWithMailboxes {
    type Target = Tenants;

    fn deref(&self) -> &Tenants {
        &self.tenants
    }
}

impl DerefMut for TenantsWithMailboxes {
    fn deref_mut(&mut self) -> &mut Tenants {
        &mut self.tenants
    }
}

/// Registers a new tenant at time 0, and returns its id and its mailbox.
fn join(tenants: &mut TenantsWithMailboxes) -> (TenantId, Arc<Mailbox>) {
    let mailbox = Arc::new(Mailbox::new().unwrap());
    let id = tenants.join(at(0), KILL_TIME).unwrap();
    tenants.mailboxes.insert(id, &mailbox);
    (id, mailbox)
}

/// Returns a setup with one tenant that has been granted the lease of term 7. The lease ends at
/// 1000 ms, and the tenant is killed at 1500 ms.
fn acting() -> (TenantsWithMailboxes, TenantId, Arc<Mailbox>) {
    let mut tenants = TenantsWithMailboxes::default();
    let (id, mailbox) = join(&mut tenants);
    tenants.start(span(7, 1_000));
    assert_eq!(tenants.read(&mailbox), Some(LeaseUpdate::Granted(span(7, 1_000))));
    (tenants, id, mailbox)
}

/// Promises: P6
#[test]
fn a_stop_is_confirmed_only_after_every_tenant_has_reported_that_it_is_gone() {
    let (mut tenants, first, mailbox) = acting();
    let (second, _) = join(&mut tenants);

    tenants.stop(Term(7), at(1_500), KILL_TIME);
    assert_eq!(tenants.read(&mailbox), Some(LeaseUpdate::Stop { term: Term(7), kill: at(1_500) }));
    assert_eq!(tenants.confirm(at(9_000)), None);

    tenants.gone(first, Term(7));
    assert_eq!(tenants.confirm(at(9_000)), None);

    tenants.gone(second, Term(6));
    assert_eq!(tenants.confirm(at(9_000)), None, "a report for another term is ignored");

    tenants.gone(second, Term(7));
    assert_eq!(tenants.confirm(at(9_000)), Some(Term(7)));
    assert_eq!(tenants.confirm(at(9_000)), None, "the stop is confirmed only once");
}

#[test]
fn a_stop_without_tenants_is_confirmed_at_once() {
    let mut tenants = TenantsWithMailboxes::default();
    tenants.start(span(7, 1_000));
    tenants.stop(Term(7), at(1_500), KILL_TIME);
    assert_eq!(tenants.confirm(at(0)), Some(Term(7)));
}

/// Promises: P6
#[test]
fn tenants_get_the_lease_only_after_the_activation_gate_opens() {
    let mut tenants = TenantsWithMailboxes::default();
    tenants.hold_back(ActivationGate::Watchdog);
    let (_, early) = join(&mut tenants);
    tenants.start(span(7, 1_000));
    let (_, late) = join(&mut tenants);
    tenants.extend(span(7, 2_000));

    assert!(tenants.is_held());
    assert_eq!((tenants.read(&early), tenants.read(&late)), (None, None));
    // 2600 ms is the end of the lease (2000 ms), plus 500 ms until the kill, plus `KILL_TIME` (100
    // ms).
    assert_eq!(tenants.task(KILL_TIME), MastershipPhase::Held { term: Term(7), limit: at(2_600) });

    assert_eq!(
        tenants.let_act(ActivationGate::Watchdog, Term(6)),
        None,
        "opening the gate for another term is ignored"
    );
    assert_eq!(tenants.let_act(ActivationGate::Watchdog, Term(7)), Some(span(7, 2_000)));
    let granted = Some(LeaseUpdate::Granted(span(7, 2_000)));
    assert_eq!((tenants.read(&early), tenants.read(&late)), (granted, granted));
    assert_eq!(
        tenants.task(KILL_TIME),
        MastershipPhase::Acting { term: Term(7), limit: at(2_600) }
    );
}

/// Promises: P1
/// R30
#[test]
fn tenants_wait_for_both_gates_but_the_watchdog_phase_depends_only_on_its_own() {
    let mut tenants = TenantsWithMailboxes::default();
    tenants.hold_back(ActivationGate::Watchdog);
    tenants.hold_back(ActivationGate::Fence);
    let (_, mailbox) = join(&mut tenants);
    tenants.start(span(7, 1_000));
    let both = [ActivationGate::Watchdog, ActivationGate::Fence].map(|gate| tenants.held_by(gate));
    assert_eq!(both, [Some(Term(7)); 2]);

    // Two *gates* keep the lease from the tenant: one for the hardware watchdog, and one for
    // fencing. Open only the watchdog's gate. The phase that the watchdog sees (`task`) becomes
    // `Acting`, but the tenant still gets no lease.
    assert_eq!(tenants.let_act(ActivationGate::Watchdog, Term(7)), None);
    assert_eq!(
        tenants.task(KILL_TIME),
        MastershipPhase::Acting { term: Term(7), limit: at(1_600) }
    );
    assert!(
        tenants.is_held() && tenants.read(&mailbox).is_none(),
        "the fence gate is still closed"
    );

    // The tenant gets the lease only when the second of the two gates, the one for fencing, opens
    // too.
    assert_eq!(tenants.let_act(ActivationGate::Fence, Term(7)), Some(span(7, 1_000)));
    assert_eq!(tenants.read(&mailbox), Some(LeaseUpdate::Granted(span(7, 1_000))));

    // `held_by` returns the term of the mastership that is waiting for a gate to open. After the
    // stop, no mastership is waiting at either gate.
    tenants.stop(Term(7), at(1_500), KILL_TIME);
    assert_eq!(
        [ActivationGate::Watchdog, ActivationGate::Fence].map(|gate| tenants.held_by(gate)),
        [None; 2]
    );
}

#[test]
fn a_stop_before_the_gate_has_opened_is_confirmed_at_once() {
    let mut tenants = TenantsWithMailboxes::default();
    tenants.hold_back(ActivationGate::Watchdog);
    let (_, mailbox) = join(&mut tenants);
    tenants.start(span(7, 1_000));

    tenants.stop(Term(7), at(1_500), KILL_TIME);
    assert_eq!(tenants.let_act(ActivationGate::Watchdog, Term(7)), None);
    assert_eq!(tenants.confirm(at(0)), Some(Term(7)));
    assert_eq!((tenants.read(&mailbox), tenants.is_held()), (None, false));
    assert_eq!(tenants.task(KILL_TIME), MastershipPhase::Idle);
}

#[test]
fn a_stop_order_cannot_postpone_the_kill_deadline() {
    let (mut tenants, _, _) = acting();
    // The order to stop sets a kill deadline of 9000 ms, but the lease already has one of 1500 ms,
    // and the earlier deadline applies. Killing takes another 100 ms (`KILL_TIME`), which gives the
    // limit of 1600 ms.
    tenants.stop(Term(7), at(9_000), KILL_TIME);
    assert_eq!(tenants.task(KILL_TIME), MastershipPhase::Stopping { limit: at(1_600) });
}

/// Promises: P6
#[test]
fn a_tenant_that_disconnects_counts_as_alive_until_its_latest_kill_deadline() {
    let (mut tenants, id, _) = acting();
    tenants.extend(span(7, 2_000));
    tenants.extend(span(7, 1_200));
    tenants.leave(id);
    tenants.stop(Term(7), at(100), KILL_TIME);

    // The lease was shortened from 2000 ms to 1200 ms, but the disconnected tenant may have missed
    // that update. The daemon must therefore assume 2000 ms. The kill deadline is 500 ms after
    // that, and killing takes 100 ms (`KILL_TIME`), so the tenant is certainly dead at 2600 ms.
    assert_eq!(tenants.next(), Some(at(2_600)));
    assert_eq!(tenants.confirm(at(2_599)), None);

    // The deadline of 2600 ms must have passed on both clocks. Here it has passed on the boot
    // clock, but not on the raw clock.
    let one_clock = Moment { boot_ns: at(9_000).boot_ns, raw_ns: at(2_599).raw_ns };
    assert_eq!(tenants.confirm(one_clock), None);

    assert_eq!(tenants.confirm(at(2_600)), Some(Term(7)));
    assert_eq!(tenants.next(), None);
}

/// Promises: P6
#[test]
fn a_disconnected_tenant_that_is_watched_counts_as_alive_until_reported_gone() {
    let (mut tenants, id, mailbox) = acting();
    // The tenant's connection breaks, but the daemon can still watch its processes. `disconnected`
    // simulates this case, whereas `leave` would end the watching too.
    tenants.disconnected(id);
    tenants.extend(span(7, 2_000));
    assert_eq!(tenants.read(&mailbox), None, "a disconnected tenant gets no updates");
    assert_eq!(tenants.due(id, KILL_TIME).unwrap().kill, at(1_500));

    // The daemon can still see the processes of this disconnected tenant. It waits for them to
    // exit, however long that takes, so `next` returns no deadline.
    tenants.stop(Term(7), at(1_500), KILL_TIME);
    assert_eq!(tenants.next(), None);
    assert_eq!(tenants.confirm(at(99_000)), None);

    tenants.gone(id, Term(7));
    assert_eq!(tenants.confirm(at(99_000)), Some(Term(7)));
}

#[test]
fn an_idle_tenant_is_never_granted_the_lease() {
    let mut tenants = TenantsWithMailboxes::default();
    let mailbox = Arc::new(Mailbox::new().unwrap());
    // A tenant that joins as idle occupies one of the `TENANTS_MAX` slots, but never gets the
    // lease.
    let id = tenants.join_idle(at(0), KILL_TIME).unwrap();
    tenants.mailboxes.insert(id, &mailbox);

    tenants.start(span(7, 1_000));
    tenants.extend(span(7, 2_000));
    assert_eq!((tenants.read(&mailbox), tenants.due(id, KILL_TIME)), (None, None));

    tenants.stop(Term(7), at(1_500), KILL_TIME);
    assert_eq!(tenants.confirm(at(0)), Some(Term(7)));
}

#[test]
fn a_new_tenant_gets_the_current_lease_unless_the_stop_has_begun() {
    let (mut tenants, _, _) = acting();
    tenants.extend(span(7, 2_000));
    let (_, late) = join(&mut tenants);
    assert_eq!(tenants.read(&late), Some(LeaseUpdate::Granted(span(7, 2_000))));

    tenants.stop(Term(7), at(1_500), KILL_TIME);
    let (_, later) = join(&mut tenants);
    assert_eq!(tenants.read(&later), None);
}

#[test]
fn a_slow_tenant_reads_only_the_newest_lease_and_never_misses_the_grant() {
    let (mut tenants, _, mailbox) = acting();
    for second in 2..9 {
        tenants.extend(span(7, second * 1_000));
    }
    assert_eq!(tenants.read(&mailbox), Some(LeaseUpdate::Extended(span(7, 8_000))));

    // The lease is extended before this tenant has read its first update. It therefore gets a
    // single `Granted` with the extended lease, and no `Extended`.
    let (_, unread) = join(&mut tenants);
    tenants.extend(span(7, 9_000));
    assert_eq!(tenants.read(&unread), Some(LeaseUpdate::Granted(span(7, 9_000))));
}

#[test]
fn the_number_of_tenants_is_limited_and_a_slot_is_freed_at_the_kill_deadline() {
    let (mut tenants, first, _) = acting();
    for _ in 1..TENANTS_MAX {
        join(&mut tenants);
    }
    assert_eq!(tenants.join(at(0), KILL_TIME), None);

    tenants.leave(first);
    assert_eq!(tenants.join(at(1_599), KILL_TIME), None, "the tenant that left may still be alive");
    assert!(tenants.join(at(1_600), KILL_TIME).is_some());
}

/// Promises: P6
/// R32
#[test]
fn tenants_may_not_continue_in_a_term_after_the_stop_order() {
    let (mut tenants, id, mailbox) = acting();
    assert!(tenants.may_go_on(Term(7)) && !tenants.may_go_on(Term(6)));

    tenants.stop(Term(7), at(1_200), KILL_TIME);
    assert!(!tenants.may_go_on(Term(7)));
    assert_eq!(tenants.read(&mailbox), Some(LeaseUpdate::Stop { term: Term(7), kill: at(1_200) }));

    assert_eq!(tenants.confirm(at(900)), None);
    tenants.gone(id, Term(7));
    assert_eq!(tenants.confirm(at(900)), Some(Term(7)));
}

/// R83
#[test]
fn in_a_planned_stop_each_tenant_gets_its_own_time_and_hooks_stop_last() {
    let term = Term(1);
    let timing = Timing::DEFAULT;
    let second = Duration::from_secs(1);
    let at = |seconds| Moment::default().after(second * seconds);

    // Register three tenants: one that requests no time to stop, a program that needs 60 s to stop,
    // and the hooks, which need 30 s more after the program has stopped.
    let mut tenants = TenantsWithMailboxes::default();
    let mut join_with = |stop_time: Option<StopTime>| {
        let (id, mailbox) = join(&mut tenants);
        tenants.set_stop_time(id, stop_time);
        (id, mailbox)
    };
    let (plain, plain_mailbox) = join_with(None);
    let (slow, slow_mailbox) = join_with(Some(StopTime::Program(second * 60)));
    let (hooks, hooks_mailbox) = join_with(Some(StopTime::Hooks(second * 30)));

    tenants.start(LeaseSpan { term, until: at(3), kill: at(4) });
    assert_matches!(tenants.read(&hooks_mailbox), Some(LeaseUpdate::Granted(_)));
    assert_eq!(tenants.stop_time(), second * 90);

    // A tenant that has not requested time to stop gets an immediate `Stop` instead of a `Drain`.
    tenants.drain(term, at(4), None, &timing, at(1));
    assert_eq!(
        tenants.read(&plain_mailbox),
        Some(LeaseUpdate::Stop { term, kill: at(1).after(timing.stop()) })
    );
    tenants.gone(plain, term);

    // The planned stop began at 1 s, and the slow program may take 60 s, so its kill deadline is 61
    // s. At 60 s it is still running. The hooks are stopped only after the program, so their lease
    // is extended in the meantime.
    tenants.drain(term, at(63), None, &timing, at(60));
    assert_eq!(tenants.read(&slow_mailbox), Some(LeaseUpdate::Drain { term, kill: at(61) }));
    assert_matches!(tenants.read(&hooks_mailbox), Some(LeaseUpdate::Extended(_)));

    // The hooks are stopped after the last program is gone.
    tenants.gone(slow, term);
    assert_eq!(tenants.confirm(at(60)), None);
    assert_eq!(tenants.read(&hooks_mailbox), Some(LeaseUpdate::Drain { term, kill: at(63) }));
    tenants.gone(hooks, term);
    assert_eq!(tenants.confirm(at(61)), Some(term));
}

/// R88
#[test]
fn the_watchdog_limit_follows_the_lease_during_a_planned_stop() {
    let term = Term(1);
    let timing = Timing::DEFAULT;
    let at = |seconds| Moment::default().after(Duration::from_secs(seconds));
    let mut tenants = TenantsWithMailboxes::default();
    tenants.start(LeaseSpan { term, until: at(3), kill: at(4) });

    // The planned stop must finish by 6 s, but the hardware watchdog ignores that. Its `limit`
    // depends only on `kill`, the kill deadline of the lease, which is 4 s at first and 9 s after a
    // renewal.
    for kill in [at(4), at(9)] {
        tenants.drain(term, kill, Some(StopLimit::All(at(6))), &timing, at(1));
        let limit = kill.after(timing.kill());
        assert_eq!(tenants.task(timing.kill()), MastershipPhase::Stopping { limit });
    }
}
