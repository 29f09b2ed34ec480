//! What identifies this machine and this state directory. `load_state` and the operator
//! decide whether a state may be used elsewhere.
//!
//! | what | when it changes | result |
//! |---|---|---|
//! | /etc/machine-id | the disk is in another machine, or a clone got an id of its own | suspect |
//! | the firmware's product id | a clone of a virtual machine that kept its machine-id | suspect |
//! | inode of the directory | it was copied, or restored file by file | suspect |
//! | device number | at any reboot | ignored |
//! | a snapshot of the whole file system | none of the above | detected by the peers (R54) |
//!
//! A value that cannot be read, now or then, is not compared: containers have no machine-id, only
//! root reads the product id, and a daemon may change its user. Nor is an id that is only valid for
//! this boot: where /etc is read-only, systemd creates one in /run and mounts it over the file
//! (machine-id(5)). Inodes count only on file systems that keep them. Linux does not show the
//! generation id of a virtual machine to programs.

use std::path::Path;

use quorate_config::wire::codec::hash_of;
use quorate_config::wire::state_metadata::Binding;
use quorate_protocol::types::StorageId;
use rustix::fs::fstatfs;

use crate::storage::config_files;
use crate::storage::state_dir::StateDir;

const MACHINE_FILE: &str = "/etc/machine-id";
/// The id that systemd created for this boot, if any.
const BOOT_FILE: &str = "/run/machine-id";
const PRODUCT_FILE: &str = "/sys/class/dmi/id/product_uuid";

/// File systems on which a directory keeps its inode across reboots: ext2 to ext4, XFS, Btrfs,
/// F2FS, ZFS, bcachefs.
const STEADY_FILE_SYSTEMS: [u64; 6] =
    [0xef53, 0x5846_5342, 0x9123_683e, 0xf2f5_2010, 0x2fc1_2fc1, 0xca45_1a4e];

/// How many digits of a hash distinguish two machines.
const DIGITS: usize = 32;

/// The binding of the disk `storage` to this machine and to `directory`.
pub(crate) fn here(directory: &StateDir, storage: StorageId) -> Binding {
    // A file that is missing or unreadable says nothing, which is not an error.
    let read = |file: &str| config_files::read_if_there(Path::new(file)).ok().flatten();
    let of_this_boot = read(BOOT_FILE);
    let hashed = |file: &str| {
        let text = read(file).filter(|text| Some(text) != of_this_boot.as_ref())?;
        let id = text.trim();
        // An id that is not yet created is replaced by a word.
        let is_id = id.len() >= DIGITS && id.bytes().any(|byte| byte != b'0' && byte != b'-');
        let mut hash = hash_of(format!("{file}\n{storage}\n{id}").as_bytes()).to_string();
        hash.truncate(DIGITS);
        is_id.then_some(hash)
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

/// The values that are known at both times and differ, in words.
pub(crate) fn differences(then: &Binding, now: &Binding) -> Vec<&'static str> {
    fn differ<T: PartialEq>(then: Option<&T>, now: Option<&T>) -> bool {
        then.zip(now).is_some_and(|(then, now)| then != now)
    }
    let found = [
        (differ(then.machine.as_ref(), now.machine.as_ref()), "another machine-id"),
        (differ(then.product.as_ref(), now.product.as_ref()), "another product id of the machine"),
        (differ(then.inode.as_ref(), now.inode.as_ref()), "a recreated directory"),
    ];
    found.into_iter().filter_map(|(differs, words)| differs.then_some(words)).collect()
}

/// The values known now, completed with those known before.
pub(crate) fn joined(then: Binding, now: Binding) -> Binding {
    Binding {
        machine: now.machine.or(then.machine),
        product: now.product.or(then.product),
        inode: now.inode.or(then.inode),
    }
}
