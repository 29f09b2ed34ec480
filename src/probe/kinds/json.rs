//! The conditions of `expect.json`: JSON pointers (RFC 6901) with `*`, and tests of their values.

use serde_json::Value;

use super::conditions::search_limit;
use super::evidence::Evidence;
use super::json_text::JsonText;
use crate::client::ClientError;
use crate::settings::value_test::ValueTest;

/// Why a value fails a test.
struct Mismatch {
    /// What is said of the value: `is`, or `has the length`.
    verb: &'static str,
    found: String,
    expected: String,
}

pub(super) fn check_values(evidence: &mut Evidence<'_>) -> Result<(), ClientError> {
    let tests = &evidence.probe.expect.json;
    if tests.is_empty() {
        return Ok(());
    }
    let body = JsonText::new(&evidence.answer)
        .map_err(|why| ClientError::remote(format!("the body is not JSON: {why}")))?;
    let mut verdict = Ok(());
    for (pointer, test) in tests {
        match failure(body, pointer, test, evidence) {
            Ok(Some(reason)) => return Err(evidence.refute(reason)),
            Ok(None) => {}
            Err(limit) => verdict = Err(limit),
        }
    }
    verdict
}

/// Why `test` fails, if it does. A value beyond a limit is an error unless the others decide.
fn failure(
    body: JsonText<'_>,
    pointer: &str,
    test: &ValueTest,
    evidence: &Evidence<'_>,
) -> Result<Option<String>, ClientError> {
    let steps: Vec<_> = pointer.split('/').skip(1).collect();
    let has_patterns = !test.matches.is_empty() || !test.not_matches.is_empty();
    let bytes_max =
        if has_patterns { evidence.probe.expect.searched_bytes_max() } else { usize::MAX };
    let needs_text = *test
        != ValueTest {
            exists: test.exists,
            length: test.length.clone(),
            any: test.any,
            optional: test.optional,
            ..ValueTest::default()
        };
    let mut passed = 0;
    let mut first = None;
    let mut limit = None;
    let mut bytes = 0;
    select(Some(body), &steps, test, &mut Vec::new(), &mut |path, value| {
        bytes += value.map_or(0, |it| it.as_str().len());
        let outcome = match value {
            _ if test.optional && value.is_none_or(|it| it.as_str() == "null") => Ok(Ok(())),
            None if test.exists == Some(false) => Ok(Ok(())),
            None => Ok(Err(None)),
            Some(_) if bytes > bytes_max => Err(search_limit(bytes_max)),
            Some(it) if it.is_container() && !needs_text => {
                Ok(check_container(test, it).map_err(Some))
            }
            Some(it) => it.tree().map(|tree| check(test, &tree).map_err(Some)),
        };
        match outcome {
            Ok(Ok(())) => passed += 1,
            Ok(Err(mismatch)) => drop(first.get_or_insert_with(|| (path.join("/"), mismatch))),
            Err(error) => limit = Some(error),
        }
    });
    let (path, mismatch) = match (first, limit) {
        _ if test.any && passed > 0 => return Ok(None),
        (first, Some(limit)) if test.any || first.is_none() => return Err(limit),
        (Some(first), _) => first,
        (None, _) => return Ok(None),
    };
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
    Ok(Some(if test.any { format!("no {pointer} is as expected: {reason}") } else { reason }))
}

/// Calls `visit` with each place that `steps` lead to, and with its value if there is one. In an
/// empty list that is a missing value, unless `test` only excludes values.
fn select(
    value: Option<JsonText<'_>>,
    steps: &[&str],
    test: &ValueTest,
    path: &mut Vec<String>,
    visit: &mut dyn FnMut(&[String], Option<JsonText<'_>>),
) {
    let Some((&step, rest)) = steps.split_first() else { return visit(path, value) };
    let mut descend = |name: String, child: Option<JsonText<'_>>| {
        path.push(name);
        select(child, rest, test, path, visit);
        path.pop();
    };
    let named = value.and_then(|it| it.child(&step.replace("~1", "/").replace("~0", "~")));
    match value.filter(|it| step == "*" && named.is_none() && it.is_container()) {
        Some(all) if test.only_excludes() || all.children().next().is_some() => {
            all.children().for_each(|(name, child)| descend(name, Some(child)));
        }
        Some(_) | None => descend(step.to_owned(), named),
    }
}

/// Applies `exists` and `length` to a list or an object of any size.
fn check_container(test: &ValueTest, value: JsonText<'_>) -> Result<(), Mismatch> {
    if test.exists == Some(false) {
        return Err(Mismatch { verb: "is", found: value.as_str().into(), expected: "none".into() });
    }
    test.length.as_ref().map_or(Ok(()), |test| check_length(test, value.children().count()))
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
    check_length(length_test, length)
}

fn check_length(test: &ValueTest, length: usize) -> Result<(), Mismatch> {
    check(test, &length.into()).map_err(|it| Mismatch { verb: "has the length", ..it })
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
