//! Tests of the messages that contacts receive, using mock servers that follow each provider's
//! documentation. The tests of `quorate import` are here too.

mod chat;
mod dependence;
mod failures;
mod glance;
mod import;
mod import_defaults;
mod import_equivalence;
mod import_kuma;
mod import_lists;
mod programs;
mod providers;
mod recipes;
mod secrets;
mod smtp;
mod templates;
mod texts;

use crate::support::contacts::*;
