//! Converts what an HTTP monitor expects of the response: status, keyword and JSON query.

use quorate_settings::yaml_edit::YamlValue;
use regex_lite::escape;

use super::monitors::note_stricter;
use crate::draft::EntryDraft;
use crate::foreign::Foreign;
use crate::json_tests::{Aspect, JsonTests};

/// The maximum length of the regular expression that is built for a keyword. The limit is low,
/// because a check with a longer expression searches a smaller part of the response.
const PATTERN_BYTES_MAX: usize = 300;

/// Returns the `expect` setting for the HTTP check that replaces `monitor`.
pub(super) fn expectation(monitor: &Foreign) -> EntryDraft {
    let mut expect = EntryDraft::default();
    let statuses = monitor.texts("accepted_statuscodes");
    // Leave `status` unset if it would be just the range 200-299, which is a check's default.
    if statuses != ["200-299"] {
        expect.list("status", &statuses);
    }
    if statuses.is_empty() && monitor.has("accepted_statuscodes") {
        expect.note_lost_evidence("an accepted status, without which its monitor is down");
    }

    match monitor.text("type") {
        "keyword" => keyword(&mut expect, monitor),
        "json-query" => {
            let query = monitor.text("json_path").trim();
            let value = monitor.text("expected_value");
            let operator = monitor.text_or("json_path_operator", "==");
            if json_query(&mut expect, query, operator, value).is_none() {
                expect.note_lost_condition(&format!("{query} {operator} {value}"));
            } else if query.starts_with("$count") {
                let note = "`$count` now fails for a value that is missing or not a list";
                note_stricter(&mut expect, monitor, note);
            } else if query.starts_with("$exists") {
                note_stricter(&mut expect, monitor, "a value that is null now counts as missing");
            }
        }
        _ => {}
    }
    expect
}

/// Converts the keyword of a keyword monitor.
///
/// uptime-kuma normalizes a JSON response before it searches for the keyword: `JSON.stringify`
/// removes the spaces between tokens, and optional escapes. A check searches the raw response. So
/// if the raw JSON could spell the keyword differently, the check gets a regular expression for all
/// spellings.
fn keyword(expect: &mut EntryDraft, monitor: &Foreign) {
    let word = monitor.text("keyword");
    let is_inverted = monitor.is_on("invert_keyword");
    let literal_key = if is_inverted { "absent" } else { "body" };
    let regex_key = if is_inverted { "not_matches" } else { "matches" };

    let pattern = json_spellings(word);
    if word.is_empty() {
        expect.note("it has no keyword, so only the status counts");
    } else if pattern == escape(word) {
        expect.text(literal_key, word);
    } else if pattern.len() <= PATTERN_BYTES_MAX {
        expect.text(regex_key, &pattern);
    } else {
        expect.text(literal_key, word);
        expect.note("its long keyword is no longer found in JSON with other spaces or escapes");
    }

    if word.contains("\": ") || word.contains("\" :") {
        expect.note("its keyword can now be found in JSON, whose spaces uptime-kuma removes first");
    }
}

/// Returns a regular expression that matches `word` with any spacing and escaping that JSON
/// encoders commonly use.
fn json_spellings(word: &str) -> String {
    // Whether the keyword looks like a fragment of JSON, such as `"a":1`. Only then does the
    // pattern allow white space next to commas and brackets.
    let is_json_syntax =
        ["\":", "\",", "{\"", "[\"", "\"}", "\"]"].iter().any(|it| word.contains(it));
    // A keyword that contains `<` is probably meant for an HTML page and not for JSON. Its pattern
    // need not match JSON escapes such as `\/`.
    let is_markup = word.contains('<');

    let mut pattern = String::new();
    for character in word.chars() {
        let plain = escape(&character.to_string());
        pattern += &match character {
            ':' if pattern.ends_with('"') => r"\s*:\s*".to_owned(),
            ',' | '{' | '[' if is_json_syntax => format!(r"{plain}\s*"),
            '}' | ']' if is_json_syntax => format!(r"\s*{plain}"),
            _ if is_markup => plain,
            // Some encoders write `/` as `\/`.
            '/' => r"\\?/".to_owned(),
            _ if character.is_ascii() && character != '&' => plain,
            // Encoders may write `&` and non-ASCII characters as `\u` escapes of their UTF-16 code
            // units.
            _ => {
                let mut buffer = [0; 2];
                let units = character.encode_utf16(&mut buffer).iter();
                let escaped: Vec<_> = units.map(|unit| format!(r"\\u{unit:04x}")).collect();
                format!("(?i:{plain}|{})", escaped.concat())
            }
        };
    }
    pattern
}

