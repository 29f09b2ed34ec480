//! The value of `expect.json` under construction.

use quorate_config::settings::yaml_edit::YamlValue;

use super::draft::EntryDraft;

/// What a condition is about.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Aspect {
    Value,
    Length,
}

/// Each pointer with the tests of its value and of its length.
#[derive(Default)]
pub(super) struct JsonTests(Vec<(String, [EntryDraft; 2])>);

impl JsonTests {
    /// Adds a comparison by `==`, `!=`, `<`, `<=`, `>` or `>=`. None if it cannot be expressed.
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
        let value = |text: &&str| match text.parse::<u64>() {
            Ok(number) if number.to_string() == *text => YamlValue::Whole(number),
            Ok(_) | Err(_) => YamlValue::Word((*text).to_owned()),
        };
        self.add(place, key, values.iter().map(value).collect())
    }

    /// Adds the test `key`. None if there is one already, and both cannot be joined in a list.
    pub(super) fn add(
        &mut self,
        (pointer, aspect): (&str, Aspect),
        key: &str,
        mut values: Vec<YamlValue>,
    ) -> Option<()> {
        let index = self.0.iter().take_while(|(own, _)| own != pointer).count();
        if index == self.0.len() {
            self.0.push((pointer.to_owned(), Default::default()));
        }
        let tests = &mut self.0[index].1[aspect as usize];
        if let Some((_, earlier)) = tests.entries.iter().find(|(own, _)| own == key) {
            ["not", "contains", "matches", "not_matches"].contains(&key).then_some(())?;
            let earlier = if let YamlValue::List(items) = earlier {
                items.clone()
            } else {
                vec![earlier.clone()]
            };
            values.splice(..0, earlier);
        }
        tests.set(key, if values.len() == 1 { values.remove(0) } else { YamlValue::List(values) });
        Some(())
    }

    /// Lets every value be missing, except those at the `required` pointers.
    pub(super) fn require_only(&mut self, required: &[String]) {
        for (pointer, [tests, _]) in &mut self.0 {
            tests.switch("optional", !required.contains(pointer) && !tests.has("exists"));
        }
    }

    pub(super) fn into_draft(self) -> EntryDraft {
        let shortest = |mut tests: EntryDraft| match &tests.entries[..] {
            [(only, _)] if only == "is" => tests.entries.remove(0).1,
            _ => YamlValue::Table(tests.entries),
        };
        let mut json = EntryDraft::default();
        for (pointer, [mut tests, length]) in self.0 {
            if !length.entries.is_empty() {
                tests.set("length", shortest(length));
            }
            json.set(&pointer, shortest(tests));
        }
        json
    }
}
