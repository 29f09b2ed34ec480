//! Detects the restrictions that a service manager has placed on a process, and can copy them from
//! another process to the current one.
//!
//! The restrictions are the mount namespace, the user, the capabilities and `no_new_privs`
//! (capabilities(7), setns(2), proc_pid_status(5)). A system call filter cannot be copied.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsFd;

use rustix::process::{Gid, Uid, geteuid};
use rustix::thread::{self, CapabilitySet, CapabilitySets, LinkNameSpaceType};

use crate::installation::with_paths;
use crate::procfs::status_value;

/// Fragments of the strerror(3) messages for the errors that a sandbox causes: EPERM, EACCES and
/// EROFS. The first letters of "Permission" and "Read-only" are left out, so that both upper and
/// lower case match.
const DENIALS: [&str; 3] = ["not permitted", "ermission denied", "ead-only file system"];
/// The advice for a program that the sandbox may have blocked.
pub const REMEDY: &str =
    "the daemon's unit may forbid what it does; the drop-in hooks.conf allows more: see hooks.md";

/// Returns whether this process appears to be sandboxed, as it is under quorate's systemd unit.
pub fn is_active() -> bool {
    thread::no_new_privs() == Ok(true)
}

/// Returns advice to append to the error message of a failed child program, whose last line of
/// output is `line`. The advice is empty unless the sandbox may have caused the failure.
pub fn hint(line: &str) -> String {
    let is_denied = DENIALS.iter().any(|it| line.contains(it));
    if is_denied && is_active() { format!("; {}", with_paths(REMEDY)) } else { String::new() }
}

/// Returns whether `copy` can apply the restrictions of the process `pid` to this process. For
/// that, this process must be root, and in the same PID namespace as `pid`.
pub fn may_copy(pid: i32) -> bool {
    geteuid().is_root() && shares_namespace(pid, "pid")
}

/// Irreversibly applies the restrictions of the process `pid` to this process and its future
/// children. This process must be single-threaded.
pub fn copy(pid: i32) -> io::Result<()> {
    // Read all values first, before this process changes its mounts and privileges.
    let uid = Uid::from_raw(to_id(first_status_number(pid, "Uid", 10)?)?);
    let gid = Gid::from_raw(to_id(first_status_number(pid, "Gid", 10)?)?);
    let mut groups = Vec::new();
    for number in status_numbers(pid, "Groups", 10)? {
        groups.push(Gid::from_raw(to_id(number)?));
    }
    let bounding = CapabilitySet::from_bits_retain(first_status_number(pid, "CapBnd", 16)?);
    let ambient = CapabilitySet::from_bits_retain(first_status_number(pid, "CapAmb", 16)?);
    let has_no_new_privs = first_status_number(pid, "NoNewPrivs", 10)? == 1;

    if !shares_namespace(pid, "mnt") {
        let mounts = File::open(format!("/proc/{pid}/ns/mnt"))?;
        thread::move_into_link_name_space(mounts.as_fd(), Some(LinkNameSpaceType::Mount))?;
    }

    // Drop every capability that is not in the other process's bounding set.
    for capability in single_capabilities(CapabilitySet::from_bits_retain(!bounding.bits())) {
        if thread::capability_is_in_bounding_set(capability) == Ok(true) {
            thread::remove_capability_from_bounding_set(capability)?;
        }
    }

    // Switch to the other process's user, and keep only its ambient capabilities.
    if !uid.is_root() {
        thread::set_keep_capabilities(true)?;
        thread::set_thread_groups(&groups)?;
        thread::set_thread_res_gid(gid, gid, gid)?;
        thread::set_thread_res_uid(uid, uid, uid)?;
        let sets = CapabilitySets { effective: ambient, permitted: ambient, inheritable: ambient };
        thread::set_capabilities(None, sets)?;
        for capability in single_capabilities(ambient) {
            thread::configure_capability_in_ambient_set(capability, true)?;
        }
    }

    if has_no_new_privs {
        thread::set_no_new_privs(true)?;
    }

    Ok(())
}

/// Returns the numbers in the field `name` of /proc/PID/status, which are written in base `radix`.
fn status_numbers(pid: i32, name: &str, radix: u32) -> io::Result<Vec<u64>> {
    let text = status_value(&pid.to_string(), name).ok_or(io::ErrorKind::NotFound)?;
    let parse = |word| u64::from_str_radix(word, radix).map_err(io::Error::other);
    text.split_whitespace().map(parse).collect()
}

/// Returns the first number in the field `name` of /proc/PID/status. In the fields `Uid` and `Gid`,
/// this is the real id.
fn first_status_number(pid: i32, name: &str, radix: u32) -> io::Result<u64> {
    Ok(*status_numbers(pid, name, radix)?.first().ok_or(io::ErrorKind::InvalidData)?)
}

/// Converts `number` to a user or group id.
fn to_id(number: u64) -> io::Result<u32> {
    u32::try_from(number).map_err(io::Error::other)
}

/// Splits `set` into sets of one capability each.
fn single_capabilities(set: CapabilitySet) -> impl Iterator<Item = CapabilitySet> {
    let all = (0..u64::BITS).map(|bit| CapabilitySet::from_bits_retain(1 << bit));
    all.filter(move |it| set.contains(*it))
}

/// Returns whether `pid` is in the same namespace of the type `kind`, such as `mnt`, as this
/// process.
fn shares_namespace(pid: i32, kind: &str) -> bool {
    let namespace_of = |process: &str| fs::read_link(format!("/proc/{process}/ns/{kind}")).ok();
    namespace_of(&pid.to_string()).is_some_and(|theirs| Some(theirs) == namespace_of("self"))
}
