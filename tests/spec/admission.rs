//! Tests the order in which `support::load` admits tests.

use crate::support::load::Queue;

const CAPACITY: usize = 8;

#[test]
fn a_test_waits_until_its_weight_fits_beside_the_running_tests() {
    let mut queue = Queue::new();
    let [first, second, third] = [5, 3, 4].map(|weight| queue.enter(weight));
    assert!(queue.try_start(first, CAPACITY));
    assert!(queue.try_start(second, CAPACITY));
    assert!(!queue.try_start(third, CAPACITY));

    queue.leave(second);
    assert!(!queue.try_start(third, CAPACITY));
    queue.leave(first);
    assert!(queue.try_start(third, CAPACITY));
}

#[test]
fn light_tests_overtake_a_heavy_test_only_while_they_leave_room_for_it() {
    let mut queue = Queue::new();
    let [running, heavy, light, one_too_many] = [3, 7, 1, 1].map(|weight| queue.enter(weight));
    assert!(queue.try_start(running, CAPACITY));
    assert!(!queue.try_start(heavy, CAPACITY));

    assert!(queue.try_start(light, CAPACITY));
    assert!(!queue.try_start(one_too_many, CAPACITY));

    queue.leave(running);
    assert!(queue.try_start(heavy, CAPACITY));
}
