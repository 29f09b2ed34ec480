//! Tests of the state directory and of failing disks.

pub(crate) mod deleted_files;
pub(crate) mod full_disk;
pub(crate) mod mounts;
pub(crate) mod stalled_disk;
