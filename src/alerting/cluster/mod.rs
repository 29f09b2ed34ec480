//! Incidents about the cluster itself: its voters, its services and its findings.

pub mod roster;
pub mod voters;
pub mod blackout;
pub mod services;
pub mod findings;
