//! Converts the conditions of a gatus endpoint, such as `[STATUS] < 300`, into the expectations of
//! a check. The semantics follow config/endpoint/condition.go and placeholder.go in gatus.
//!
//! 1. `convert` parses each condition into a `Comparison`. If one of them expects the request to
//!    fail, it sets `is_inverted`. This comes first, because it changes how every condition is
//!    translated.
//! 2. `Conditions::add` translates each condition, and collects the result in the fields of
//!    `Conditions`. `add_to_normal` and `add_to_inverted` list the conditions that are supported.
//! 3. `Conditions::write_settings` turns these fields into keys of the check.
//!
//! If no check can express a condition, the methods that return `Option<()>` return `None`. The
//! user then gets a note, and the check is imported as paused.
//!
//! The parameter `scheme` is the scheme of the endpoint's URL; see `is_http` and `is_dns`.

mod comparison;

use std::time::Duration;

use quorate_settings::yaml_edit::YamlValue;
use quorate_settings::{duration, pasted};
use regex_lite::escape;

use self::comparison::{Comparison, OPERATORS, argument, glob_as_regex, span};
use crate::draft::{EntryDraft, pointer};
use crate::json_tests::{Aspect, JsonTests};

/// The settings of a check that result from the conditions of an endpoint.
#[derive(Default)]
pub(super) struct Conditions {
    /// The settings that go into the `expect` mapping of the check. This draft also collects all
    /// notes for the user.
    pub(super) expect: EntryDraft,
    /// The settings that go into the `dns` mapping of the check.
    pub(super) dns: EntryDraft,
    /// How long the certificate must remain valid.
    pub(super) expires_in: Option<Duration>,
    /// How long the domain's registration must remain valid.
    pub(super) domain_expires_in: Option<Duration>,
    /// The maximum response time.
    latency: Option<Duration>,
    /// Whether the check is inverted, which means that it is up when the connection fails. An
    /// inverted DNS check is up when there is no record.
    pub(super) is_inverted: bool,
    /// The HTTP status codes that satisfy all conditions so far.
    statuses: Vec<u16>,
    json: JsonTests,
    /// The JSON pointers of the values that must be present in the response.
    required: Vec<String>,
    /// The DNS records that the answer must have.
    records: Vec<String>,
    /// The texts that the body must contain.
    body: Vec<String>,
    /// The texts that the body must not contain.
    absent: Vec<String>,
    /// The regular expressions that the body must match.
    matches: Vec<String>,
    /// The regular expressions that the body must not match.
    not_matches: Vec<String>,
}

/// Converts the `conditions` of one endpoint. `scheme` is the scheme of the endpoint's URL, and is
/// empty for a DNS endpoint.
pub(super) fn convert(conditions: &[&str], scheme: &str) -> Conditions {
    // Start with all HTTP statuses, 100 to 999. gatus accepts any status unless a condition
    // restricts it.
    let mut converted = Conditions { statuses: (100..1000).collect(), ..Conditions::default() };

    // gatus supports neither `&&` nor `||` in a condition, but users write them anyway. Treat them
    // as the logical operators that the user intended, and say so in a note.
    let parts = split_conjunctions(conditions);
    if parts.len() > conditions.len() || parts.iter().any(|part| part.contains("|| [")) {
        converted
            .expect
            .note("`&&` and `||` now join conditions; gatus took them for part of a value");
    }

    // If a gatus condition requires a failure, invert the check, so that it is up when the request
    // fails. A condition that requires NXDOMAIN is an exception, because a `dns` check can expect
    // that answer directly.
    let comparisons: Vec<_> = parts.iter().filter_map(|part| Comparison::of(part)).collect();
    let has_nxdomain = comparisons.iter().any(Comparison::expects_nxdomain);
    let expects_failure = comparisons.iter().any(|comparison| comparison.expects_failure(scheme));
    converted.is_inverted = expects_failure && !has_nxdomain;

    for part in parts {
        if converted.add(part, scheme).is_none() {
            converted.expect.note_lost_condition(part.trim());
        }
    }

    let has_lost_conditions = converted.expect.has_lost_conditions();
    if !converted.is_inverted && !has_nxdomain && !has_lost_conditions {
        converted.note_stricter_rules(&comparisons, scheme);
    }
    converted.json.require_only(&converted.required);

    // gatus accepts any HTTP status by default, so only the conditions can reject an error page. If
    // there are no conditions, or some could not be converted, the check might count an error page
    // as "up". To prevent that, accept only 2xx statuses.
    if !converted.is_inverted && (has_lost_conditions || conditions.is_empty()) {
        converted.exclude_error_pages();
    }

    converted.write_settings(scheme);
    converted
}

