//! Tests of the messages to contacts, using real receivers and other external programs.

mod import;
mod mail;
mod programs;
mod real_receivers;

use crate::support::contacts::*;
