//! Tests of services with real daemons. Each daemon starts its own service runner.

mod deploys;
mod order;
mod resident;
mod secrets;
mod steps;
mod workers;

use crate::support::services::*;
