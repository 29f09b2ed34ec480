//! Converts the conditions of a gatus endpoint, such as `[STATUS] < 300`, as its
//! config/endpoint/condition.go and placeholder.go evaluate them.

use std::time::Duration;

use quorate_config::settings::duration;
use quorate_config::settings::yaml_edit::YamlValue;
use regex_lite::{Regex, escape};

use crate::draft::{EntryDraft, pointer};
use crate::json_tests::{Aspect, JsonTests};

/// Each operator, and the one for exchanged operands.
const OPERATORS: [(&str, &str); 6] =
    [(" == ", "=="), (" != ", "!="), (" <= ", ">="), (" >= ", "<="), (" < ", ">"), (" > ", "<")];
const PLACEHOLDERS: [&str; 8] = [
    "[STATUS]",
    "[BODY]",
    "[CONNECTED]",
    "[RESPONSE_TIME]",
    "[DNS_RCODE]",
    "[IP]",
    "[CERTIFICATE_EXPIRATION]",
    "[DOMAIN_EXPIRATION]",
];

/// The parts of a check that conditions become.
#[derive(Default)]
pub(super) struct Conditions {
    pub(super) expect: EntryDraft,
    pub(super) dns: EntryDraft,
    pub(super) expires_in: Option<Duration>,
    pub(super) domain_expires_in: Option<Duration>,
    latency: Option<Duration>,
    /// Whether no connection is expected, or for DNS no record.
    pub(super) is_inverted: bool,
    statuses: Vec<u16>,
    json: JsonTests,
    /// The pointers of the values that must not be missing.
    required: Vec<String>,
    records: Vec<String>,
    body: Vec<String>,
    absent: Vec<String>,
    matches: Vec<String>,
    not_matches: Vec<String>,
}

/// A condition with its placeholder on the left.
struct Comparison<'a> {
    /// `len`, `has` or nothing.
    function: &'a str,
    placeholder: &'static str,
    /// What follows the placeholder.
    path: &'a str,
    operator: &'static str,
    right: &'a str,
}

/// `scheme` is that of the endpoint's URL; a DNS endpoint has none.
pub(super) fn convert(conditions: &[&str], scheme: &str) -> Conditions {
    // Without a condition on it, gatus accepts any status.
    let mut all = Conditions { statuses: (100..1000).collect(), ..Conditions::default() };
    // gatus knows neither `&&` nor `||`, but people write them.
    let mut parts = Vec::new();
    for &condition in conditions {
        let is_list = !condition.contains("||")
            && condition.split("&&").all(|part| Comparison::of(part).is_some());
        if is_list { parts.extend(condition.split("&&")) } else { parts.push(condition) }
    }
    if parts.len() > conditions.len() || parts.iter().any(|it| it.contains("|| [")) {
        all.expect.note("`&&` and `||` now join conditions; gatus took them for part of a value");
    }
    let comparisons: Vec<_> = parts.iter().filter_map(|part| Comparison::of(part)).collect();
    let has_nxdomain = comparisons.iter().any(|it| (it.operator, it.right) == ("==", "NXDOMAIN"));
    all.is_inverted = !has_nxdomain && comparisons.iter().any(|it| it.expects_failure(scheme));
    for part in parts {
        if all.add(part, scheme).is_none() {
            all.expect.lose_condition(part.trim());
        }
    }
    if !all.is_inverted && !has_nxdomain && !all.expect.has_lost_conditions() {
        all.note_stricter_rules(&comparisons, scheme);
    }
    all.json.require_only(&all.required);
    // Once the check is resumed, an error page must not count as up for want of what was lost.
    let is_success = |status: &u16| (200..300).contains(status);
    if (all.expect.has_lost_conditions() || conditions.is_empty())
        && !all.is_inverted
        && all.statuses.iter().any(|status| *status >= 500)
        && all.statuses.iter().any(is_success)
    {
        all.statuses.retain(is_success);
    }
    if let Some(latency) = all.latency {
        all.expect.text("latency", &duration::show(latency));
    }
    if all.latency.or(all.expires_in).or(all.domain_expires_in).is_some() {
        all.expect.note("a slow response or a near expiry is now a warning, with its own alert");
    }
    if scheme.starts_with("http") {
        let range = |run: &[u16]| match run {
            [only] => YamlValue::Whole(u64::from(*only)),
            _ => YamlValue::Word(format!("{}-{}", run[0], run[run.len() - 1])),
        };
        let mut ranges: Vec<_> = all.statuses.chunk_by(|a, b| a + 1 == *b).map(range).collect();
        let status = if ranges.len() == 1 { ranges.remove(0) } else { YamlValue::List(ranges) };
        all.expect.set("status", status);
    }
    if scheme.is_empty() {
        all.dns.list("expect", &all.records).list("contains", &all.body);
    } else {
        all.expect.list("body", &all.body);
    }
    all.expect.list("absent", &all.absent);
    all.expect.list("matches", &all.matches).list("not_matches", &all.not_matches);
    all.expect.nest("json", &mut std::mem::take(&mut all.json).into_draft());
    if all.expect.has("json") && all.required.is_empty() {
        all.expect.note("it needs JSON; for gatus, any other body met its conditions on values");
    }
    all
}

