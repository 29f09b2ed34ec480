//! The condition of an `{{if}}` tag in a message template, such as `severity == critical and not
//! acknowledged_by`.

use std::cmp::Ordering::{self, Equal, Greater, Less};

use super::template_variable::{Values, Variable, first_word};

/// The comparison operators. Each is expressed as a test for one ordering, which may be negated.
/// For example, `>=` is the negation of `Less`.
const OPERATORS: [Operator; 6] = [
    Operator { sign: "==", ordering: Equal, is_opposite: false },
    Operator { sign: "!=", ordering: Equal, is_opposite: true },
    Operator { sign: "<", ordering: Less, is_opposite: false },
    Operator { sign: ">=", ordering: Less, is_opposite: true },
    Operator { sign: ">", ordering: Greater, is_opposite: false },
    Operator { sign: "<=", ordering: Greater, is_opposite: true },
];

struct Operator {
    sign: &'static str,
    ordering: Ordering,
    /// Whether the test for `ordering` is negated. For example, `>=` is "not `Less`".
    is_opposite: bool,
}

/// A condition in disjunctive normal form: the outer list is joined by `or`, and each inner list by
/// `and`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct TemplateCondition(Vec<Vec<VariableTest>>);

/// One test in a condition, such as `not acknowledged_by` or `count > 1`.
#[derive(Clone, PartialEq, Eq, Debug)]
struct VariableTest {
    variable: Variable,
    /// The comparison, such as `(Greater, "1")` for `count > 1`. `None` for a test of the bare
    /// variable, which is true unless the variable is empty, `0` or `false`.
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

    /// Returns whether the condition compares any variable with `word`.
    pub(super) fn has_word(&self, word: &str) -> bool {
        self.0.iter().flatten().flat_map(|test| &test.comparison).any(|(_, own)| own == word)
    }
}

impl VariableTest {
    /// Parses one test of the form `[not] VARIABLE [OPERATOR VALUE]`, and removes its tokens from
    /// the front of `rest`.
    fn parse(rest: &mut &[&str]) -> Result<Self, String> {
        let is_negated = rest.first() == Some(&"not");
        if is_negated {
            *rest = &rest[1..];
        }
        let name = *rest.split_off_first().ok_or("a condition needs a variable")?;
        let variable = Variable::named(name)?;

        let operator = OPERATORS.into_iter().find(|it| rest.first() == Some(&it.sign));
        let Some(Operator { sign, ordering, is_opposite }) = operator else {
            return Ok(Self { variable, comparison: None, is_negated });
        };

        // Consume the operator and the value, and remove any quotes from the value.
        let word = *rest.get(1).ok_or_else(|| format!("`{name} {sign}` needs a value"))?;
        *rest = &rest[2..];
        let mut word = if word.starts_with(['"', '\'']) { &word[1..word.len() - 1] } else { word };

        // Reject a comparison that makes no sense for this variable.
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

        // `is_negated` stands for a leading `not`, and `is_opposite` for a negating operator such
        // as `!=`. If both are set, as in `not state != up`, they cancel out.
        let comparison = Some((ordering, word.to_owned()));
        Ok(Self { variable, comparison, is_negated: is_negated != is_opposite })
    }

    fn holds(&self, values: Values<'_>) -> bool {
        // Get the whole value, without a limit on its length.
        let value = values(self.variable, usize::MAX);
        let holds = match &self.comparison {
            None => !["", "0", "false"].contains(&&*value),
            Some((ordering, word)) if self.variable.is_number() => {
                // Compare the two sides as numbers. A value that is not a number is parsed as
                // `None`, which sorts below every number.
                value.parse::<u64>().ok().cmp(&word.parse().ok()) == *ordering
            }
            Some((_, word)) => value == *word,
        };
        holds != self.is_negated
    }
}

/// Splits a condition into words, operators and quoted strings. A quoted string keeps its quotes.
fn tokens(mut text: &str) -> Result<Vec<&str>, String> {
    let is_sign = |c: char| "=!<>".contains(c);
    let mut tokens = Vec::new();
    while let Some(first) = text.chars().next() {
        let end = match first {
            // A quoted string extends to the next quote of the same kind. Add 2 for the opening and
            // the closing quote, to get the length of the token.
            '"' | '\'' => text[1..].find(first).ok_or("a quote in a condition is not closed")? + 2,
            // Any other token ends at whitespace, or where a word and an operator meet.
            _ => text
                .find(|c: char| c.is_whitespace() || is_sign(c) != is_sign(first))
                .unwrap_or(text.len()),
        };
        tokens.push(&text[..end]);
        text = text[end..].trim_start();
    }
    Ok(tokens)
}