/// Converts a JSON query, which uptime-kuma evaluates in `evaluateJsonQuery` in src/util.ts. The
/// query must be a JSONata path, optionally inside `$count`, `$length` or `$exists`. Returns `None`
/// if a check cannot express it.
fn json_query(expect: &mut EntryDraft, query: &str, operator: &str, expected: &str) -> Option<()> {
    let call = query.strip_suffix(')').and_then(|call| call.split_once('('));
    let (function, path) = call.unwrap_or(("", query));
    let pointer = pointer(path.trim())?;
    if pointer.is_empty() && function.is_empty() && try_whole_text(expect, operator, expected) {
        return Some(());
    }

    let its_value = (pointer.as_str(), Aspect::Value);
    let mut tests = JsonTests::default();
    let word = |text: &str| vec![YamlValue::Word(text.to_owned())];
    match (function, operator) {
        ("", "contains") => tests.add(its_value, operator, word(expected))?,
        ("", _) => tests.compare(its_value, operator, &[expected])?,
        ("$count" | "$length", _) => {
            tests.compare((&pointer, Aspect::Length), operator, &[expected])?;
        }
        ("$exists", "==") => {
            tests.add(its_value, "exists", vec![YamlValue::Switch(expected.parse().ok()?)])?;
        }
        _ => return None,
    }

    // Also require the value to have the right JSON type. uptime-kuma reports "down" for a value of
    // the wrong type, so the check must do the same.
    match (function, operator) {
        // In uptime-kuma, `!=`, `contains` and `$length` fail if the value is null, a list or an
        // object. So make the check reject such values too.
        ("", "!=" | "contains") | ("$length", _) => {
            tests.add(its_value, "not_matches", word(r"^(null|\[.*\]|\{.*\})$"))?;
        }
        // uptime-kuma's `$count` is meant for lists, but it becomes a `length` test, which also
        // accepts a string. So require the value to be a list, which begins with `[`.
        ("$count", _) => tests.add(its_value, "matches", word(r"^\["))?,
        _ => {}
    }

    let is_equality_test = operator.starts_with(['=', '!']);
    let is_unusually_spelled_number =
        expected.parse().is_ok_and(|it: f64| it.to_string() != expected);
    if is_equality_test && is_unusually_spelled_number {
        expect.note("a JSON number is now compared by its value, so 1.0 equals 1");
    }
    if !pointer.is_empty() {
        expect.note("if its JSON path leads through a list, it now needs an index there, like /0");
    }

    expect.nest("json", &mut tests.into_draft());
    Some(())
}

/// Converts a JSON query that has no path, and so tests the whole response. If that response is not
/// JSON, uptime-kuma compares it as plain text. Supports the operators `==`, `!=` and `contains`.
/// For any other operator, returns false and changes nothing.
fn try_whole_text(expect: &mut EntryDraft, operator: &str, expected: &str) -> bool {
    /// Matches a response that is a JSON list, a JSON object or null, and so has no single value to
    /// compare.
    const NO_VALUE: &str = r"^\s*([\[{]|null\s*$)";

    let text = escape(expected);
    // Build a regex that matches `expected` with or without quotes. uptime-kuma ignores white space
    // around a response that is valid JSON, such as `"ok"` or `42`. It does not ignore white space
    // around plain text, such as `ok`. The regex does the same.
    let equals_expected = match Foreign::json(expected) {
        Some(_) => format!(r#"^\s*"?{text}"?\s*$"#),
        None => format!(r#"^({text}|\s*"{text}"\s*)$"#),
    };

    match operator {
        "==" => expect.text("matches", &equals_expected),
        "!=" => expect.list("not_matches", &[equals_expected.as_str(), NO_VALUE]),
        "contains" => expect.text("body", expected).text("not_matches", NO_VALUE),
        _ => return false,
    };
    true
}

/// Converts a JSONata path that consists only of names and indexes into a JSON pointer. Returns
/// `None` for any other expression.
///
/// Some expressions look like such paths but are not: in JSONata, `a-b` is a subtraction, `a.0` is
/// an error, `[0]` creates a list, and `a[-1]` is the last item
/// (<https://docs.jsonata.org/simple>).
fn pointer(path: &str) -> Option<String> {
    // Normalize the path so that every name has a dot before it: both `$.a[0]` and `a[0]` become
    // `.a[0]`.
    let steps = match path.strip_prefix('$') {
        Some(steps) => steps.to_owned(),
        None if path.is_empty() => String::new(),
        None => format!(".{path}"),
    };

    let mut rest = steps.as_str();
    let mut pointer = String::new();
    while !rest.is_empty() {
        let (step, after) = first_step(rest)?;
        // A JSON pointer escapes `~` and `/` (RFC 6901).
        pointer = format!("{pointer}/{}", step.replace('~', "~0").replace('/', "~1"));
        rest = after;
    }
    Some(pointer)
}

/// Splits a JSONata path into its first step and the rest. A step is an index such as `[0]`, a name
/// in backticks after a dot, or a plain name such as `.id`.
fn first_step(path: &str) -> Option<(&str, &str)> {
    if let Some(index) = path.strip_prefix('[') {
        return index.split_once(']').filter(|(number, _)| number.parse::<u32>().is_ok());
    }
    if let Some(quoted) = path.strip_prefix(".`") {
        // Reject the name `*`, because a check would read it as a wildcard in its JSON pointer.
        return quoted.split_once('`').filter(|(name, _)| *name != "*");
    }

    let name = path.strip_prefix('.')?;
    if !name.starts_with(|c: char| c.is_alphabetic() || c == '_') {
        return None;
    }
    let end = name.find(|c: char| !c.is_alphanumeric() && c != '_');
    Some(name.split_at(end.unwrap_or(name.len())))
}
