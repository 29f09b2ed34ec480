//! Services on real daemons, each of which starts its own runner.

mod order;
mod steps;

use crate::support::services::*;
