//! The state directory, and disks that fail.

pub(crate) mod disk_faults;
