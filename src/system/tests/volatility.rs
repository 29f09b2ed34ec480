//! Which directories are in memory, by the mount table.

use std::path::Path;

use crate::volatility::{Backing, backing_in};

#[test]
fn a_directory_is_in_memory_if_the_file_system_that_takes_its_writes_is() {
    let overlay = "/ rw - overlay none rw,lowerdir=/ro,upperdir=/rw/upper,workdir=/rw/work";
    for (mounts, expected) in [
        (["/ rw - ext4 /dev/a rw", "/var/li rw - tmpfs none rw"], Backing::Disk),
        (["/ rw - ext4 /dev/a rw", "/var rw shared:1 - tmpfs none rw"], Backing::Memory),
        (["/ rw - tmpfs none rw", "/var/lib rw - ext4 /dev/a rw"], Backing::Disk),
        (["/ rw - rootfs none rw", "/ rw - ext4 /dev/a rw"], Backing::Disk),
        ([overlay, "/rw rw - tmpfs none rw"], Backing::Memory),
        ([overlay, "/rw rw - ext4 /dev/a rw"], Backing::Disk),
        ([overlay, "/run rw - tmpfs none rw"], Backing::HiddenLayer),
    ] {
        let table = mounts.map(|it| format!("1 1 0:1 / {it}\n")).concat();
        let found = backing_in(table.as_bytes(), Path::new("/var/lib/quorate"));
        assert_eq!(found, expected, "{table}");
    }
}