/// Splits each of `conditions` at `&&`, provided that all its parts are comparisons and that it has
/// no `||`. Other conditions are returned whole.
fn split_conjunctions<'a>(conditions: &[&'a str]) -> Vec<&'a str> {
    let mut parts = Vec::new();
    for &condition in conditions {
        let is_conjunction = !condition.contains("||")
            && condition.split("&&").all(|part| Comparison::of(part).is_some());
        if is_conjunction { parts.extend(condition.split("&&")) } else { parts.push(condition) }
    }
    parts
}

impl Conditions {
    /// Translates one condition into settings of the check. Returns `None` if no check can express
    /// the condition.
    fn add(&mut self, condition: &str, scheme: &str) -> Option<()> {
        // Try to convert the condition as a restriction of the HTTP status. This comes first
        // because it is the only conversion that supports `||` and `&&`.
        if is_http(scheme) && !self.is_inverted && self.narrow_statuses(condition).is_some() {
            return Some(());
        }

        // Any other condition must be a single comparison. The functions `len(..)` and `has(..)`
        // are supported only on `[BODY]`.
        let comparison = Comparison::of(condition)?;
        let has_second_operator =
            OPERATORS.iter().any(|(operator, _)| comparison.right.contains(operator));
        if has_second_operator
            || (comparison.placeholder != "[BODY]" && !comparison.function.is_empty())
        {
            return None;
        }

        if self.is_inverted {
            self.add_to_inverted(&comparison, scheme)
        } else {
            self.add_to_normal(&comparison, scheme)
        }
    }

    /// Translates a comparison for an inverted check, which is up if its request fails. Some
    /// conditions need no setting, because every inverted check enforces them. Their `match` arms
    /// are empty.
    fn add_to_inverted(&mut self, comparison: &Comparison<'_>, scheme: &str) -> Option<()> {
        // An inverted `dns` check is up whenever it gets no record. It cannot tell an empty answer
        // from an unreachable server. So the only condition that it can express is one that expects
        // an empty answer.
        if is_dns(scheme) {
            return comparison.expects_empty_body().then_some(());
        }

        match (comparison.placeholder, comparison.operator, comparison.right) {
            // The next two conditions say that the request fails, which an inverted check already
            // requires.
            ("[CONNECTED]", ..) if comparison.truth() == Some(false) => {}
            ("[STATUS]", "==", "0") => {}
            ("[DOMAIN_EXPIRATION]", ">" | ">=", time) => self.add_domain_expiry(time)?,
            // No other condition can be converted: an inverted check expects its request to fail,
            // so there is no response to test.
            _ => return None,
        }
        Some(())
    }

