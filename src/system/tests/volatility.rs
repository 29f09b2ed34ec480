//! Tests of using the mount table to decide whether a directory is stored in memory.

use std::path::Path;

use crate::volatility::{Backing, backing_in};

#[test]
fn a_directory_has_the_backing_of_the_file_system_that_receives_its_writes() {
    let overlay = "/ rw - overlay none rw,lowerdir=/ro,upperdir=/rw/upper,workdir=/rw/work";
    // Each case has two mounts, and the expected backing of /var/lib/quorate. In the first case,
    // `/var/li` is a prefix of that path as text, but is not one of its parent directories.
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
