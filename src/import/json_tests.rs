//! A builder for the `expect.json` setting of a check, which tests values in a JSON response.

use quorate_settings::yaml_edit::YamlValue;

use super::draft::EntryDraft;

/// Whether a test applies to a JSON value itself or to its length.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Aspect {
    Value,
    Length,
}

/// The tests of a JSON response, grouped by JSON pointer.
#[derive(Default)]
pub(super) struct JsonTests {
    by_pointer: Vec<PointerTests>,
}

/// The tests of the JSON value at one pointer.
#[derive(Default)]
struct PointerTests {
    pointer: String,
    /// The tests of the value itself, such as `is` or `above`.
    value: EntryDraft,
    /// The tests of the value's length.
    length: EntryDraft,
}

impl JsonTests {
    /// Adds a comparison with the operator `==`, `!=`, `<`, `<=`, `>` or `>=`. `place` holds the
    /// JSON pointer, and whether to test the value there or its length. Returns `None` if a check
    /// cannot express the comparison.
    pub(super) fn compare(
        &mut self,
        place: (&str, Aspect),
        operator: &str,
        values: &[&str],
    ) -> Option<()> {
        let is_number = matches!(values, [only] if only.parse().is_ok_and(f64::is_finite));
        let key = match operator {
            "==" => "is",
            "!=" => "not",
            "<" if is_number => "below",
            "<=" if is_number => "at_most",
            ">" if is_number => "above",
            ">=" if is_number => "at_least",
            _ => return None,
        };

        // Write a value as a YAML number only if that does not change its spelling. For example,
        // `007` stays a string.
        let to_yaml_value = |text: &&str| match text.parse::<u64>() {
            Ok(number) if number.to_string() == *text => YamlValue::Whole(number),
            Ok(_) | Err(_) => YamlValue::Word((*text).to_owned()),
        };
        self.add(place, key, values.iter().map(to_yaml_value).collect())
    }

    /// Adds the test `key` with `values`. If the pointer already has that test, the values are
    /// appended to it. Returns `None` if the test exists and does not allow appending.
    pub(super) fn add(
        &mut self,
        (pointer, aspect): (&str, Aspect),
        key: &str,
        mut values: Vec<YamlValue>,
    ) -> Option<()> {
        let existing = self.by_pointer.iter().position(|tests| tests.pointer == pointer);
        let index = existing.unwrap_or(self.by_pointer.len());
        if existing.is_none() {
            let pointer = pointer.to_owned();
            self.by_pointer.push(PointerTests { pointer, ..PointerTests::default() });
        }
        let tests = match aspect {
            Aspect::Value => &mut self.by_pointer[index].value,
            Aspect::Length => &mut self.by_pointer[index].length,
        };

        if let Some((_, earlier)) = tests.entries.iter().find(|(existing, _)| existing == key) {
            // This JSON value already has a test with the same `key`, so both tests must be merged
            // into one list. For the keys below, a list means "all of these must hold", which is
            // what two tests mean. Tests with any other key cannot be merged.
            if !["not", "contains", "matches", "not_matches"].contains(&key) {
                return None;
            }

            let earlier = if let YamlValue::List(items) = earlier {
                items.clone()
            } else {
                vec![earlier.clone()]
            };
            // Put the earlier values before the new ones.
            values.splice(..0, earlier);
        }

        tests.set(key, if values.len() == 1 { values.remove(0) } else { YamlValue::List(values) });
        Some(())
    }

    /// Makes the JSON tests `optional`, so that they pass if the tested value is missing. A value
    /// stays mandatory if its JSON pointer is listed in `required`, or if it has an `exists` test.
    pub(super) fn require_only(&mut self, required: &[String]) {
        for PointerTests { pointer, value: tests, .. } in &mut self.by_pointer {
            tests.switch("optional", !required.contains(pointer) && !tests.has("exists"));
        }
    }

    /// Returns the value of `expect.json`: a mapping from each pointer to its tests.
    pub(super) fn into_draft(self) -> EntryDraft {
        // A single `is` test is written as the bare value.
        let shortest_form = |mut tests: EntryDraft| match &tests.entries[..] {
            [(only, _)] if only == "is" => {
                let (_, value) = tests.entries.remove(0);
                value
            }
            _ => YamlValue::Table(tests.entries),
        };

        let mut json = EntryDraft::default();
        for PointerTests { pointer, value: mut tests, length } in self.by_pointer {
            if !length.entries.is_empty() {
                tests.set("length", shortest_form(length));
            }
            json.set(&pointer, shortest_form(tests));
        }
        json
    }
}
