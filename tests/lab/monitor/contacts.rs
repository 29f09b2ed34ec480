//! Messages to real receivers.

mod import;
mod mail;
mod programs;
mod real_receivers;

use crate::support::contacts::*;