    /// Translates a comparison for a check that is not inverted. Some conditions need no setting,
    /// because the check enforces them anyway. Their `match` arms are empty.
    fn add_to_normal(&mut self, comparison: &Comparison<'_>, scheme: &str) -> Option<()> {
        let is_dns = is_dns(scheme);

        // A condition that requires an empty DNS answer normally inverts the check. This check is
        // not inverted, so it must also have a condition that requires NXDOMAIN. An NXDOMAIN answer
        // is always empty, so no further setting is needed.
        if is_dns && comparison.expects_empty_body() {
            return Some(());
        }

        match (comparison.placeholder, comparison.operator, comparison.right) {
            // The next two conditions say that the connection succeeds, which the check already
            // requires. For SSH, the status 0 means success.
            ("[CONNECTED]", ..) if comparison.truth() == Some(true) => {}
            ("[STATUS]", "==", "0") if scheme == "ssh" => {}

            // A `dns` check requires the response code NOERROR by default. NXDOMAIN has to be
            // expected explicitly.
            ("[DNS_RCODE]", "==" | "!=", _) if is_dns && comparison.holds_for("NOERROR") => {}
            ("[DNS_RCODE]", "==", "NXDOMAIN") if is_dns => {
                self.records.push(comparison.right.into())
            }

            // If several conditions limit the response time, keep the lowest limit.
            ("[RESPONSE_TIME]", "<" | "<=", _) => {
                let limit = span(comparison.right)?;
                self.latency = Some(limit.min(self.latency.unwrap_or(Duration::MAX)));
            }
            ("[CERTIFICATE_EXPIRATION]", ">" | ">=", _) => {
                if scheme == "http" {
                    self.expect.note("without a redirect to HTTPS it has no certificate, which only gatus took for an expired one");
                }
                let time = span(comparison.right)?;
                self.expires_in = Some(time.max(self.expires_in.unwrap_or(Duration::ZERO)));
            }
            ("[DOMAIN_EXPIRATION]", ">" | ">=", time) => self.add_domain_expiry(time)?,

            ("[BODY]", ..) => self.add_body(comparison, scheme)?,
            _ => return None,
        }
        Some(())
    }

    /// Requires the domain's registration to remain valid for at least `time`.
    fn add_domain_expiry(&mut self, time: &str) -> Option<()> {
        let time = span(time)?;
        self.domain_expires_in = Some(time.max(self.domain_expires_in.unwrap_or(Duration::ZERO)));
        Some(())
    }

    /// Translates a comparison of the body or of a value in it.
    fn add_body(&mut self, comparison: &Comparison<'_>, scheme: &str) -> Option<()> {
        let is_whole_body = comparison.path.is_empty();
        let is_length = comparison.function == "len";
        match (comparison.operator, comparison.right) {
            ("==" | "!=", _) if is_whole_body && !is_length => self.add_text(comparison, scheme)?,
            // Each of these three comparisons says that `len([BODY])` is not zero. In gatus, that
            // length is the number of items of a JSON array, or else the length of the text. So the
            // check must reject both `[]` and an empty body.
            (">" | "!=", "0") | (">=", "1") if is_whole_body && is_length => {
                self.not_matches.push(r"^\s*(\[\s*\])?\s*$".into());
            }
            _ if comparison.expects_empty_body() => self.matches.push(r"^(\[\s*\])?$".into()),
            // Another bound may be meant for the bytes of a page, which no condition counts.
            (operator, _) if is_whole_body && is_length && operator.contains(['<', '>']) => {
                return None;
            }
            _ if is_http(scheme) => self.add_json(comparison)?,
            _ => return None,
        }
        Some(())
    }

    /// Translates a comparison of the whole body. gatus trims white space from the body before it
    /// compares. For a DNS endpoint, `[BODY]` stands for a record of the answer.
    fn add_text(&mut self, comparison: &Comparison<'_>, scheme: &str) -> Option<()> {
        // `has([BODY])` tests whether the body has anything but white space.
        if comparison.function == "has" {
            let list = if comparison.truth()? { &mut self.matches } else { &mut self.not_matches };
            list.push(r"\S".into());
            return Some(());
        }

        // `==` adds to what the body must have, and `!=` to what it must not have.
        let is_required = comparison.operator == "==";
        let (texts, patterns) = if is_required {
            (&mut self.body, &mut self.matches)
        } else {
            (&mut self.absent, &mut self.not_matches)
        };

        // quorate writes DNS names without the trailing dot.
        let is_dns = is_dns(scheme);
        let without_dns_dot = |text: &str| match text.strip_suffix('.') {
            Some(name) if is_dns => name.to_owned(),
            Some(_) | None => text.to_owned(),
        };

        // gatus trims the body before it compares, so the regexes below allow white space at both
        // ends. For DNS, the body has one record per line. The flag `(?m)` lets `^` and `$` match
        // around each record.
        if let Some(glob) = argument("pat", comparison.right) {
            // As a forbidden text, one that looks pasted would be refused.
            let is_accepted = |text: &&str| is_required || !pasted::is_suspect(text);
            if let Some(substring) = glob_as_substring(glob).filter(is_accepted) {
                texts.push(substring.into());
            } else {
                let flags = if is_dns { "(?m)" } else { "(?s)" };
                let regex = glob_as_regex(&without_dns_dot(glob)).replacen('^', r"^\s*", 1);
                patterns.push([flags, regex.as_str()].concat());
            }
        } else if is_dns && is_required && comparison.values() == [comparison.right] {
            // A single exact value, without `any(..)`, is a record that the answer must have.
            self.records.push(comparison.right.into());
        } else {
            let values: Vec<_> =
                comparison.values().iter().map(|value| escape(&without_dns_dot(value))).collect();
            let flags = if is_dns { "(?m)" } else { "" };
            patterns.push(format!(r"{flags}^\s*({})\s*$", values.join("|")));
        }
        Some(())
    }

