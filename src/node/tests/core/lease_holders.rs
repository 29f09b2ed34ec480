//! The programs that act under mastership besides the daemon, and when the last of them is gone.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

use quorate_node::core::lease_holders::MastershipPhase;
use quorate_node::core::lease_holders::{
    ActivationGate, HOLDERS_MAX, HolderId, LeaseHolders, LeaseSpan, LeaseUpdate, Mailbox,
    Mailboxes, StopTime,
};
use quorate_protocol::effects::StopLimit;
use quorate_protocol::timing::Timing;
use quorate_protocol::types::{Moment, Term};

const KILL_TIME: Duration = Duration::from_millis(100);

fn at(ms: u64) -> Moment {
    Moment { boot_ns: ms * 1_000_000, raw_ns: ms * 1_000_000 }
}

fn span(term: u64, until: u64) -> LeaseSpan {
    LeaseSpan { term: Term(term), until: at(until), kill: at(until + 500) }
}

/// Holders with their mailboxes, as the driver has them.
#[derive(Default)]
struct Connected {
    holders: LeaseHolders,
    mailboxes: Mailboxes,
}

impl Connected {
    fn read(&mut self, mailbox: &Mailbox) -> Option<LeaseUpdate> {
        self.mailboxes.deliver(&mut self.holders);
        mailbox.take()
    }
}

impl Deref for Connected {
    type Target = LeaseHolders;

    fn deref(&self) -> &LeaseHolders {
        &self.holders
    }
}

impl DerefMut for Connected {
    fn deref_mut(&mut self) -> &mut LeaseHolders {
        &mut self.holders
    }
}

fn join(holders: &mut Connected) -> (HolderId, Arc<Mailbox>) {
    let mailbox = Arc::new(Mailbox::new().unwrap());
    let id = holders.join(at(0), KILL_TIME).unwrap();
    holders.mailboxes.insert(id, &mailbox);
    (id, mailbox)
}

/// Holders of term 7, which runs until 1000 ms and is killed at 1500 ms.
fn acting() -> (Connected, HolderId, Arc<Mailbox>) {
    let mut holders = Connected::default();
    let (id, mailbox) = join(&mut holders);
    holders.start(span(7, 1_000));
    assert_eq!(holders.read(&mailbox), Some(LeaseUpdate::Granted(span(7, 1_000))));
    (holders, id, mailbox)
}

/// Promises: P6
#[test]
fn a_stop_is_confirmed_only_when_every_holder_said_gone() {
    let (mut holders, one, mailbox) = acting();
    let (other, _) = join(&mut holders);
    holders.stop(Term(7), at(1_500), KILL_TIME);
    assert_eq!(holders.read(&mailbox), Some(LeaseUpdate::Stop { term: Term(7), kill: at(1_500) }));
    assert_eq!(holders.confirm(at(9_000)), None);
    holders.gone(one, Term(7));
    assert_eq!(holders.confirm(at(9_000)), None);
    holders.gone(other, Term(6));
    assert_eq!(holders.confirm(at(9_000)), None, "that was another term");
    holders.gone(other, Term(7));
    assert_eq!(holders.confirm(at(9_000)), Some(Term(7)));
    assert_eq!(holders.confirm(at(9_000)), None, "once");
}

#[test]
fn a_stop_without_holders_is_confirmed_at_once() {
    let mut holders = Connected::default();
    holders.start(span(7, 1_000));
    holders.stop(Term(7), at(1_500), KILL_TIME);
    assert_eq!(holders.confirm(at(0)), Some(Term(7)));
}

/// Promises: P6
#[test]
fn who_is_held_back_acts_only_once_it_is_let() {
    let mut holders = Connected::default();
    holders.hold_back(ActivationGate::Watchdog);
    let (_, early) = join(&mut holders);
    holders.start(span(7, 1_000));
    let (_, late) = join(&mut holders);
    holders.extend(span(7, 2_000));
    assert!(holders.is_held());
    assert_eq!((holders.read(&early), holders.read(&late)), (None, None));
    assert_eq!(holders.task(KILL_TIME), MastershipPhase::Held { term: Term(7), limit: at(2_600) });
    assert_eq!(holders.let_act(ActivationGate::Watchdog, Term(6)), None, "that was another term");
    assert_eq!(holders.let_act(ActivationGate::Watchdog, Term(7)), Some(span(7, 2_000)));
    let granted = Some(LeaseUpdate::Granted(span(7, 2_000)));
    assert_eq!((holders.read(&early), holders.read(&late)), (granted, granted));
    assert_eq!(
        holders.task(KILL_TIME),
        MastershipPhase::Acting { term: Term(7), limit: at(2_600) }
    );
}

