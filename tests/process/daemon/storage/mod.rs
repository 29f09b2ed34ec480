//! Tests of the state directory on disks that fail.

pub(crate) mod disk_faults;
