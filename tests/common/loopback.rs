//! Addresses on the loopback interface that no other test uses.

use std::os::unix::fs::MetadataExt;
use std::sync::atomic::{AtomicU32, Ordering};

/// The number of ports that this process has handed out. Each test cluster gets its own port.
static PORTS_USED: AtomicU32 = AtomicU32::new(0);

/// Returns a loopback address that no other process uses, even while nothing listens on it.
pub fn unused_address() -> String {
    loopback_addresses(1).remove(0)
}

/// Returns `count` unused loopback addresses that all have the same port.
///
/// The port is below the ephemeral range (ip(7), `ip_local_port_range`). An ephemeral port would
/// not be safe, because Linux could assign it to another socket as soon as the test closes it.
pub fn loopback_addresses(count: usize) -> Vec<String> {
    // Derive the two middle bytes of the IP addresses from the process id, so that each test
    // process has its own addresses. One test reruns this binary in a new PID namespace, where the
    // process id is always 1, so mix in the namespace's id too.
    let namespace = std::fs::metadata("/proc/self/ns/pid").map_or(0, |it| it.ino());
    let process_key = namespace + u64::from(std::process::id());
    let high = (process_key >> 8) % 254 + 1;
    let low = process_key % 256;

    let port = 10_000 + PORTS_USED.fetch_add(1, Ordering::Relaxed);
    (1..=count).map(|host| format!("127.{high}.{low}.{host}:{port}")).collect()
}
