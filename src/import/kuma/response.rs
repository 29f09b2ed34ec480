//! Converts what an HTTP monitor expects of the response: status, keyword and JSON query.

use quorate_config::settings::yaml_edit::YamlValue;
use regex_lite::escape;

use super::monitors::note_stricter;
use crate::draft::EntryDraft;
use crate::foreign::Foreign;
use crate::json_tests::{Aspect, JsonTests};

/// Longest regular expression for a keyword. A longer one could search only short responses.
const PATTERN_BYTES_MAX: usize = 300;

pub(super) fn expectation(monitor: &Foreign) -> EntryDraft {
    let mut expect = EntryDraft::default();
    let statuses = monitor.texts("accepted_statuscodes");
    if statuses != ["200-299"] {
        expect.list("status", &statuses);
    }
    if statuses.is_empty() && monitor.has("accepted_statuscodes") {
        expect.lose_evidence("an accepted status, without which its monitor is down");
    }
    match monitor.text("type") {
        "keyword" => keyword(&mut expect, monitor),
        "json-query" => {
            let query = monitor.text("json_path").trim();
            let value = monitor.text("expected_value");
            let operator = monitor.text_or("json_path_operator", "==");
            if json_query(&mut expect, query, operator, value).is_none() {
                expect.lose_condition(&format!("{query} {operator} {value}"));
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

/// uptime-kuma parses a JSON answer and searches what `JSON.stringify` makes of it, which has no
/// spaces between its tokens and no optional escapes. A check searches the answer itself.
fn keyword(expect: &mut EntryDraft, monitor: &Foreign) {
    let word = monitor.text("keyword");
    let [literal, regex] = match monitor.is_on("invert_keyword") {
        true => ["absent", "not_matches"],
        false => ["body", "matches"],
    };
    let pattern = json_spellings(word);
    if word.is_empty() {
        expect.note("it has no keyword, so only the status counts");
    } else if pattern == escape(word) {
        expect.text(literal, word);
    } else if pattern.len() <= PATTERN_BYTES_MAX {
        expect.text(regex, &pattern);
    } else {
        expect.text(literal, word);
        expect.note("its long keyword is no longer found in JSON with other spaces or escapes");
    }
    if word.contains("\": ") || word.contains("\" :") {
        expect.note("its keyword can now be found in JSON, whose spaces uptime-kuma removes first");
    }
}

/// A regular expression for `word` as JSON encoders may write it.
fn json_spellings(word: &str) -> String {
    let has_tokens = ["\":", "\",", "{\"", "[\"", "\"}", "\"]"].iter().any(|it| word.contains(it));
    let is_markup = word.contains('<');
    let mut pattern = String::new();
    for character in word.chars() {
        let plain = escape(&character.to_string());
        pattern += &match character {
            ':' if pattern.ends_with('"') => r"\s*:\s*".to_owned(),
            ',' | '{' | '[' if has_tokens => format!(r"{plain}\s*"),
            '}' | ']' if has_tokens => format!(r"\s*{plain}"),
            _ if is_markup => plain,
            '/' => r"\\?/".to_owned(),
            _ if character.is_ascii() && character != '&' => plain,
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

/// A JSONata path, or one in `$count`, `$length` or `$exists`, compared as by `evaluateJsonQuery`
/// in src/util.ts. None if it cannot be expressed.
fn json_query(expect: &mut EntryDraft, query: &str, operator: &str, expected: &str) -> Option<()> {
    let call = query.strip_suffix(')').and_then(|call| call.split_once('('));
    let (function, path) = call.unwrap_or(("", query));
    let pointer = pointer(path.trim())?;
    if pointer.is_empty() && function.is_empty() && whole_text(expect, operator, expected) {
        return Some(());
    }
    let value = (pointer.as_str(), Aspect::Value);
    let mut tests = JsonTests::default();
    let word = |text: &str| vec![YamlValue::Word(text.to_owned())];
    match (function, operator) {
        ("", "contains") => tests.add(value, operator, word(expected)),
        ("", _) => tests.compare(value, operator, &[expected]),
        ("$count" | "$length", _) => {
            tests.compare((&pointer, Aspect::Length), operator, &[expected])
        }
        ("$exists", "==") => {
            tests.add(value, "exists", vec![YamlValue::Switch(expected.parse().ok()?)])
        }
        _ => None,
    }?;
    match (function, operator) {
        // Null, lists and objects fail these there.
        ("", "!=" | "contains") | ("$length", _) => {
            tests.add(value, "not_matches", word(r"^(null|\[.*\]|\{.*\})$"))?;
        }
        ("$count", _) => tests.add(value, "matches", word(r"^\["))?,
        _ => {}
    }
    if operator.starts_with(['=', '!'])
        && expected.parse().is_ok_and(|it: f64| it.to_string() != expected)
    {
        expect.note("a JSON number is now compared by its value, so 1.0 equals 1");
    }
    if !pointer.is_empty() {
        expect.note("if its JSON path leads through a list, it now needs an index there, like /0");
    }
    expect.nest("json", &mut tests.into_draft());
    Some(())
}

/// Without a path, a response that is not JSON is compared as text. Returns whether `operator` is
/// one for text.
fn whole_text(expect: &mut EntryDraft, operator: &str, expected: &str) -> bool {
    const NO_VALUE: &str = r"^\s*([\[{]|null\s*$)";
    let text = escape(expected);
    let same = match Foreign::json(expected) {
        Some(_) => format!(r#"^\s*"?{text}"?\s*$"#),
        None => format!(r#"^({text}|\s*"{text}"\s*)$"#),
    };
    match operator {
        "==" => expect.text("matches", &same),
        "!=" => expect.list("not_matches", &[same.as_str(), NO_VALUE]),
        "contains" => expect.text("body", expected).text("not_matches", NO_VALUE),
        _ => return false,
    };
    true
}

/// The JSON pointer for a path of names and indexes. In JSONata, `a-b` is a subtraction, `a.0` an
/// error, `[0]` a new list, and `a[-1]` the last item (<https://docs.jsonata.org/simple>).
fn pointer(path: &str) -> Option<String> {
    let steps = match path.strip_prefix('$') {
        Some(steps) => steps.to_owned(),
        None if path.is_empty() => String::new(),
        None => format!(".{path}"),
    };
    let mut rest = steps.as_str();
    let mut pointer = String::new();
    while !rest.is_empty() {
        let (step, after) = if let Some(index) = rest.strip_prefix('[') {
            index.split_once(']').filter(|it| it.0.parse::<u32>().is_ok())?
        } else if let Some(quoted) = rest.strip_prefix(".`") {
            quoted.split_once('`').filter(|it| it.0 != "*")?
        } else {
            let name = rest.strip_prefix('.')?;
            name.starts_with(|c: char| c.is_alphabetic() || c == '_').then_some(())?;
            let end = name.find(|c: char| !c.is_alphanumeric() && c != '_');
            name.split_at(end.unwrap_or(name.len()))
        };
        pointer = format!("{pointer}/{}", step.replace('~', "~0").replace('/', "~1"));
        rest = after;
    }
    Some(pointer)
}