    /// Translates a comparison of a value within a JSON body.
    fn add_json(&mut self, comparison: &Comparison<'_>) -> Option<()> {
        let pointer = pointer(comparison.path)?;
        let aspect = if comparison.function == "len" { Aspect::Length } else { Aspect::Value };
        let place = (pointer.as_str(), aspect);

        // Require the JSON value to exist, unless gatus would accept a response without it. An
        // empty pointer refers to the whole body, which must always exist.
        if pointer.is_empty() || !comparison.holds_without_value() {
            self.required.push(pointer.clone());
        }

        if comparison.function == "has" {
            return self.json.add(place, "exists", vec![YamlValue::Switch(comparison.truth()?)]);
        }

        // Tell the user where a check compares differently from gatus.
        if comparison.function == "len" && pointer.is_empty() {
            self.expect.note("`len([BODY])` now needs JSON, and counts its items or keys");
        } else if comparison.function == "len" {
            self.expect.note("`len` of an object now counts its keys, not the bytes of its text");
        } else if comparison.operator.contains(['<', '>']) {
            self.expect.note("a value before `<` or `>` needs a number, which is compared exactly; gatus dropped fractions, read durations, and took other text for 0");
        }

        let Some(glob) = argument("pat", comparison.right) else {
            return self.json.compare(place, comparison.operator, &comparison.values());
        };
        let key = match comparison.operator {
            "==" => "matches",
            "!=" => "not_matches",
            _ => return None,
        };
        self.json.add(place, key, vec![YamlValue::Word(format!("(?s){}", glob_as_regex(glob)))])
    }

    /// Restricts the accepted HTTP statuses by a condition that consists of `[STATUS]` comparisons,
    /// possibly joined by `||` and `&&`. Returns `None` if the condition has another form, or if no
    /// status would remain.
    fn narrow_statuses(&mut self, condition: &str) -> Option<()> {
        // `is_admitted[status]` says whether at least one of the `||` alternatives accepts that
        // HTTP status.
        let mut is_admitted = [false; 1000];
        for alternative in condition.split("||") {
            let mut statuses = self.statuses.clone();
            for part in alternative.split("&&") {
                Comparison::of(part)?.narrow(&mut statuses)?;
            }
            for status in statuses {
                is_admitted[usize::from(status)] = true;
            }
        }

        if !is_admitted.contains(&true) {
            return None;
        }
        self.statuses.retain(|status| is_admitted[usize::from(*status)]);
        Some(())
    }

