//! The HTTP server with real load balancers, scrapers and a browser, and the web interface.

mod balancers;
mod beats;
mod browser;
mod checks;
mod exposition;
mod group_pages;
mod metrics;
mod nginx;
mod prometheus;
mod traefik;
pub(crate) mod web;

use serde_json::Value;

use crate::support::http::*;
use crate::support::polling::eventually;

/// The JSON at `path`, once it has that value at `pointer`.
fn shows(address: &str, path: &str, pointer: &str, value: &str) -> Value {
    eventually(&format!("{path} has {value} at {pointer}"), || {
        let found: Value = serde_json::from_str(&get(address, path).body).ok()?;
        (found.pointer(pointer)? == value).then_some(found)
    })
}
