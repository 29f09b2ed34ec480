//! The conditions of `expect.json`: JSON pointers (RFC 6901) with `*`, and tests of their values.

use serde_json::{Map, Value};

use super::evidence::Evidence;
use crate::client::ClientError;
use crate::settings::value_test::ValueTest;

/// Most values in a body that is parsed as JSON: its tree is many times larger than its text.
const VALUES_MAX: usize = 20_000;

/// Why a value fails a test.
struct Mismatch {
    /// What is said of the value: `is`, or `has the length`.
    verb: &'static str,
    found: String,
    expected: String,
}

pub(super) fn judge(evidence: &mut Evidence<'_>) -> Result<(), ClientError> {
    let tests = &evidence.probe.expect.json;
    if tests.is_empty() {
        return Ok(());
    }
    let tree = parse(&evidence.answer).map_err(ClientError::remote)?;
    for (pointer, test) in tests {
        if let Some(reason) = failure(&tree, pointer, test, evidence) {
            return Err(evidence.refute(reason));
        }
    }
    Ok(())
}

pub(super) fn parse(body: &[u8]) -> Result<Value, String> {
    let body = body.strip_prefix(b"\xef\xbb\xbf").unwrap_or(body);
    if body.iter().filter(|byte| b",[{".contains(byte)).count() > VALUES_MAX {
        return Err(format!("the body has more than {VALUES_MAX} values; use `expect.body`"));
    }
    serde_json::from_slice(body).map_err(|error| format!("the body is not JSON: {error}"))
}

fn failure(
    tree: &Value,
    pointer: &str,
    test: &ValueTest,
    evidence: &Evidence<'_>,
) -> Option<String> {
    let steps: Vec<_> = pointer.split('/').skip(1).collect();
    let (mut passed, mut first) = (0, None);
    select(Some(tree), (&steps, test), &mut Vec::new(), &mut |path, value| {
        let outcome = match value {
            None | Some(Value::Null) if test.exists == Some(false) => Ok(()),
            None => Err(None),
            Some(value) => check(test, value).map_err(Some),
        };
        match outcome {
            Ok(()) => passed += 1,
            Err(mismatch) => drop(first.get_or_insert_with(|| (path.join("/"), mismatch))),
        }
    });
    let (path, mismatch) = first.filter(|_| !test.any || passed == 0)?;
    // `*` puts keys of the answer into the path.
    let path = match (steps.contains(&"*"), pointer) {
        (true, _) => evidence.quote(format!("/{path}").as_bytes()),
        (false, "") => "the body".to_owned(),
        (false, _) => pointer.to_owned(),
    };
    let reason = mismatch.map_or_else(
        || format!("the body has no {path}"),
        |Mismatch { verb, found, expected }| {
            format!("{path} {verb} {:?}, expected {expected}", evidence.quote(found.as_bytes()))
        },
    );
    Some(if test.any { format!("no {pointer} is as expected: {reason}") } else { reason })
}

/// Calls `visit` with each place that `steps` lead to, and with its value if there is one. In an
/// empty list that is a missing value, unless `test` only excludes values.
fn select(
    value: Option<&Value>,
    (steps, test): (&[&str], &ValueTest),
    path: &mut Vec<String>,
    visit: &mut dyn FnMut(&[String], Option<&Value>),
) {
    let Some((&step, rest)) = steps.split_first() else { return visit(path, value) };
    let mut descend = |name: String, child: Option<&Value>| {
        path.push(name);
        select(child, (rest, test), path, visit);
        path.pop();
    };
    let is_empty = |it: &Value| {
        it.as_array().is_some_and(Vec::is_empty) || it.as_object().is_some_and(Map::is_empty)
    };
    match (step, value) {
        ("*", Some(all)) if is_empty(all) && !test.only_excludes() => descend(step.into(), None),
        ("*", Some(Value::Array(items))) => {
            items.iter().enumerate().for_each(|(at, item)| descend(at.to_string(), Some(item)));
        }
        ("*", Some(Value::Object(entries))) if !entries.contains_key("*") => {
            entries.iter().for_each(|(key, item)| descend(key.clone(), Some(item)));
        }
        _ => descend(step.to_owned(), value.and_then(|it| it.pointer(&format!("/{step}")))),
    }
}

fn check(test: &ValueTest, value: &Value) -> Result<(), Mismatch> {
    let found = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    if let Some(expected) = unmet(test, value, &found) {
        return Err(Mismatch { verb: "is", found, expected });
    }
    let Some(length_test) = &test.length else { return Ok(()) };
    let length = match value {
        Value::Array(items) => items.len(),
        Value::Object(entries) => entries.len(),
        Value::String(text) => text.chars().count(),
        Value::Null | Value::Bool(_) | Value::Number(_) => {
            return Err(Mismatch { verb: "is", found, expected: "a value with a length".into() });
        }
    };
    check(length_test, &length.into()).map_err(|it| Mismatch { verb: "has the length", ..it })
}

/// The first condition that `value` does not meet. `text` is a string itself, and otherwise JSON.
fn unmet(test: &ValueTest, value: &Value, text: &str) -> Option<String> {
    let is_same = |wanted: &String| {
        // Integers are compared as text unless one side is a fraction: they may exceed 53 bits.
        let is_fraction = value.is_f64() || value.is_number() && wanted.contains('.');
        text == wanted || is_fraction && value.as_f64() == wanted.parse().ok()
    };
    if test.exists.is_some_and(|exists| exists == value.is_null()) {
        return Some(if value.is_null() { "a value" } else { "none" }.to_owned());
    }
    if !test.is.is_empty() && !test.is.iter().any(is_same) {
        let quoted: Vec<_> = test.is.iter().map(|it| format!("{it:?}")).collect();
        return Some(quoted.join(" or "));
    }
    if test.not.iter().any(is_same) {
        return Some("another value".to_owned());
    }
    let number = text.trim().parse().ok().filter(|it: &f64| it.is_finite());
    let bounds = [
        (test.above, "above", f64::gt as fn(&f64, &f64) -> bool),
        (test.at_least, "of at least", f64::ge),
        (test.below, "below", f64::lt),
        (test.at_most, "of at most", f64::le),
    ];
    for (bound, words, holds) in bounds {
        if let Some(bound) = bound.filter(|bound| !number.is_some_and(|it| holds(&it, bound))) {
            return Some(format!("a number {words} {bound}"));
        }
    }
    if let Some(part) = test.contains.iter().find(|it| !text.contains(*it)) {
        return Some(format!("text with {part:?}"));
    }
    if let Some(pattern) = test.matches.iter().find(|it| !it.is_in(text)) {
        return Some(format!("a match of {pattern}"));
    }
    test.not_matches.iter().find(|it| it.is_in(text)).map(|it| format!("no match of {it}"))
}
