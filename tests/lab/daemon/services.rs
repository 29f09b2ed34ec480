//! Tests of services: their addresses and routes, cleanup after crashes, and the commands that
//! manage them.

mod addresses;
mod celery;
mod cleanup;
pub(crate) mod command_line;
mod commands;
mod directories;
mod findings;
mod fitness;
mod holders;
mod pull;
mod reloads;
mod routes;
mod secret_files;
mod slow_machine;
mod steps;
mod strays;
mod sudo;
mod trial;

use crate::support::services::*;
