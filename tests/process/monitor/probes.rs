//! Probes against servers that misbehave.

mod http;
mod processes;
mod resolver;
mod tcp;
mod udp;

use crate::support::probes::*;
