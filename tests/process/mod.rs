//! The first tier of end-to-end tests. They run real daemons on the loopback network and use them
//! as an operator would. They need no privileges, and only the programs that every POSIX system
//! has.

pub(crate) mod cli;
pub(crate) mod contrib;
pub(crate) mod daemon;
pub(crate) mod monitor;
pub(crate) mod overlap;
pub(crate) mod protocol;
pub(crate) mod supervisor;
