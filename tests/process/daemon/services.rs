//! Tests of services with real daemons. Each daemon starts its own service runner.

mod command_line;
mod deploys;
mod directories;
mod jobs;
mod messages;
mod order;
mod resident;
mod secrets;
mod signals;
mod steps;
mod workers;

use crate::support::services::*;
