//! Identifies the current machine and state directory, so that a state that was copied or moved can
//! be detected. Whether such a state may be used is decided by `load_state` and by the operator.
//!
//! | value | when it changes | result |
//! |---|---|---|
//! | /etc/machine-id | the disk is in another machine, or a clone got an id of its own | suspect |
//! | the firmware's product id | a clone of a virtual machine that kept its machine-id | suspect |
//! | inode of the directory | it was copied, or restored file by file | suspect |
//! | device number | at any reboot | ignored |
//!
//! Restoring a snapshot of the whole file system changes none of these values. The other nodes
//! detect that case (R54). The generation id of a virtual machine cannot be used, because Linux
//! does not expose it to programs.
//!
//! A value is ignored in these cases:
//!
//! - It is unreadable, or was unreadable when the values were recorded. Containers have no
//!   machine-id. Only root can read the product id, and the daemon's user may change.
//! - The machine-id is valid only for the current boot. If /etc is read-only, systemd creates such
//!   an id in /run and mounts it over the file (machine-id(5)).
//! - The inode is on a file system that does not keep inodes stable.

use std::path::Path;

use quorate_disk::state_dir::StateDir;
use quorate_protocol::types::StorageId;
use quorate_settings::config_files;
use quorate_wire::codec::hash_of;
use quorate_wire::state_metadata::Binding;
use rustix::fs::fstatfs;

const MACHINE_FILE: &str = "/etc/machine-id";
/// The file in which systemd stores a temporary machine-id for the current boot, if it has created
/// one.
const BOOT_FILE: &str = "/run/machine-id";
const PRODUCT_FILE: &str = "/sys/class/dmi/id/product_uuid";

/// The `statfs` magic numbers of the file systems on which a directory keeps its inode across
/// reboots: ext2 to ext4, XFS, Btrfs, F2FS, ZFS, bcachefs.
const STEADY_FILE_SYSTEMS: [u64; 6] =
    [0xef53, 0x5846_5342, 0x9123_683e, 0xf2f5_2010, 0x2fc1_2fc1, 0xca45_1a4e];

/// A machine id or product id is stored as a hash, which is truncated to this many hex digits. An
/// id that is shorter than this is invalid.
const DIGITS: usize = 32;

/// Returns the values that bind the disk `storage` to the current machine and to `directory`.
pub fn here(directory: &StateDir, storage: StorageId) -> Binding {
    // A missing or unreadable file is not an error. Its value is simply unknown.
    let read = |file: &str| config_files::read_if_there(Path::new(file)).ok().flatten();
    let temporary_id = read(BOOT_FILE);
    let hashed = |file: &str| {
        let text = read(file)?;
        let is_temporary = Some(&text) == temporary_id.as_ref();
        if is_temporary { None } else { hash_id(file, storage, text.trim()) }
    };

    let is_steady = fstatfs(directory).is_ok_and(|found| {
        u64::try_from(found.f_type).is_ok_and(|kind| STEADY_FILE_SYSTEMS.contains(&kind))
    });
    Binding {
        machine: hashed(MACHINE_FILE),
        product: hashed(PRODUCT_FILE),
        inode: is_steady.then(|| directory.inode()),
    }
}

/// Returns a hash of `id`, which was read from `file`. Only a hash is stored, because a machine id
/// is confidential. Returns `None` if `id` is a placeholder, such as `uninitialized` or all zeros.
fn hash_id(file: &str, storage: StorageId, id: &str) -> Option<String> {
    let is_all_zeros = id.bytes().all(|byte| byte == b'0' || byte == b'-');
    if id.len() < DIGITS || is_all_zeros {
        return None;
    }

    let mut hash = hash_of(format!("{file}\n{storage}\n{id}").as_bytes()).to_string();
    hash.truncate(DIGITS);
    Some(hash)
}

/// Describes each value that is known in both bindings and differs between them.
pub fn differences(then: &Binding, now: &Binding) -> Vec<&'static str> {
    fn differ<T: PartialEq>(then: Option<&T>, now: Option<&T>) -> bool {
        then.zip(now).is_some_and(|(then, now)| then != now)
    }

    let mut found = Vec::new();
    if differ(then.machine.as_ref(), now.machine.as_ref()) {
        found.push("another machine-id");
    }
    if differ(then.product.as_ref(), now.product.as_ref()) {
        found.push("another product id of the machine");
    }
    if differ(then.inode.as_ref(), now.inode.as_ref()) {
        found.push("a recreated directory");
    }
    found
}

/// Returns the binding `now`, with any unknown values filled in from the earlier binding `then`.
pub fn joined(then: Binding, now: Binding) -> Binding {
    Binding {
        machine: now.machine.or(then.machine),
        product: now.product.or(then.product),
        inode: now.inode.or(then.inode),
    }
}
