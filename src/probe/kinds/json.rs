//! Evaluates the conditions of `expect.json`. Each condition is a JSON pointer (RFC 6901) with a
//! test for the value that it selects. In a pointer, `*` selects all children of an array or
//! object.

use serde_json::Value;

use super::conditions::search_limit;
use super::evidence::Evidence;
use super::json_text::JsonText;
use crate::client::ClientError;
use crate::settings::value_test::ValueTest;

/// Why a value fails a test.
struct Mismatch {
    /// The verb for the error message: `is` or `has the length`.
    verb: &'static str,
    found: String,
    expected: String,
}

/// The result of testing one selected value.
enum ValueOutcome {
    Passed,
    /// The value fails the test. The mismatch is `None` if the value does not exist.
    Failed(Option<Mismatch>),
    /// The value is too large or too deeply nested to be tested.
    BeyondLimit(ClientError),
}

impl ValueOutcome {
    fn of(result: Result<(), Mismatch>) -> Self {
        match result {
            Ok(()) => Self::Passed,
            Err(mismatch) => Self::Failed(Some(mismatch)),
        }
    }
}

/// Checks the response against all JSON conditions. A failed condition is reported in preference to
/// one that cannot be evaluated.
pub(super) fn check_values(evidence: &mut Evidence<'_>) -> Result<(), ClientError> {
    let tests = &evidence.probe.expect.json;
    if tests.is_empty() {
        return Ok(());
    }

    let body = JsonText::new(&evidence.answer)
        .map_err(|why| ClientError::remote(format!("the body is not JSON: {why}")))?;

    let mut verdict = Ok(());
    for (pointer, test) in tests {
        match failure_reason(body, pointer, test, evidence) {
            Ok(Some(reason)) => return Err(evidence.unexpected_response(reason)),
            Ok(None) => {}
            Err(limit) => verdict = Err(limit),
        }
    }
    verdict
}

/// Applies `test` to the values that `pointer` selects. Returns the reason if the test fails, and
/// `None` if it passes. Every value must pass, or only one if the test has `any`.
///
/// Returns an error if a value exceeds a limit of quorate, unless the other values already decide
/// the result.
fn failure_reason(
    body: JsonText<'_>,
    pointer: &str,
    test: &ValueTest,
    evidence: &Evidence<'_>,
) -> Result<Option<String>, ClientError> {
    let steps: Vec<_> = pointer.split('/').skip(1).collect();
    // Regular expressions may search only a limited number of bytes, summed over all values.
    let has_patterns = !test.matches.is_empty() || !test.not_matches.is_empty();
    let bytes_max =
        if has_patterns { evidence.probe.expect.searched_bytes_max() } else { usize::MAX };

    // Parsing the value into a tree is unnecessary if the only conditions are `exists` and
    // `length`. To find out whether `test` has others, compare it with a copy that keeps only these
    // two conditions and the modifiers `any` and `optional`.
    let needs_tree = *test
        != ValueTest {
            exists: test.exists,
            length: test.length.clone(),
            any: test.any,
            optional: test.optional,
            ..ValueTest::default()
        };

    // Test each selected value. `passed` counts the values that pass, and `first_failure` records
    // the path and the mismatch of the first one that fails. `limit` is set if a value is too large
    // to be tested.
    let mut passed = 0;
    let mut first_failure = None;
    let mut limit = None;
    let mut searched_bytes = 0;
    select(Some(body), &steps, test, &mut Vec::new(), &mut |path, value| {
        searched_bytes += value.map_or(0, |it| it.as_str().len());
        let outcome = match value {
            _ if test.optional && value.is_none_or(|it| it.as_str() == "null") => {
                ValueOutcome::Passed
            }
            None if test.exists == Some(false) => ValueOutcome::Passed,
            None => ValueOutcome::Failed(None),
            Some(_) if searched_bytes > bytes_max => {
                ValueOutcome::BeyondLimit(search_limit(bytes_max))
            }
            Some(json) if json.is_container() && !needs_tree => {
                ValueOutcome::of(check_container(test, json))
            }
            Some(json) => match json.tree() {
                Ok(tree) => ValueOutcome::of(check(test, &tree)),
                Err(error) => ValueOutcome::BeyondLimit(error),
            },
        };

        match outcome {
            ValueOutcome::Passed => passed += 1,
            ValueOutcome::Failed(mismatch) => {
                first_failure.get_or_insert_with(|| (path.join("/"), mismatch));
            }
            ValueOutcome::BeyondLimit(error) => limit = Some(error),
        }
    });

    if test.any && passed > 0 {
        return Ok(None);
    }

    // `limit` is set if one of the values was too large to test. The result is then unknown, so
    // return that error. The exception is a test that all values must pass (no `any`): if another
    // value has failed, the test has failed in any case.
    if let Some(limit) = limit
        && (test.any || first_failure.is_none())
    {
        return Err(limit);
    }
    let Some((path, mismatch)) = first_failure else { return Ok(None) };

    // If the pointer has a `*`, the path contains keys from the response, which may be secret.
    // Redact it in that case.
    let path = if steps.contains(&"*") {
        evidence.quote(format!("/{path}").as_bytes())
    } else if pointer.is_empty() {
        "the body".to_owned()
    } else {
        pointer.to_owned()
    };
    let reason = match mismatch {
        Some(Mismatch { verb, found, expected }) => {
            format!("{path} {verb} {:?}, expected {expected}", evidence.quote(found.as_bytes()))
        }
        None => format!("the body has no {path}"),
    };
    Ok(Some(if test.any { format!("no {pointer} is as expected: {reason}") } else { reason }))
}

