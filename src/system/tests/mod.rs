//! The wrappers of the operating system.

pub(crate) mod cgroup;
pub(crate) mod clock;
pub(crate) mod procfs;
pub(crate) mod rlimit;
pub(crate) mod timer;
pub(crate) mod trusted_path;
mod installation;
mod thread;
