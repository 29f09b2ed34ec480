//! Parses one condition of a gatus endpoint, and evaluates it as gatus would.
//!
//! In `len([BODY].items) > 0`, the function is `len`, the placeholder is `[BODY]`, the path is
//! `.items`, the operator is `>`, and the right side is `0`.
//!
//! The parameter `scheme` in this file is the scheme of the endpoint's URL. It is empty for a DNS
//! endpoint.

use std::time::Duration;

use quorate_settings::duration;
use regex_lite::{Regex, escape};

/// The comparison operators, each with the operator that applies if the operands are swapped.
pub(super) const OPERATORS: [(&str, &str); 6] =
    [(" == ", "=="), (" != ", "!="), (" <= ", ">="), (" >= ", "<="), (" < ", ">"), (" > ", "<")];
/// The values that a condition can test.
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

/// A parsed condition, normalized so that the placeholder is on the left.
pub(super) struct Comparison<'a> {
    /// The function that is applied to the placeholder: `len`, `has`, or empty.
    pub(super) function: &'a str,
    pub(super) placeholder: &'static str,
    /// The JSON path after the placeholder, such as `.id` in `[BODY].id`.
    pub(super) path: &'a str,
    pub(super) operator: &'static str,
    pub(super) right: &'a str,
}

impl<'a> Comparison<'a> {
    /// Parses a condition. Returns `None` unless exactly one side of the operator is a placeholder.
    pub(super) fn of(condition: &'a str) -> Option<Self> {
        let (operator, mirrored) =
            OPERATORS.into_iter().find(|(operator, _)| condition.contains(*operator))?;
        let (left, right) = condition.split_once(operator)?;

        // The placeholder may be on either side: `300 > [STATUS]` means `[STATUS] < 300`.
        let as_written = Self::from_operands(left, operator.trim(), right);
        let swapped = Self::from_operands(right, mirrored, left);
        match (as_written, swapped) {
            (Some(only), None) | (None, Some(only)) => Some(only),
            (Some(_), Some(_)) | (None, None) => None,
        }
    }

