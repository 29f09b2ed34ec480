//! Tests of the HTTP server and the web interface, some of which use real load balancers,
//! Prometheus or a browser.

mod balancers;
mod beats;
pub(crate) mod browser;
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

/// Polls `path` until its JSON has `value` at the JSON pointer `pointer`, and returns that JSON.
fn await_json_value(address: &str, path: &str, pointer: &str, value: &str) -> Value {
    eventually(&format!("{path} has {value} at {pointer}"), || {
        let found: Value = serde_json::from_str(&get(address, path).body).ok()?;
        (found.pointer(pointer)? == value).then_some(found)
    })
}