impl<'a> Comparison<'a> {
    fn of(condition: &'a str) -> Option<Self> {
        let ((operator, mirrored), (left, right)) =
            OPERATORS.iter().find_map(|it| Some((*it, condition.split_once(it.0)?)))?;
        let with = |operand: &'a str, operator, right: &'a str| {
            let called = |function| Some((function, argument(function, operand.trim())?));
            let (function, inner) = called("len").or(called("has")).unwrap_or(("", operand.trim()));
            let begins =
                |it: &&str| inner.get(..it.len()).is_some_and(|own| own.eq_ignore_ascii_case(it));
            let placeholder = PLACEHOLDERS.into_iter().find(begins)?;
            let path = &inner[placeholder.len()..];
            Some(Self { function, placeholder, path, operator, right: right.trim() })
        };
        match (with(left, operator.trim(), right), with(right, mirrored, left)) {
            (Some(only), None) | (None, Some(only)) => Some(only),
            (Some(_), Some(_)) | (None, None) => None,
        }
    }

    /// The values of `any(..)`, or else the only one.
    fn values(&self) -> Vec<&'a str> {
        argument("any", self.right)
            .map_or_else(|| vec![self.right], |list| list.split(',').map(str::trim).collect())
    }

    /// The truth value that the placeholder must have.
    fn truth(&self) -> Option<bool> {
        let written: bool = self.right.parse().ok()?;
        ["!=", "=="].iter().position(|it| *it == self.operator).map(|it| (it == 1) == written)
    }

    /// Whether it holds if its placeholder has this value. For an order, gatus drops fractions and
    /// takes other text for 0.
    fn holds_for(&self, value: &str) -> bool {
        let number = |text: &str| {
            let milliseconds = || span(text).map_or(0.0, |it| it.as_secs_f64() * 1000.0);
            text.parse().map_or_else(|_| milliseconds(), f64::trunc)
        };
        let is_equal = || match argument("pat", self.right) {
            Some(glob) => Regex::new(&glob_as_regex(glob)).is_ok_and(|it| it.is_match(value)),
            None => self.values().contains(&value),
        };
        match self.operator {
            "==" => is_equal(),
            "!=" => !is_equal(),
            "<" => number(value) < number(self.right),
            "<=" => number(value) <= number(self.right),
            ">" => number(value) > number(self.right),
            _ => number(value) >= number(self.right),
        }
    }

    /// Whether it holds if there is no answer, or no value at its path. gatus judges a failed request
    /// by the conditions alone (`EvaluateHealth`).
    fn holds_for_nothing(&self) -> bool {
        self.holds_for(match (self.function, self.placeholder) {
            ("has", _) | (_, "[CONNECTED]") => "false",
            _ if !self.path.is_empty() => "(INVALID)",
            ("", "[BODY]" | "[DNS_RCODE]" | "[IP]") => "",
            _ => "0",
        })
    }

    fn expects_empty_body(&self) -> bool {
        (self.placeholder, self.path) == ("[BODY]", "")
            && match (self.function, self.operator, self.right) {
                ("has", ..) => self.truth() == Some(false),
                ("len", "==" | "<=", "0") | ("len", "<", "1") | ("", "==", "") => true,
                _ => false,
            }
    }

    /// Whether it rules out a connection, or for DNS a record.
    fn expects_failure(&self, scheme: &str) -> bool {
        match self.placeholder {
            "[CONNECTED]" => self.truth() == Some(false),
            "[STATUS]" => scheme.starts_with("http") && (self.operator, self.right) == ("==", "0"),
            "[DNS_RCODE]" => scheme.is_empty() && !self.holds_for("NOERROR"),
            _ => scheme.is_empty() && self.expects_empty_body(),
        }
    }

    /// Keeps the statuses that meet it.
    fn narrow(&self, statuses: &mut Vec<u16>) -> Option<()> {
        if self.placeholder != "[STATUS]" || !self.function.is_empty() {
            return None;
        }
        let mut named = Vec::new();
        if let Some(glob) = argument("pat", self.right) {
            let regex = Regex::new(&glob_as_regex(glob)).ok()?;
            named.extend(statuses.iter().filter(|status| regex.is_match(&status.to_string())));
        } else {
            for value in self.values() {
                named.push(value.parse::<u16>().ok()?);
            }
        }
        let bound = if self.operator.contains(['<', '>']) { self.right.parse().ok()? } else { 0 };
        statuses.retain(|status| match self.operator {
            "==" => named.contains(status),
            "!=" => !named.contains(status),
            "<" => *status < bound,
            "<=" => *status <= bound,
            ">" => *status > bound,
            _ => *status >= bound,
        });
        Some(())
    }
}

