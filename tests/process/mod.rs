//! The first tier of end-to-end tests: real daemons on the loopback network, used as an operator
//! would. They need no other program than a POSIX system has, and no privilege.

pub(crate) mod cli;
pub(crate) mod contrib;
pub(crate) mod daemon;
pub(crate) mod monitor;
pub(crate) mod overlap;
pub(crate) mod protocol;
pub(crate) mod supervisor;