    /// Builds the comparison `left operator right`. Returns `None` unless `left` is a placeholder,
    /// optionally with a path and inside `len(..)` or `has(..)`.
    fn from_operands(left: &'a str, operator: &'static str, right: &'a str) -> Option<Self> {
        let left = left.trim();
        let (function, inner) = if let Some(inner) = argument("len", left) {
            ("len", inner)
        } else if let Some(inner) = argument("has", left) {
            ("has", inner)
        } else {
            ("", left)
        };

        let placeholder = PLACEHOLDERS.into_iter().find(|prefix| {
            inner.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix))
        })?;
        let path = &inner[placeholder.len()..];
        Some(Self { function, placeholder, path, operator, right: right.trim() })
    }

    /// Returns the values on the right side: the arguments of `any(..)`, or else the single value.
    pub(super) fn values(&self) -> Vec<&'a str> {
        argument("any", self.right)
            .map_or_else(|| vec![self.right], |list| list.split(',').map(str::trim).collect())
    }

    /// For a comparison with `true` or `false`, returns the value that the left side must have. For
    /// example, `!= false` gives `true`.
    pub(super) fn truth(&self) -> Option<bool> {
        let written: bool = self.right.parse().ok()?;
        match self.operator {
            "==" => Some(written),
            "!=" => Some(!written),
            _ => None,
        }
    }

    /// Whether the comparison holds in gatus if its left side evaluates to `value`.
    pub(super) fn holds_for(&self, value: &str) -> bool {
        match self.operator {
            "==" => self.is_equal_to(value),
            "!=" => !self.is_equal_to(value),
            "<" => as_number(value) < as_number(self.right),
            "<=" => as_number(value) <= as_number(self.right),
            ">" => as_number(value) > as_number(self.right),
            _ => as_number(value) >= as_number(self.right),
        }
    }

    /// Whether `value` matches the right side, which is `pat(GLOB)`, `any(..)` or a single value.
    fn is_equal_to(&self, value: &str) -> bool {
        match argument("pat", self.right) {
            Some(glob) => Regex::new(&glob_as_regex(glob)).is_ok_and(|regex| regex.is_match(value)),
            None => self.values().contains(&value),
        }
    }

    /// Whether gatus finds this comparison true if its left side has no value, because the request
    /// has failed or the JSON path is missing. In gatus, a failed request alone does not make an
    /// endpoint down. Only a false condition does (`EvaluateHealth`).
    pub(super) fn holds_without_value(&self) -> bool {
        // The value that gatus uses for the left side if the request has failed or the JSON value
        // is missing.
        let value = match (self.function, self.placeholder) {
            ("has", _) | (_, "[CONNECTED]") => "false",
            _ if !self.path.is_empty() => "(INVALID)",
            ("", "[BODY]" | "[DNS_RCODE]" | "[IP]") => "",
            _ => "0",
        };
        self.holds_for(value)
    }

    /// Whether the comparison requires an empty body, as `len([BODY]) == 0` does.
    pub(super) fn expects_empty_body(&self) -> bool {
        if self.placeholder != "[BODY]" || !self.path.is_empty() {
            return false;
        }

        match (self.function, self.operator, self.right) {
            ("has", ..) => self.truth() == Some(false),
            ("len", "==" | "<=", "0") | ("len", "<", "1") | ("", "==", "") => true,
            _ => false,
        }
    }

    pub(super) fn expects_nxdomain(&self) -> bool {
        self.operator == "==" && self.right == "NXDOMAIN"
    }

    /// Whether the comparison requires that the connection fails or, for DNS, that there is no
    /// record.
    pub(super) fn expects_failure(&self, scheme: &str) -> bool {
        let is_dns = scheme.is_empty();
        match self.placeholder {
            "[CONNECTED]" => self.truth() == Some(false),
            // In gatus, `[STATUS]` is 0 if the request got no response. So `[STATUS] == 0` expects
            // a failure.
            "[STATUS]" => scheme.starts_with("http") && self.operator == "==" && self.right == "0",
            "[DNS_RCODE]" => is_dns && !self.holds_for("NOERROR"),
            _ => is_dns && self.expects_empty_body(),
        }
    }

    /// Removes the HTTP statuses that do not satisfy this comparison from `statuses`. Returns
    /// `None` if this is not a valid comparison of `[STATUS]`.
    pub(super) fn narrow(&self, statuses: &mut Vec<u16>) -> Option<()> {
        if self.placeholder != "[STATUS]" || !self.function.is_empty() {
            return None;
        }

        // For `==` and `!=`, collect in `named` the HTTP statuses that the right side of the
        // comparison lists or matches. The other operators compare with a single number, which is
        // parsed further below.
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
        match self.operator {
            "==" => statuses.retain(|status| named.contains(status)),
            "!=" => statuses.retain(|status| !named.contains(status)),
            "<" => statuses.retain(|status| *status < bound),
            "<=" => statuses.retain(|status| *status <= bound),
            ">" => statuses.retain(|status| *status > bound),
            _ => statuses.retain(|status| *status >= bound),
        }
        Some(())
    }
}

/// Returns the argument if `text` has the form `function(argument)`.
pub(super) fn argument<'a>(function: &str, text: &'a str) -> Option<&'a str> {
    text.strip_prefix(function)?.strip_circumfix('(', ')')
}

/// Converts `text` to a number as gatus does for `<`, `<=`, `>` and `>=`. It truncates fractions,
/// converts durations to milliseconds, and treats other text as 0.
fn as_number(text: &str) -> f64 {
    match text.parse::<f64>() {
        Ok(number) => number.trunc(),
        Err(_) => span(text).map_or(0.0, |time| time.as_secs_f64() * 1000.0),
    }
}

/// Converts a pattern of Go's `filepath.Match` into a regular expression that matches the whole
/// text. The expression also allows trailing white space.
pub(super) fn glob_as_regex(glob: &str) -> String {
    let mut regex = String::from("^");
    let mut characters = glob.chars();
    // A class is a set of characters in brackets, such as `[a-z]`.
    let mut is_in_class = false;
    while let Some(character) = characters.next() {
        match character {
            '\\' => regex += &escape(&characters.next().map(String::from).unwrap_or_default()),
            '[' if !is_in_class => {
                is_in_class = true;
                regex.push('[');
            }
            ']' if is_in_class => {
                is_in_class = false;
                regex.push(']');
            }
            '^' | '-' if is_in_class => regex.push(character),
            '*' if !is_in_class => regex += ".*",
            '?' if !is_in_class => regex.push('.'),
            _ => regex += &escape(&character.to_string()),
        }
    }

    regex + r"\s*$"
}

/// Parses a duration. A bare number means milliseconds.
pub(super) fn span(time: &str) -> Option<Duration> {
    time.parse().map(Duration::from_millis).or_else(|_| duration::parse(time)).ok()
}