impl Conditions {
    /// Notes where gatus is content without an answer or a record, which no check is.
    fn note_stricter_rules(&mut self, all: &[Comparison<'_>], scheme: &str) {
        let mut on_answer = all.iter().filter(|it| it.placeholder != "[DOMAIN_EXPIRATION]");
        // A failed SSH connection has the status 1, and a lost ping takes the whole timeout.
        let holds = |it: &Comparison<'_>| match (scheme, it.placeholder) {
            ("ssh", "[STATUS]") | ("icmp", "[RESPONSE_TIME]") => false,
            _ => it.holds_for_nothing(),
        };
        if !all.is_empty() && on_answer.all(holds) {
            self.expect.note(
                "it is down if its target cannot be reached, which met its conditions in gatus",
            );
        }
        let mut on_body = all.iter().filter(|it| it.placeholder == "[BODY]");
        if scheme.is_empty() && on_body.all(Comparison::holds_for_nothing) {
            self.expect.note("it needs a record, where gatus accepted a response without one");
        }
    }

    /// None if no check can express it.
    fn add(&mut self, condition: &str, scheme: &str) -> Option<()> {
        let is_http = scheme.starts_with("http");
        if is_http && !self.is_inverted && self.narrow_statuses(condition).is_some() {
            return Some(());
        }
        let it = Comparison::of(condition)?;
        let has_operator = OPERATORS.iter().any(|(operator, _)| it.right.contains(operator));
        (!has_operator && (it.placeholder == "[BODY]" || it.function.is_empty())).then_some(())?;
        match (it.placeholder, it.operator, it.right) {
            // `invert` or NXDOMAIN covers it.
            _ if scheme.is_empty() && it.expects_empty_body() => {}
            // An inverted `dns` check does not tell a silent server from a missing record.
            _ if scheme.is_empty() && self.is_inverted => return None,
            ("[CONNECTED]", ..) if it.truth()? != self.is_inverted => {}
            ("[DOMAIN_EXPIRATION]", ">" | ">=", _) => {
                self.domain_expires_in = self.domain_expires_in.max(Some(span(it.right)?));
            }
            ("[STATUS]", "==", "0") if scheme == "ssh" || self.is_inverted => {}
            // Any answer is a connection, so there is none to judge.
            _ if self.is_inverted => return None,
            ("[DNS_RCODE]", "==" | "!=", _) if scheme.is_empty() && it.holds_for("NOERROR") => {}
            ("[DNS_RCODE]", "==", "NXDOMAIN") if scheme.is_empty() => {
                self.records.push(it.right.into())
            }
            ("[RESPONSE_TIME]", "<" | "<=", _) => {
                self.latency = Some(span(it.right)?.min(self.latency.unwrap_or(Duration::MAX)));
            }
            ("[CERTIFICATE_EXPIRATION]", ">" | ">=", _) => {
                if scheme == "http" {
                    self.expect.note("without a redirect to HTTPS it has no certificate, which only gatus took for an expired one");
                }
                self.expires_in = self.expires_in.max(Some(span(it.right)?));
            }
            ("[BODY]", "==" | "!=", _) if it.path.is_empty() && it.function != "len" => {
                self.add_text(&it, scheme)?;
            }
            // The length of an array, and otherwise of the text.
            ("[BODY]", ">" | "!=", "0") | ("[BODY]", ">=", "1")
                if it.path.is_empty() && it.function == "len" =>
            {
                self.not_matches.push(r"^\s*(\[\s*\])?\s*$".into());
            }
            _ if it.expects_empty_body() => self.matches.push(r"^(\[\s*\])?$".into()),
            ("[BODY]", ..) if is_http => self.add_json(&it)?,
            _ => return None,
        }
        Some(())
    }

