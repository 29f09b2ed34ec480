//! Services on real daemons, each of which starts its own runner.

mod steps;

use crate::support::services::*;
