//! Tests of the limit on open files that the daemon requests.

use quorate_system::rlimit::{FILES_WANTED, soft_limit};
use rustix::process::Rlimit;

/// F109
#[test]
fn the_limit_is_raised_up_to_the_hard_limit_and_never_lowered() {
    let raised = |current, maximum| soft_limit(Rlimit { current, maximum });
    assert_eq!(raised(Some(16), Some(1 << 19)), Some(FILES_WANTED));
    assert_eq!(raised(Some(16), Some(100)), Some(100));
    assert_eq!(raised(Some(16), None), Some(FILES_WANTED));
    assert_eq!(raised(Some(9000), Some(9000)), Some(9000));
    assert_eq!(raised(None, None), None);
}