    /// A comparison of the whole body, which gatus trims; for DNS, of a record.
    fn add_text(&mut self, it: &Comparison<'_>, scheme: &str) -> Option<()> {
        if it.function == "has" {
            let list = if it.truth()? { &mut self.matches } else { &mut self.not_matches };
            list.push(r"\S".into());
            return Some(());
        }
        let (texts, patterns) = match it.operator {
            "==" => (&mut self.body, &mut self.matches),
            _ => (&mut self.absent, &mut self.not_matches),
        };
        let glob = argument("pat", it.right);
        let is_dns = scheme.is_empty();
        let part = glob.and_then(|glob| glob.strip_prefix('*')?.strip_suffix('*'));
        let flags = if is_dns { "(?m)" } else { "(?s)" };
        // Our records have no final dot.
        let end = |text: &str| match text.strip_suffix('.') {
            Some(name) if is_dns => name.to_owned(),
            Some(_) | None => text.to_owned(),
        };
        match (part.filter(|part| !part.contains(['*', '?', '[', '\\'])), glob) {
            (Some(part), _) => texts.push(part.into()),
            (None, Some(glob)) => {
                patterns
                    .push([flags, &glob_as_regex(&end(glob)).replacen('^', r"^\s*", 1)].concat());
            }
            (None, None) if is_dns && it.operator == "==" && it.values() == [it.right] => {
                self.records.push(it.right.into());
            }
            (None, None) => {
                let values: Vec<_> = it.values().iter().map(|value| escape(&end(value))).collect();
                let flags = if is_dns { flags } else { "" };
                patterns.push(format!(r"{flags}^\s*({})\s*$", values.join("|")));
            }
        }
        Some(())
    }

    fn add_json(&mut self, it: &Comparison<'_>) -> Option<()> {
        let pointer = pointer(it.path)?;
        let place =
            (pointer.as_str(), if it.function == "len" { Aspect::Length } else { Aspect::Value });
        if pointer.is_empty() || !it.holds_for_nothing() {
            self.required.push(pointer.clone());
        }
        if it.function == "has" {
            return self.json.add(place, "exists", vec![YamlValue::Switch(it.truth()?)]);
        }
        if it.function == "len" && pointer.is_empty() {
            self.expect.note("`len([BODY])` now needs JSON, and counts its items or keys");
        } else if it.function == "len" {
            self.expect.note("`len` of an object now counts its keys, not the bytes of its text");
        } else if it.operator.contains(['<', '>']) {
            self.expect.note("a value before `<` or `>` needs a number, which is compared exactly; gatus dropped fractions, read durations, and took other text for 0");
        }
        let Some(glob) = argument("pat", it.right) else {
            return self.json.compare(place, it.operator, &it.values());
        };
        let key = match it.operator {
            "==" => "matches",
            "!=" => "not_matches",
            _ => return None,
        };
        self.json.add(place, key, vec![YamlValue::Word(format!("(?s){}", glob_as_regex(glob)))])
    }

    /// Applies comparisons of `[STATUS]`, which `||` and `&&` may join.
    fn narrow_statuses(&mut self, condition: &str) -> Option<()> {
        let mut is_admitted = [false; 1000];
        for alternative in condition.split("||") {
            let mut statuses = self.statuses.clone();
            for part in alternative.split("&&") {
                Comparison::of(part)?.narrow(&mut statuses)?;
            }
            statuses.iter().for_each(|status| is_admitted[usize::from(*status)] = true);
        }
        let is_kept = |status: &u16| is_admitted[usize::from(*status)];
        is_admitted.contains(&true).then(|| self.statuses.retain(is_kept))
    }
}

/// The text within `function(` and `)`.
fn argument<'a>(function: &str, text: &'a str) -> Option<&'a str> {
    text.strip_prefix(function)?.strip_prefix('(')?.strip_suffix(')')
}

/// A pattern of Go's `filepath.Match`, which covers a whole text.
fn glob_as_regex(glob: &str) -> String {
    let mut regex = String::from("^");
    let mut characters = glob.chars();
    let mut is_in_class = false;
    while let Some(character) = characters.next() {
        match character {
            '\\' => regex += &escape(&characters.next().map(String::from).unwrap_or_default()),
            '[' if !is_in_class => (is_in_class, regex) = (true, regex + "["),
            ']' if is_in_class => (is_in_class, regex) = (false, regex + "]"),
            '^' | '-' if is_in_class => regex.push(character),
            '*' if !is_in_class => regex += ".*",
            '?' if !is_in_class => regex.push('.'),
            _ => regex += &escape(&character.to_string()),
        }
    }
    regex + r"\s*$"
}

/// A duration, where a number means milliseconds.
fn span(time: &str) -> Option<Duration> {
    time.parse().map(Duration::from_millis).or_else(|_| duration::parse(time)).ok()
}
