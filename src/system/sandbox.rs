//! The restrictions that a service manager has put on a process, and taking them on: its view of
//! the file system, its user, its capabilities and `no_new_privs` (capabilities(7), setns(2),
//! proc_pid_status(5)). A filter of system calls cannot be copied.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsFd;

use rustix::process::{Gid, Uid, geteuid};
use rustix::thread::{self, CapabilitySet, CapabilitySets, LinkNameSpaceType};

use crate::installation::with_paths;
use crate::procfs::status_value;

/// The errors that a sandbox causes: EPERM, EACCES and EROFS, as strerror(3) words them.
const DENIALS: [&str; 3] = ["not permitted", "ermission denied", "ead-only file system"];
pub const REMEDY: &str =
    "the daemon's unit may forbid what it does; the drop-in hooks.conf allows more: see hooks.md";

/// Whether this process is restricted as by the shipped systemd unit.
pub fn is_active() -> bool {
    thread::no_new_privs() == Ok(true)
}

/// What to add to the last `line` of a program of this process that has failed.
pub fn hint(line: &str) -> String {
    let is_denied = DENIALS.iter().any(|it| line.contains(it));
    if is_denied && is_active() { format!("; {}", with_paths(REMEDY)) } else { String::new() }
}

/// Whether this process is root, and sees the processes that `pid` sees.
pub fn may_copy(pid: i32) -> bool {
    geteuid().is_root() && shares_namespace(pid, "pid")
}

/// Puts the restrictions of `pid` on this process and its children, for good. It must have one
/// thread only.
pub fn copy(pid: i32) -> io::Result<()> {
    let numbers = |name, radix| -> io::Result<Vec<u64>> {
        let text = status_value(&pid.to_string(), name).ok_or(io::ErrorKind::NotFound)?;
        let parse = |word| u64::from_str_radix(word, radix).map_err(io::Error::other);
        text.split_whitespace().map(parse).collect()
    };
    let first = |name, radix| -> io::Result<u64> {
        Ok(*numbers(name, radix)?.first().ok_or(io::ErrorKind::InvalidData)?)
    };
    let id = |number| u32::try_from(number).map_err(io::Error::other);
    let uid = Uid::from_raw(id(first("Uid", 10)?)?);
    let gid = Gid::from_raw(id(first("Gid", 10)?)?);
    let groups = numbers("Groups", 10)?.into_iter().map(|it| id(it).map(Gid::from_raw));
    let groups = groups.collect::<io::Result<Vec<_>>>()?;
    let bounding = CapabilitySet::from_bits_retain(first("CapBnd", 16)?);
    let ambient = CapabilitySet::from_bits_retain(first("CapAmb", 16)?);
    let has_no_new_privs = first("NoNewPrivs", 10)? == 1;
    if !shares_namespace(pid, "mnt") {
        let mounts = File::open(format!("/proc/{pid}/ns/mnt"))?;
        thread::move_into_link_name_space(mounts.as_fd(), Some(LinkNameSpaceType::Mount))?;
    }
    for capability in each(CapabilitySet::from_bits_retain(!bounding.bits())) {
        if thread::capability_is_in_bounding_set(capability) == Ok(true) {
            thread::remove_capability_from_bounding_set(capability)?;
        }
    }
    if !uid.is_root() {
        thread::set_keep_capabilities(true)?;
        thread::set_thread_groups(&groups)?;
        thread::set_thread_res_gid(gid, gid, gid)?;
        thread::set_thread_res_uid(uid, uid, uid)?;
        let sets = CapabilitySets { effective: ambient, permitted: ambient, inheritable: ambient };
        thread::set_capabilities(None, sets)?;
        for capability in each(ambient) {
            thread::configure_capability_in_ambient_set(capability, true)?;
        }
    }
    if has_no_new_privs {
        thread::set_no_new_privs(true)?;
    }
    Ok(())
}

fn each(set: CapabilitySet) -> impl Iterator<Item = CapabilitySet> {
    let all = (0..u64::BITS).map(|bit| CapabilitySet::from_bits_retain(1 << bit));
    all.filter(move |it| set.contains(*it))
}

fn shares_namespace(pid: i32, kind: &str) -> bool {
    let of = |who: &str| fs::read_link(format!("/proc/{who}/ns/{kind}")).ok();
    of(&pid.to_string()).is_some_and(|theirs| Some(theirs) == of("self"))
}