/// Promises: P1
/// R30
#[test]
fn of_two_gates_both_have_to_open_and_the_watchdog_sees_its_own() {
    let mut holders = Connected::default();
    holders.hold_back(ActivationGate::Watchdog);
    holders.hold_back(ActivationGate::Fence);
    let (_, mailbox) = join(&mut holders);
    holders.start(span(7, 1_000));
    let both = [ActivationGate::Watchdog, ActivationGate::Fence].map(|gate| holders.held_by(gate));
    assert_eq!(both, [Some(Term(7)); 2]);
    assert_eq!(holders.let_act(ActivationGate::Watchdog, Term(7)), None);
    assert_eq!(
        holders.task(KILL_TIME),
        MastershipPhase::Acting { term: Term(7), limit: at(1_600) }
    );
    assert!(holders.is_held() && holders.read(&mailbox).is_none(), "the fence is shut");
    assert_eq!(holders.let_act(ActivationGate::Fence, Term(7)), Some(span(7, 1_000)));
    assert_eq!(holders.read(&mailbox), Some(LeaseUpdate::Granted(span(7, 1_000))));
    holders.stop(Term(7), at(1_500), KILL_TIME);
    assert_eq!(
        [ActivationGate::Watchdog, ActivationGate::Fence].map(|gate| holders.held_by(gate)),
        [None; 2]
    );
}

#[test]
fn a_stop_before_anybody_was_let_act_is_confirmed_at_once() {
    let mut holders = Connected::default();
    holders.hold_back(ActivationGate::Watchdog);
    let (_, mailbox) = join(&mut holders);
    holders.start(span(7, 1_000));
    holders.stop(Term(7), at(1_500), KILL_TIME);
    assert_eq!(holders.let_act(ActivationGate::Watchdog, Term(7)), None);
    assert_eq!(holders.confirm(at(0)), Some(Term(7)));
    assert_eq!((holders.read(&mailbox), holders.is_held()), (None, false));
    assert_eq!(holders.task(KILL_TIME), MastershipPhase::Idle);
}

#[test]
fn what_is_told_to_end_may_not_live_longer_than_it_might_before() {
    let (mut holders, _, _) = acting();
    holders.stop(Term(7), at(9_000), KILL_TIME);
    assert_eq!(holders.task(KILL_TIME), MastershipPhase::Stopping { limit: at(1_600) });
}

/// Promises: P6
#[test]
fn a_holder_that_broke_off_counts_as_alive_until_it_is_surely_killed() {
    let (mut holders, id, _) = acting();
    holders.extend(span(7, 2_000));
    holders.extend(span(7, 1_200));
    holders.leave(id);
    holders.stop(Term(7), at(100), KILL_TIME);
    // It may never have heard of the shorter end.
    assert_eq!(holders.next(), Some(at(2_600)));
    assert_eq!(holders.confirm(at(2_599)), None);
    let one_clock = Moment { boot_ns: at(9_000).boot_ns, raw_ns: at(2_599).raw_ns };
    assert_eq!(holders.confirm(one_clock), None);
    assert_eq!(holders.confirm(at(2_600)), Some(Term(7)));
    assert_eq!(holders.next(), None);
}

/// Promises: P6
#[test]
fn a_holder_that_is_mourned_lives_until_it_is_said_to_be_gone() {
    let (mut holders, id, mailbox) = acting();
    holders.disconnected(id);
    holders.extend(span(7, 2_000));
    assert_eq!(holders.read(&mailbox), None, "it would not hear it");
    assert_eq!(holders.due(id, KILL_TIME).unwrap().kill, at(1_500));
    holders.stop(Term(7), at(1_500), KILL_TIME);
    assert_eq!(holders.next(), None);
    assert_eq!(holders.confirm(at(99_000)), None);
    holders.gone(id, Term(7));
    assert_eq!(holders.confirm(at(99_000)), Some(Term(7)));
}

#[test]
fn who_has_only_a_place_is_granted_nothing() {
    let mut holders = Connected::default();
    let mailbox = Arc::new(Mailbox::new().unwrap());
    let id = holders.join_idle(at(0), KILL_TIME).unwrap();
    holders.mailboxes.insert(id, &mailbox);
    holders.start(span(7, 1_000));
    holders.extend(span(7, 2_000));
    assert_eq!((holders.read(&mailbox), holders.due(id, KILL_TIME)), (None, None));
    holders.stop(Term(7), at(1_500), KILL_TIME);
    assert_eq!(holders.confirm(at(0)), Some(Term(7)));
}

