//! Services on real daemons, each of which starts its own runner.

mod fitness;
mod steps;

use crate::support::services::*;
