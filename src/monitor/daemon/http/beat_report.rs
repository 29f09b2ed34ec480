//! Interprets a request to `/beat/NAME` as the report of a job. The request formats of other
//! monitoring tools are supported, so that existing jobs need no changes. If a request reports a
//! failure in one format and a success in another, the failure wins.
//!
//! | monitor | form | source |
//! |---|---|---|
//! | healthchecks.io | `/fail`, `/EXIT-CODE`, `/start`, `/log`; the body is the job's output | `ping` in hc/api/views.py |
//! | uptime-kuma | `status` and `msg`; any status but `up` is down | `/api/push` in server/routers/api-router.js |
//! | gatus | `success` and `error` | api/external_endpoint.go |

use quorate_alerting::command::MonitorCommand;
use quorate_protocol::text::{Name, REASON_BYTES_MAX, one_line, without_colors};
use quorate_settings::percent_encoding::percent_decoded;
use serde_json::Value;

/// The names of the fields that are interpreted, in the query or in the body.
const NAMES: [&str; 4] = ["status", "success", "msg", "error"];
/// The fields that state the result explicitly.
const RESULT_NAMES: [&str; 2] = ["status", "success"];
/// The values of the `status` field that mean failure. In a request body, an unknown `status` does
/// not count as a failure, because the body may be arbitrary output of the job.
const FAILED: [&str; 5] = ["down", "fail", "failed", "failure", "error"];

/// The fields from [`NAMES`] that a query or a body contains, with their values.
#[derive(Default)]
struct Fields(Vec<(&'static str, String)>);

/// Returns the command that records a beat request for `check`. `suffix` is the last part of the
/// URL path, such as `fail` or an exit code.
pub fn command(
    check: Name,
    suffix: &str,
    query: &str,
    body: &str,
) -> Result<MonitorCommand, &'static str> {
    let in_query = Fields::of_form(query);
    // For `/start` and `/log`, the body is just the job's output, so do not search it for a result.
    let is_result = !matches!(suffix, "start" | "log");
    let in_body = if is_result { Fields::of_body(body) } else { Fields::default() };

    // `failure` is `None` for a success. For a failure it holds a description, which may be empty.
    let mut failure = failure_of_suffix(suffix)?.or_else(|| in_query.failure_in_query());
    if failure.is_none() && in_body.has_failure_in_body() {
        failure = Some(String::new());
    }

    // Complete the description with the job's message, or else with the last line of its output.
    let output = in_query.message().or_else(|| in_body.message()).unwrap_or(body);
    let line = last_line(output);
    let failure = failure.map(|description| match line.clone() {
        Some(line) if description.is_empty() => line,
        Some(line) => format!("{description}: {line}"),
        None if description.is_empty() => "no reason was given".to_owned(),
        None => description,
    });

    Ok(match (suffix, failure) {
        ("start", None) => MonitorCommand::JobStart(check),
        ("log", None) => MonitorCommand::JobLog { check, line: line.unwrap_or_default() },
        (_, failure) => MonitorCommand::Beat { check, failure },
    })
}

/// Returns whether `text` is a valid last segment of a beat URL.
pub(super) fn is_suffix(text: &str) -> bool {
    failure_of_suffix(text).is_ok()
}

/// Returns `Some` with a description, possibly empty, if `suffix` reports a failure. Returns an
/// error for an unknown suffix.
fn failure_of_suffix(suffix: &str) -> Result<Option<String>, &'static str> {
    match (suffix, suffix.parse::<u8>()) {
        ("" | "up" | "start" | "log", _) | (_, Ok(0)) => Ok(None),
        ("fail" | "down", _) => Ok(Some(String::new())),
        (_, Ok(code)) => Ok(Some(format!("exit code {code}"))),
        _ => Err("the URL of a beat may be followed only by /fail, /start, /log or an exit code"),
    }
}

/// Returns the last line of `output` that contains a letter or digit, which skips closing braces
/// and rows of dashes. Falls back to the last line that is not empty.
fn last_line(output: &str) -> Option<String> {
    let output = without_colors(output);
    // Split at carriage returns too, because a progress bar ends its lines with `\r` alone.
    let mut lines = output.rsplit(['\n', '\r']).map(str::trim).filter(|line| !line.is_empty());
    let line = lines.clone().find(|line| line.contains(char::is_alphanumeric));
    line.or_else(|| lines.next()).map(|line| one_line(line, REASON_BYTES_MAX))
}

