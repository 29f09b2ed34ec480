//! The condition of `{{if}}` in a template, such as `severity == critical and not acknowledged_by`.

use std::cmp::Ordering::{self, Equal, Greater, Less};

use super::template_variable::{Values, Variable, first_word};

/// Each operator, the result of comparing that it names, and whether it means the opposite.
const OPERATORS: [(&str, Ordering, bool); 6] = [
    ("==", Equal, false),
    ("!=", Equal, true),
    ("<", Less, false),
    (">=", Less, true),
    (">", Greater, false),
    ("<=", Greater, true),
];

/// Alternatives, each of tests that all have to hold.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct TemplateCondition(Vec<Vec<VariableTest>>);

#[derive(Clone, PartialEq, Eq, Debug)]
struct VariableTest {
    variable: Variable,
    /// Without one, the variable has to be something other than empty, `0` and `false`.
    comparison: Option<(Ordering, String)>,
    is_negated: bool,
}

impl TemplateCondition {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let tokens = tokens(text)?;
        let mut rest = &tokens[..];
        let mut alternatives = Vec::new();
        let mut tests = Vec::new();
        loop {
            tests.push(VariableTest::parse(&mut rest)?);
            match rest.split_off_first().copied() {
                Some("and") => {}
                Some("or") => alternatives.push(std::mem::take(&mut tests)),
                Some(_) => {
                    return Err("in a condition, a variable is compared by ==, !=, <, <=, > or >=, \
                                tests are joined by `and` or `or`, and a text with spaces has quotes"
                        .into());
                }
                None => break,
            }
        }
        alternatives.push(tests);
        Ok(Self(alternatives))
    }

    pub(super) fn holds(&self, values: Values<'_>) -> bool {
        self.0.iter().any(|tests| tests.iter().all(|test| test.holds(values)))
    }

    /// Whether it compares a variable with `word`.
    pub(super) fn has_word(&self, word: &str) -> bool {
        self.0.iter().flatten().flat_map(|test| &test.comparison).any(|(_, own)| own == word)
    }
}

impl VariableTest {
    /// Takes its tokens from the front of `rest`.
    fn parse(rest: &mut &[&str]) -> Result<Self, String> {
        let is_negated = rest.first() == Some(&"not");
        *rest = &rest[usize::from(is_negated)..];
        let name = *rest.split_off_first().ok_or("a condition needs a variable")?;
        let variable = Variable::named(name)?;
        let operator = OPERATORS.iter().find(|(sign, ..)| rest.first() == Some(sign));
        let Some(&(sign, ordering, is_opposite)) = operator else {
            return Ok(Self { variable, comparison: None, is_negated });
        };
        let word = *rest.get(1).ok_or_else(|| format!("`{name} {sign}` needs a value"))?;
        *rest = &rest[2..];
        let mut word = if word.starts_with(['"', '\'']) { &word[1..word.len() - 1] } else { word };
        if variable.is_number() && word.parse::<u64>().is_err() {
            return Err(format!("`{name}` is a number, and `{}` is none", first_word(word)));
        }
        if !variable.is_number() && ordering != Equal {
            return Err(format!("`{name}` is no number; compare it by == or !="));
        }
        if let Some(choices) = variable.choices() {
            word = choices.iter().find(|it| it.eq_ignore_ascii_case(word)).ok_or_else(|| {
                let word = first_word(word);
                let choices = choices.join(", ");
                format!("`{name}` is never `{word}`, but one of: {choices}")
            })?;
        }
        let comparison = Some((ordering, word.to_owned()));
        Ok(Self { variable, comparison, is_negated: is_negated != is_opposite })
    }

    fn holds(&self, values: Values<'_>) -> bool {
        let value = values(self.variable, usize::MAX);
        let holds = match &self.comparison {
            None => !["", "0", "false"].contains(&&*value),
            Some((ordering, word)) if self.variable.is_number() => {
                value.parse::<u64>().ok().cmp(&word.parse().ok()) == *ordering
            }
            Some((_, word)) => value == *word,
        };
        holds != self.is_negated
    }
}

/// Words, operators, and texts with their quotes.
fn tokens(mut text: &str) -> Result<Vec<&str>, String> {
    let is_sign = |c: char| "=!<>".contains(c);
    let mut tokens = Vec::new();
    while let Some(first) = text.chars().next() {
        let end = match first {
            '"' | '\'' => text[1..].find(first).ok_or("a quote in a condition is not closed")? + 2,
            _ => text
                .find(|c: char| c.is_whitespace() || is_sign(c) != is_sign(first))
                .unwrap_or(text.len()),
        };
        tokens.push(&text[..end]);
        text = text[end..].trim_start();
    }
    Ok(tokens)
}