/// Calls `visit` with the path and the value of each place that a JSON pointer selects. The value
/// is `None` if the place does not exist. The function recurses: `path` holds the segments that
/// have led to `value`, and `steps` holds the remaining ones.
///
/// A wildcard `*` on an empty array or object counts as one missing place, so `visit` gets `None`.
/// The exception is a `test` that only forbids values. An empty container satisfies such a test, so
/// `visit` is not called.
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

    // In a pointer, `~1` stands for `/`, and `~0` for `~`.
    let named = value.and_then(|it| it.child(&step.replace("~1", "/").replace("~0", "~")));

    // A key that is literally `*` takes precedence over the wildcard.
    let is_wildcard = step == "*" && named.is_none();
    if is_wildcard
        && let Some(container) = value
        && container.is_container()
        && (test.only_excludes() || container.children().next().is_some())
    {
        for (name, child) in container.children() {
            descend(name, Some(child));
        }
    } else {
        descend(step.to_owned(), named);
    }
}

/// Applies `exists` and `length` to an array or object of any size.
fn check_container(test: &ValueTest, value: JsonText<'_>) -> Result<(), Mismatch> {
    if test.exists == Some(false) {
        return Err(Mismatch { verb: "is", found: value.as_str().into(), expected: "none".into() });
    }
    test.length.as_ref().map_or(Ok(()), |test| check_length(test, value.children().count()))
}

/// Applies all conditions of `test` to a parsed value.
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

/// Applies `test`, the conditions under the key `length`, to the length of a value.
fn check_length(test: &ValueTest, length: usize) -> Result<(), Mismatch> {
    check(test, &length.into()).map_err(|it| Mismatch { verb: "has the length", ..it })
}

/// Describes the first condition of `test` that `value` does not meet. `text` is the content of
/// `value` if that is a string, and otherwise its JSON.
fn unmet(test: &ValueTest, value: &Value, text: &str) -> Option<String> {
    let is_same = |wanted: &String| {
        // Compare the values as text, because an `f64` cannot hold every large integer exactly. If
        // either value has a fraction, a numeric match is accepted too, so that `1.0` equals `1`.
        let has_fraction = value.is_f64() || (value.is_number() && wanted.contains('.'));
        text == wanted || (has_fraction && value.as_f64() == wanted.parse().ok())
    };

    // Check `exists`, for which `null` counts as missing. `exists: true` fails on `null`, and
    // `exists: false` fails on every other value.
    if test.exists.is_some_and(|must_exist| must_exist == value.is_null()) {
        return Some(if value.is_null() { "a value" } else { "none" }.to_owned());
    }
    if !test.is.is_empty() && !test.is.iter().any(is_same) {
        let quoted: Vec<_> = test.is.iter().map(|it| format!("{it:?}")).collect();
        return Some(quoted.join(" or "));
    }
    if test.not.iter().any(is_same) {
        return Some("another value".to_owned());
    }

    // A string that contains a number counts as that number. A value that is not a number violates
    // every bound.
    let number = text.trim().parse().ok().filter(|it: &f64| it.is_finite());
    let bounds = [
        (test.above, "above", f64::gt as fn(&f64, &f64) -> bool),
        (test.at_least, "of at least", f64::ge),
        (test.below, "below", f64::lt),
        (test.at_most, "of at most", f64::le),
    ];
    for (bound, phrase, holds) in bounds {
        if let Some(bound) = bound
            && !number.is_some_and(|number| holds(&number, &bound))
        {
            return Some(format!("a number {phrase} {bound}"));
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