#[test]
fn a_holder_that_comes_during_a_mastership_is_granted_what_is_left_and_nothing_after_its_stop() {
    let (mut holders, _, _) = acting();
    holders.extend(span(7, 2_000));
    let (_, late) = join(&mut holders);
    assert_eq!(holders.read(&late), Some(LeaseUpdate::Granted(span(7, 2_000))));
    holders.stop(Term(7), at(1_500), KILL_TIME);
    let (_, later) = join(&mut holders);
    assert_eq!(holders.read(&later), None);
}

#[test]
fn a_slow_holder_reads_the_newest_extension_and_a_grant_it_never_read() {
    let (mut holders, _, mailbox) = acting();
    (2..9).for_each(|second| holders.extend(span(7, second * 1_000)));
    assert_eq!(holders.read(&mailbox), Some(LeaseUpdate::Extended(span(7, 8_000))));
    let (_, unread) = join(&mut holders);
    holders.extend(span(7, 9_000));
    assert_eq!(holders.read(&unread), Some(LeaseUpdate::Granted(span(7, 9_000))));
}

#[test]
fn there_is_room_for_so_many_and_the_surely_dead_leave_theirs() {
    let (mut holders, first, _) = acting();
    for _ in 1..HOLDERS_MAX {
        join(&mut holders);
    }
    assert_eq!(holders.join(at(0), KILL_TIME), None);
    holders.leave(first);
    assert_eq!(holders.join(at(1_599), KILL_TIME), None, "it may live still");
    assert!(holders.join(at(1_600), KILL_TIME).is_some());
}

/// Promises: P6
/// R32
#[test]
fn once_told_to_end_nothing_goes_on_in_that_term() {
    let (mut holders, one, mailbox) = acting();
    assert!(holders.may_go_on(Term(7)) && !holders.may_go_on(Term(6)));
    holders.stop(Term(7), at(1_200), KILL_TIME);
    assert!(!holders.may_go_on(Term(7)));
    assert_eq!(holders.read(&mailbox), Some(LeaseUpdate::Stop { term: Term(7), kill: at(1_200) }));
    assert_eq!(holders.confirm(at(900)), None);
    holders.gone(one, Term(7));
    assert_eq!(holders.confirm(at(900)), Some(Term(7)));
}

/// R83
#[test]
fn in_a_planned_end_each_holder_gets_its_own_time_and_hooks_follow_slow_programs() {
    let term = Term(1);
    let timing = Timing::DEFAULT;
    let second = Duration::from_secs(1);
    let at = |seconds| Moment::default().after(second * seconds);
    let mut holders = Connected::default();
    let times = [None, Some(StopTime::Program(second * 60)), Some(StopTime::Hooks(second * 30))];
    let [plain, slow, hooks] = times.map(|stop_time| {
        let (id, mailbox) = join(&mut holders);
        holders.set_stop_time(id, stop_time);
        (id, mailbox)
    });
    holders.start(LeaseSpan { term, until: at(3), kill: at(4) });
    assert!(matches!(holders.read(&hooks.1), Some(LeaseUpdate::Granted(_))));
    assert_eq!(holders.stop_time(), second * 90);
    holders.drain(term, at(4), None, &timing, at(1));
    assert_eq!(
        holders.read(&plain.1),
        Some(LeaseUpdate::Stop { term, kill: at(1).after(timing.stop()) })
    );
    holders.gone(plain.0, term);
    holders.drain(term, at(63), None, &timing, at(60));
    assert_eq!(holders.read(&slow.1), Some(LeaseUpdate::Drain { term, kill: at(61) }));
    assert!(matches!(holders.read(&hooks.1), Some(LeaseUpdate::Extended(_))));
    holders.gone(slow.0, term);
    assert_eq!(holders.confirm(at(60)), None);
    assert_eq!(holders.read(&hooks.1), Some(LeaseUpdate::Drain { term, kill: at(63) }));
    holders.gone(hooks.0, term);
    assert_eq!(holders.confirm(at(61)), Some(term));
}

/// R88
#[test]
fn the_watchdog_follows_the_lease_during_a_planned_end() {
    let term = Term(1);
    let timing = Timing::DEFAULT;
    let at = |seconds| Moment::default().after(Duration::from_secs(seconds));
    let mut holders = Connected::default();
    holders.start(LeaseSpan { term, until: at(3), kill: at(4) });
    for kill in [at(4), at(9)] {
        holders.drain(term, kill, Some(StopLimit::All(at(6))), &timing, at(1));
        let limit = kill.after(timing.kill());
        assert_eq!(holders.task(timing.kill()), MastershipPhase::Stopping { limit });
    }
}
