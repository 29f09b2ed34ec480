//! Tests of the HTTP server. They send raw requests as load balancers, browsers and attackers
//! would.

mod hostile;
mod json_schema;
mod output;
mod pages;
mod role_check;
mod status_page;

use crate::support::http::*;