impl Fields {
    /// Adds a field if `name` is one of `NAMES`, ignoring case.
    fn add(&mut self, name: &str, value: &str) {
        if let Some(name) = NAMES.into_iter().find(|known| known.eq_ignore_ascii_case(name)) {
            self.0.push((name, value.trim().to_owned()));
        }
    }

    /// Parses a query string or a URL-encoded form.
    fn of_form(text: &str) -> Self {
        let mut fields = Self::default();
        for (name, value) in text.split('&').filter_map(|pair| pair.split_once('=')) {
            fields.add(&percent_decoded(name), &percent_decoded(&value.replace('+', " ")));
        }
        fields
    }

    /// Parses `body` as multipart form data, as a URL-encoded form, or as JSON. The format is
    /// guessed from the content, because curl labels any body as a form in `Content-Type`.
    fn of_body(body: &str) -> Self {
        let body = body.trim_start_matches('\u{feff}').trim();
        let mut fields = Self::default();

        if body.starts_with("--") && body.contains("form-data;") {
            // Multipart form data (RFC 7578, section 4.2).
            for part in body.split(" name=\"").skip(1) {
                let (head, rest) = part.split_once("\r\n\r\n").unwrap_or_default();
                let (name, _) = head.split_once('"').unwrap_or_default();
                fields.add(name, rest.split("\r\n--").next().unwrap_or_default());
            }
        } else if !body.starts_with('{') {
            // Parse the body as a URL-encoded form. But if there is white space before the first
            // `=`, the body is just the job's output, and has no fields.
            let first_name = body.split('=').next().unwrap_or_default();
            if !first_name.contains(char::is_whitespace) {
                fields = Self::of_form(body);
            }
        } else if let Some(Value::Object(entries)) = last_value(body) {
            // A JSON object. Values that are not strings, such as `false`, are taken as JSON text.
            for (name, value) in entries.iter().filter(|(_, value)| !value.is_null()) {
                fields.add(name, &value.as_str().map_or_else(|| value.to_string(), str::to_owned));
            }
        } else {
            // The JSON is invalid, because it was truncated or a shell removed its quotes. Extract
            // the result fields anyway.
            let bare = body.replace(|c: char| c.is_whitespace() || "\"'".contains(c), "");
            let pairs = bare.split(['{', '}', ',']).filter_map(|pair| pair.split_once(':'));
            for (name, value) in pairs.filter(|(name, _)| RESULT_NAMES.contains(name)) {
                fields.add(name, value);
            }
        }
        fields
    }

    fn values(&self, wanted: &'static str) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |(name, _)| *name == wanted).map(|(_, value)| value.as_str())
    }

    /// Returns the job's message: the first value of `error` or `msg` that is not empty.
    fn message(&self) -> Option<&str> {
        self.values("error").chain(self.values("msg")).find(|text| !text.is_empty())
    }

    /// Returns `Some` if these fields, taken from a URL query, report a failure. The string
    /// describes the failure, and may be empty. An unknown value of `status` or `success` counts as
    /// a failure.
    fn failure_in_query(&self) -> Option<String> {
        if let Some(status) = self.values("status").find(|it| !is_among(it, &["", "up", "0"])) {
            return Some(match status.parse::<u8>() {
                Ok(code) => format!("exit code {code}"),
                Err(_) if is_among(status, &FAILED) => String::new(),
                Err(_) => format!("status {}", one_line(status, 32)),
            });
        }

        // An `error` means failure only if no other field states the result.
        let states_result = self.0.iter().any(|(name, _)| RESULT_NAMES.contains(name));
        let has_error = self.values("error").any(|it| !it.is_empty());
        let denies_success = self.values("success").any(|it| !is_among(it, &["true", "1"]));
        let has_failed = denies_success || (has_error && !states_result);
        has_failed.then(String::new)
    }

    /// Returns whether these fields, taken from a request body, report a failure. Only known
    /// failure values count; any other value is ignored.
    fn has_failure_in_body(&self) -> bool {
        self.values("status").any(|it| is_among(it, &FAILED))
            || self.values("success").any(|it| is_among(it, &["false", "0"]))
    }
}

fn is_among(text: &str, words: &[&str]) -> bool {
    words.iter().any(|word| word.eq_ignore_ascii_case(text))
}

/// Parses `body` as JSON. If that fails, parses its last line, for bodies with one JSON value per
/// line.
fn last_value(body: &str) -> Option<Value> {
    let parse = |text: &str| serde_json::from_slice(text.as_bytes()).ok();
    parse(body).or_else(|| parse(body.lines().next_back()?))
}