    /// Adds a note if the check is stricter than the gatus endpoint. A check always requires a
    /// response, and for DNS a record, whereas gatus may report "up" without them.
    fn note_stricter_rules(&mut self, all: &[Comparison<'_>], scheme: &str) {
        // `holds_on_failure` says whether gatus would find a condition true while the target is
        // unreachable. Most placeholders have no value then, which is the case that
        // `holds_without_value` tests.
        //
        // Two placeholders do have a value: `[STATUS]` is 1 after a failed SSH connection, and
        // `[RESPONSE_TIME]` equals the timeout after a lost ping. Assume that a condition on either
        // is false.
        let holds_on_failure = |comparison: &Comparison<'_>| match (scheme, comparison.placeholder)
        {
            ("ssh", "[STATUS]") | ("icmp", "[RESPONSE_TIME]") => false,
            _ => comparison.holds_without_value(),
        };
        let mut on_response =
            all.iter().filter(|comparison| comparison.placeholder != "[DOMAIN_EXPIRATION]");
        if !all.is_empty() && on_response.all(holds_on_failure) {
            self.expect.note(
                "it is down if its target cannot be reached, which met its conditions in gatus",
            );
        }

        // Add a note if the `dns` check is stricter than gatus. The check always fails on an answer
        // without a record. gatus accepts such an answer, unless a condition on `[BODY]` rejects
        // it.
        let mut on_body = all.iter().filter(|comparison| comparison.placeholder == "[BODY]");
        if is_dns(scheme) && on_body.all(Comparison::holds_without_value) {
            self.expect.note("it needs a record, where gatus accepted a response without one");
        }
    }

    /// Narrows the accepted HTTP statuses to 2xx, if a server error (500 or above) would otherwise
    /// be accepted. Does nothing if no 2xx status is accepted, because no status would remain.
    fn exclude_error_pages(&mut self) {
        let is_success = |status: &u16| (200..300).contains(status);
        let accepts_server_errors = self.statuses.iter().any(|status| *status >= 500);
        if accepts_server_errors && self.statuses.iter().any(is_success) {
            self.statuses.retain(is_success);
        }
    }

    /// Writes the collected requirements as keys into `expect` and `dns`.
    fn write_settings(&mut self, scheme: &str) {
        if let Some(latency) = self.latency {
            self.expect.text("latency", &duration::show(latency));
        }
        if self.latency.is_some() || self.expires_in.is_some() || self.domain_expires_in.is_some() {
            self.expect
                .note("a slow response or a near expiry is now a warning, with its own alert");
        }

        if is_http(scheme) {
            self.expect.set("status", status_ranges(&self.statuses));
        }

        if is_dns(scheme) {
            self.dns.list("expect", &self.records).list("contains", &self.body);
        } else {
            self.expect.list("body", &self.body);
        }
        self.expect.list("absent", &self.absent);
        self.expect.list("matches", &self.matches).list("not_matches", &self.not_matches);

        let mut json = std::mem::take(&mut self.json).into_draft();
        self.expect.nest("json", &mut json);
        if self.expect.has("json") && self.required.is_empty() {
            self.expect
                .note("it needs JSON; for gatus, any other body met its conditions on values");
        }
    }
}

/// Whether `scheme` is that of an HTTP or HTTPS endpoint.
fn is_http(scheme: &str) -> bool {
    scheme.starts_with("http")
}

/// Whether `scheme` is that of a DNS endpoint. The URL of such an endpoint is just the address of a
/// name server, so its scheme is empty.
fn is_dns(scheme: &str) -> bool {
    scheme.is_empty()
}

/// Writes the sorted `statuses` as ranges of consecutive codes, such as `[200-299, 401]`. A single
/// range is not put into a list.
fn status_ranges(statuses: &[u16]) -> YamlValue {
    let range = |run: &[u16]| match run {
        [only] => YamlValue::Whole(u64::from(*only)),
        _ => YamlValue::Word(format!("{}-{}", run[0], run[run.len() - 1])),
    };
    let mut ranges: Vec<_> = statuses.chunk_by(|a, b| a + 1 == *b).map(range).collect();
    if ranges.len() == 1 { ranges.remove(0) } else { YamlValue::List(ranges) }
}

/// Returns `TEXT` if `glob` has the form `*TEXT*` without further special characters.
fn glob_as_substring(glob: &str) -> Option<&str> {
    let text = glob.strip_circumfix('*', '*')?;
    if text.contains(['*', '?', '[', '\\']) { None } else { Some(text) }
}
