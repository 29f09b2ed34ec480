//! Services with addresses and routes, after crashes, and under their commands.

mod addresses;
mod cleanup;
mod commands;
mod findings;
mod fitness;
mod holders;
mod pull;
mod routes;
mod slow_machine;
mod steps;
mod trial;

use crate::support::services::*;
