//! Tests of the installer that is shipped with the binary. They need no init system.

pub(crate) mod install;
mod old_peers;
