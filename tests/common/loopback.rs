//! Addresses on the loopback interface that no other test uses.

use std::os::unix::fs::MetadataExt;
use std::sync::atomic::{AtomicU32, Ordering};

/// Clusters made by this process so far: each listens at ports of its own.
static MADE: AtomicU32 = AtomicU32::new(0);

/// An address that nobody else on this machine uses, also while it is closed.
pub fn unused_address() -> String {
    loopback_addresses(1).remove(0)
}

/// Several of them, with one port. It is below the range from which Linux takes ports for `:0` and
/// for connections (ip(7), `ip_local_port_range`): once closed, those may go to any socket.
pub fn loopback_addresses(count: usize) -> Vec<String> {
    // One test runs this program again, always as process 1 of a new namespace.
    let namespace = std::fs::metadata("/proc/self/ns/pid").map_or(0, |it| it.ino());
    let own = namespace + u64::from(std::process::id());
    let [high, low] = [(own >> 8) % 254 + 1, own % 256];
    let port = 10_000 + MADE.fetch_add(1, Ordering::Relaxed);
    (1..=count).map(|host| format!("127.{high}.{low}.{host}:{port}")).collect()
}
