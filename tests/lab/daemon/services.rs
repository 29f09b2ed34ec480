//! Tests of services: their addresses and routes, cleanup after crashes, and the commands that
//! manage them.

mod addresses;
mod celery;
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
