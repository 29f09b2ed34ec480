//! The `expect` section of a check, which sets conditions on the target's response.

use std::time::Duration;

use quorate_settings::error::ConfigError;
use quorate_settings::keys::{
    DURATION, Key, Mapping, Secrecy, Shape, TEXT, TEXTS, Type, ValueType, keys, text,
};
use quorate_settings::percent;
use quorate_settings::reader::Field;
use quorate_settings::spelling::targets::statuses;

use super::value_test::{PATTERNS, Pattern, ValueTest};

/// The limit on the work of regular expressions, measured as the bytes searched times the compiled
/// size of the expressions in KiB. For example, expressions of 4 KiB may search 1 MiB. A search
/// cannot be interrupted, so only this limit bounds its duration.
const SEARCH_WORK_MAX: usize = 4 << 20;

pub(super) const KEY: Key = TEXT
    .or_mapping(&MAPPING)
    .secrecy(Secrecy::Shown)
    .without("the defaults of its keys")
    .key("expect", "Conditions on the response. Plain text is short for `body`.")
    .label("Expected response")
    .help("All conditions that you fill in must hold.");
const MAPPING: Mapping =
    Mapping::new("expect", &[Expectation::KEYS]).about("All conditions must hold.").or_only("body");

keys! {
    #[derive(Clone, PartialEq, Debug, Default)]
    pub struct Expectation {
        /// The HTTP statuses that count as up.
        #[label = "Accepted status codes"]
        pub status: Vec<(u16, u16)> = Type::new(ValueType::Scalar, status)
            .format("`200`, `2xx`, `200-399`, or a list")
            .list()
            .without("2xx")
            .or_empty(),
        /// Text that the response or output must contain.
        #[label = "Must contain"]
        pub body: Vec<String> = TEXTS.value(ValueType::Verbatim).or_empty(),
        /// Text that the response or output must not contain.
        #[label = "Must not contain"]
        pub absent: Vec<String> = TEXTS.value(ValueType::Verbatim).or_empty(),
        /// Regular expressions that the response or output must match.
        #[label = "Must match the pattern"]
        pub matches: Vec<Pattern> = PATTERNS.or_empty(),
        /// Regular expressions that the response or output must not match.
        #[label = "Must not match the pattern"]
        pub not_matches: Vec<Pattern> = PATTERNS.or_empty(),
        /// JSON pointers into the body, each with a value, a list of values, or the conditions that
        /// checks.md lists.
        #[label = "Values in the JSON response"]
        #[help = "A JSON pointer and its value, such as `/db/status: ok` or `/load: {below: \
                  0.8}`."]
        pub json: Vec<(String, ValueTest)> = Type::new(ValueType::Scalar, json)
            .format("a mapping, such as `{/db/status: ok, /load: {below: 0.8}}`")
            .shape(Shape::Pairs)
            .or_empty(),
        /// Headers of the response, and text that each must contain.
        #[label = "Response headers"]
        pub headers: Vec<(String, String)> =
            text("a mapping", literals).shape(Shape::Pairs).or_empty(),
        /// The start of the URL or path that the target must redirect to.
        #[label = "Must redirect to"]
        pub redirect: Option<String> = TEXT,
        /// The check warns if the target takes longer.
        #[label = "Warn if slower than"]
        pub latency: Option<Duration> = DURATION,
        /// A `ping` check sends 20 requests, and warns if a larger share of them is lost.
        #[label = "Warn if packet loss exceeds"]
        #[help = "A percentage, such as 20%. Each probe then sends 20 requests."]
        pub loss_ppm as "loss": Option<u64> = text("a percentage, such as `20%`", loss),
    }
}

impl Expectation {
    /// Reads the `expect` section of a check of the given `kind`. `conditions` lists the keys that
    /// this kind supports, and any other key is an error.
    pub(super) fn of(
        field: &Field<'_>,
        kind: &str,
        conditions: &[&str],
    ) -> Result<Self, ConfigError> {
        let table = field.table(&MAPPING)?;
        table.refuse_others(conditions.iter().copied(), kind)?;
        if field.is_mapping() {
            return Self::read(&table);
        }

        // A plain value is shorthand for `{body: VALUE}`, so it is valid only if this kind of check
        // supports `body`.
        if !conditions.contains(&"body") {
            let hint = format!("valid keys: {}", conditions.join(", "));
            return Err(field.expected("a mapping").hint(hint));
        }

        let hint = "put text in quotes; for an HTTP status write `expect: {status: 200}`";
        Self::read(&table).map_err(|problem| problem.hint(hint))
    }

    /// Returns whether any condition applies to the response body.
    pub(crate) fn reads_body(&self) -> bool {
        !self.body.is_empty() || self.needs_whole_body()
    }

    /// Returns whether the whole response body must be read. Patterns, forbidden texts and JSON
    /// conditions need all of it. A search for the required texts in `self.body` does not.
    pub(crate) fn needs_whole_body(&self) -> bool {
        let has_patterns = !self.matches.is_empty() || !self.not_matches.is_empty();
        has_patterns || !self.absent.is_empty() || !self.json.is_empty()
    }

    /// Returns whether reading may stop as soon as all expected text has been found. That is the
    /// case if no further text could violate a condition.
    pub(crate) fn ignores_end(&self) -> bool {
        self.absent.is_empty()
            && self.not_matches.is_empty()
            && self.json.is_empty()
            && self.matches.iter().all(Pattern::ignores_end)
    }

    /// Returns how many bytes of a response the regular expressions may search. Larger expressions
    /// get fewer bytes.
    pub(crate) fn searched_bytes_max(&self) -> usize {
        let in_json = self.json.iter().flat_map(|(_, it)| it.matches.iter().chain(&it.not_matches));
        let all = self.matches.iter().chain(&self.not_matches).chain(in_json);
        // Without any regular expression, the divisor is zero and there is no limit.
        SEARCH_WORK_MAX.checked_div(all.map(|it| it.size_kib).sum()).unwrap_or(usize::MAX)
    }

    /// Returns whether the response must contain some text or match some pattern.
    pub(crate) fn requires_text(&self) -> bool {
        !self.body.is_empty() || !self.matches.is_empty()
    }

    /// Returns whether any text or pattern is required or forbidden in the response.
    pub(crate) fn has_text_conditions(&self) -> bool {
        self.requires_text() || !self.absent.is_empty() || !self.not_matches.is_empty()
    }

    /// Returns whether one of the conditions in [`quorate_settings::probe_kinds::IDENTIFYING`] is set.
    pub(super) fn identifies_page(&self) -> bool {
        self.requires_text()
            || !self.json.is_empty()
            || !self.headers.is_empty()
            || self.redirect.is_some()
    }

    /// Returns whether these conditions require the response to be an HTTP redirect.
    pub(crate) fn is_redirect(&self) -> bool {
        let is_3xx = |(first, last): &(u16, u16)| *first >= 300 && *last < 400;
        self.redirect.is_some() || (!self.status.is_empty() && self.status.iter().all(is_3xx))
    }
}

/// Parses `expect.status` into inclusive ranges of HTTP status codes.
fn status(field: &Field<'_>) -> Result<Vec<(u16, u16)>, ConfigError> {
    let hint = "write one like 200, 2xx or 200-399, or a list of them";
    let range = |item: &Field<'_>| {
        statuses(&item.literal()?).ok_or_else(|| item.invalid("an HTTP status", hint))
    };
    field.one_or_more().iter().map(range).collect()
}

/// Parses `expect.loss` into parts per million.
fn loss(field: &Field<'_>) -> Result<u64, ConfigError> {
    percent::parse(&field.literal()?)
        .ok_or_else(|| field.invalid("a percentage", "write one like 20%"))
}

/// Parses `expect.json` into JSON pointers, each with the conditions on its value.
fn json(field: &Field<'_>) -> Result<Vec<(String, ValueTest)>, ConfigError> {
    let mut tests = Vec::new();
    for (pointer, value) in field.entries()? {
        if !pointer.is_empty() && !pointer.starts_with('/') {
            let message = format!("{} is not a JSON pointer", value.name());
            return Err(value.problem(message).hint("write `json: {/checks/0/status: ok}`"));
        }

        let test = ValueTest::of(&value)?;
        let has_wildcard = pointer.split('/').any(|it| it == "*");
        if test.any && !has_wildcard {
            let message = format!("{} has `any`, but no `*`", value.name());
            return Err(value.problem(message).hint("for the items of a list, write `/list/*`"));
        }

        tests.push((pointer.to_owned(), test));
    }

    Ok(tests)
}

/// Parses a mapping into pairs of a key and its value as text.
fn literals(field: &Field<'_>) -> Result<Vec<(String, String)>, ConfigError> {
    field.entries()?.iter().map(|(key, value)| Ok(((*key).to_owned(), value.literal()?))).collect()
}
