//! Services on real daemons, each of which starts its own runner.

mod order;
mod secrets;
mod steps;

use crate::support::services::*;
