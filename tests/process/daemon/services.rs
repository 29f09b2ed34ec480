//! Services on real daemons, each of which starts its own runner.

mod deploys;
mod order;
mod secrets;
mod steps;

use crate::support::services::*;
