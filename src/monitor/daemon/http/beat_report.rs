//! What a request to `/beat/NAME` says about its job. A job that came from another monitor keeps
//! its form, and a failure in any of them outweighs a success in another:
//!
//! | monitor | form | source |
//! |---|---|---|
//! | healthchecks.io | `/fail`, `/EXIT-CODE`, `/start`, `/log`; the body is the job's output | `ping` in hc/api/views.py |
//! | uptime-kuma | `status` and `msg`; any status but `up` is down | `/api/push` in server/routers/api-router.js |
//! | gatus | `success` and `error` | api/external_endpoint.go |

use quorate_alerting::command::MonitorCommand;
use quorate_config::wire::http::percent_decoded;
use quorate_protocol::text::{Name, REASON_BYTES_MAX, one_line, without_colors};
use serde_json::Value;

/// The fields that have a meaning, in the query or in a body.
const NAMES: [&str; 4] = ["status", "success", "msg", "error"];
/// The values of `status` that are a failure in a body, which may be any output of the job.
const FAILED: [&str; 5] = ["down", "fail", "failed", "failure", "error"];

/// Some of [`NAMES`] with their values.
#[derive(Default)]
struct Fields(Vec<(&'static str, String)>);

/// The command for a request with this end of its path, this query and this body.
pub fn command(
    check: Name,
    suffix: &str,
    query: &str,
    body: &str,
) -> Result<MonitorCommand, &'static str> {
    let in_query = Fields::of_form(query);
    let is_result = !matches!(suffix, "start" | "log");
    let in_body = if is_result { Fields::of_body(body) } else { Fields::default() };
    let in_path = failure_of_suffix(suffix)?;
    let failure =
        in_path.or_else(|| in_query.failure()).or_else(|| in_body.has_failed().then(String::new));
    let messages = [&in_query, &in_body].map(|it| it.values("error").chain(it.values("msg")));
    let output = messages.into_iter().flatten().find(|it| !it.is_empty()).unwrap_or(body);
    let line = last_line(output);
    let failure = failure.map(|what| match line.clone() {
        Some(line) if what.is_empty() => line,
        Some(line) => format!("{what}: {line}"),
        None if what.is_empty() => "no reason was given".to_owned(),
        None => what,
    });
    Ok(match (suffix, failure) {
        ("start", None) => MonitorCommand::JobStart(check),
        ("log", None) => MonitorCommand::JobLog { check, line: line.unwrap_or_default() },
        (_, failure) => MonitorCommand::Beat { check, failure },
    })
}

/// Whether a path may end with this text.
pub(super) fn is_suffix(text: &str) -> bool {
    failure_of_suffix(text).is_ok()
}

fn failure_of_suffix(suffix: &str) -> Result<Option<String>, &'static str> {
    match (suffix, suffix.parse::<u8>()) {
        ("" | "up" | "start" | "log", _) | (_, Ok(0)) => Ok(None),
        ("fail" | "down", _) => Ok(Some(String::new())),
        (_, Ok(code)) => Ok(Some(format!("exit code {code}"))),
        _ => Err("the URL of a beat may be followed only by /fail, /start, /log or an exit code"),
    }
}

/// The last line of `output` that says something, unlike a closing brace or a row of dashes.
fn last_line(output: &str) -> Option<String> {
    let output = without_colors(output);
    // A progress bar ends its lines with a carriage return alone.
    let mut lines = output.rsplit(['\n', '\r']).map(str::trim).filter(|line| !line.is_empty());
    let line = lines.clone().find(|line| line.contains(char::is_alphanumeric));
    line.or_else(|| lines.next()).map(|line| one_line(line, REASON_BYTES_MAX))
}

impl Fields {
    fn add(&mut self, name: &str, value: &str) {
        let known = NAMES.iter().find(|known| known.eq_ignore_ascii_case(name));
        self.0.extend(known.map(|name| (*name, value.trim().to_owned())));
    }

    fn of_form(text: &str) -> Self {
        let mut fields = Self::default();
        for (name, value) in text.split('&').filter_map(|pair| pair.split_once('=')) {
            fields.add(&percent_decoded(name), &percent_decoded(&value.replace('+', " ")));
        }
        fields
    }

    /// `Content-Type` is ignored: curl declares any body a form.
    fn of_body(body: &str) -> Self {
        let body = body.trim_start_matches('\u{feff}').trim();
        let mut fields = Self::default();
        if body.starts_with("--") && body.contains("form-data;") {
            // RFC 7578, section 4.2.
            for part in body.split(" name=\"").skip(1) {
                let (head, rest) = part.split_once("\r\n\r\n").unwrap_or_default();
                let (name, _) = head.split_once('"').unwrap_or_default();
                fields.add(name, rest.split("\r\n--").next().unwrap_or_default());
            }
        } else if !body.starts_with('{') {
            let first_name = body.split('=').next().unwrap_or_default();
            if !first_name.contains(char::is_whitespace) {
                fields = Self::of_form(body);
            }
        } else if let Some(Value::Object(entries)) = last_value(body) {
            for (name, value) in entries.iter().filter(|(_, value)| !value.is_null()) {
                fields.add(name, &value.as_str().map_or_else(|| value.to_string(), str::to_owned));
            }
        } else {
            // The JSON was cut, or a shell has broken its quotes.
            let bare = body.replace(|c: char| c.is_whitespace() || "\"'".contains(c), "");
            let pairs = bare.split(['{', '}', ',']).filter_map(|pair| pair.split_once(':'));
            for (name, value) in pairs.filter(|(name, _)| NAMES[..2].contains(name)) {
                fields.add(name, value);
            }
        }
        fields
    }

    fn values(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |it| it.0 == name).map(|it| it.1.as_str())
    }

    /// What failed according to a query, in which a value that is not known is no success.
    fn failure(&self) -> Option<String> {
        if let Some(status) = self.values("status").find(|it| !is_among(it, &["", "up", "0"])) {
            return Some(match status.parse::<u8>() {
                Ok(code) => format!("exit code {code}"),
                Err(_) if is_among(status, &FAILED) => String::new(),
                Err(_) => format!("status {}", one_line(status, 32)),
            });
        }
        let has_verdict = self.0.iter().any(|(name, _)| NAMES[..2].contains(name));
        let has_failed = self.values("success").any(|it| !is_among(it, &["true", "1"]))
            || !has_verdict && self.values("error").any(|it| !it.is_empty());
        has_failed.then(String::new)
    }

    /// Whether a body reports a failure.
    fn has_failed(&self) -> bool {
        self.values("status").any(|it| is_among(it, &FAILED))
            || self.values("success").any(|it| is_among(it, &["false", "0"]))
    }
}

fn is_among(text: &str, words: &[&str]) -> bool {
    words.iter().any(|word| word.eq_ignore_ascii_case(text))
}

/// The JSON of a body, or of its last line if it has one value in each.
fn last_value(body: &str) -> Option<Value> {
    let parse = |text: &str| serde_json::from_slice(text.as_bytes()).ok();
    parse(body).or_else(|| parse(body.lines().next_back()?))
}
