//! Wrappers around the operating system, with one module for each kernel interface, and the log.
//!
//! This crate depends only on the types of `protocol`. Each module can be read on its own. Begin
//! with [`clock`], which explains the clocks on which a lease relies, and [`poll`], where all
//! waiting happens.

pub mod atomic_file;
pub mod account;
pub mod cgroup;
pub mod clock;
pub mod connect;
pub mod containers;
pub mod epoll;
pub mod environment_scan;
pub mod failure;
pub mod init;
pub mod installation;
pub mod interfaces;
pub mod journal;
pub mod log_throttle;
pub mod logger;
pub mod neighbours;
mod netlink;
pub mod kill;
pub mod kill_switch;
pub mod peer_credentials;
pub mod pidfd;
pub mod poll;
pub mod procfs;
pub mod rlimit;
pub mod routes;
pub mod run_processes;
pub mod sandbox;
pub mod signals;
pub mod tcp_reset;
pub mod thread;
pub mod time_zone;
pub mod timer;
pub mod trusted_path;
pub mod users;
pub mod volatility;
pub mod watchdog_device;

#[cfg(test)]
extern crate self as quorate_system;
#[cfg(test)]
mod tests;
