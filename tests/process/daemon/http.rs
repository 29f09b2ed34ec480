//! The HTTP server, with requests of load balancers, browsers and attackers, written byte by byte.

mod hostile;
mod json_schema;
mod pages;
mod role_check;
mod status_page;

use crate::support::http::*;
