//! The conditions on a value in a JSON response, and the regular expressions that `expect` uses.

use std::fmt;

use quorate_settings::error::ConfigError;
use quorate_settings::keys::{Mapping, SWITCH, Shape, TEXTS, Type, ValueType, keys, text};
use quorate_settings::reader::Field;
use regex_lite::{Regex, RegexBuilder};

/// The maximum number of regular expressions in one key.
const PATTERNS_MAX: usize = 8;
/// The size limits, in KiB, that are tried in turn when a regular expression is compiled. The
/// smallest one that suffices is recorded as the size of the expression.
const PATTERN_SIZES_KIB: [usize; 5] = [1, 2, 4, 8, 16];

pub(super) const PATTERNS: Type<Vec<Pattern>> =
    text("a regular expression, or a list of at most 8", patterns)
        .value(ValueType::Verbatim)
        .shape(Shape::OneOrMore);
const VALUES: Type<Vec<String>> = Type::new(ValueType::Scalar, values).shape(Shape::OneOrMore);
const NUMBER: Type<f64> = Type::new(ValueType::Scalar, number);
const MAPPING: Mapping = Mapping::new("expect.json", &[ValueTest::KEYS]).or_only("is");

keys! {
    /// What a value must be like. All conditions must hold.
    #[derive(Clone, PartialEq, Debug, Default)]
    pub struct ValueTest {
        /// It is one of these.
        pub is: Vec<String> = VALUES.or_empty(),
        /// It is none of these.
        pub not: Vec<String> = VALUES.or_empty(),
        /// It is a greater number.
        pub above: Option<f64> = NUMBER,
        /// It is this number, or a greater one.
        pub at_least: Option<f64> = NUMBER,
        /// It is a smaller number.
        pub below: Option<f64> = NUMBER,
        /// It is this number, or a smaller one.
        pub at_most: Option<f64> = NUMBER,
        /// Its text contains each of these.
        pub contains: Vec<String> = TEXTS.or_empty(),
        /// Its text matches each of these.
        pub matches: Vec<Pattern> = PATTERNS.or_empty(),
        /// Its text matches none of these.
        pub not_matches: Vec<Pattern> = PATTERNS.or_empty(),
        /// Whether it is present and not null.
        pub exists: Option<bool> = SWITCH,
        /// A value that is missing or null meets the conditions.
        pub optional: bool = SWITCH.or("false"),
        /// The conditions on the number of its items, keys or characters.
        pub length: Option<Box<ValueTest>> =
            Type::new(ValueType::Scalar, |field| ValueTest::of(field).map(Box::new)),
        /// One of the values that `*` selects is enough.
        pub any: bool = SWITCH.or("false"),
    }
}

impl ValueTest {
    /// Reads a value, a list of values, or a mapping of conditions.
    pub(super) fn of(field: &Field<'_>) -> Result<Self, ConfigError> {
        let test = Self::read(&field.table(&MAPPING)?)?;

        let name = field.name();
        // `any` and `optional` only modify conditions, so they are not enough on their own.
        let only_modifiers = Self { any: test.any, optional: test.optional, ..Self::default() };
        if test == only_modifiers {
            let problem = field.problem(format!("{name} has no condition"));
            return Err(problem.hint("write a value, or a condition such as {exists: true}"));
        }

        let only_absence = Self { exists: Some(false), ..Self::default() };
        if test.exists == Some(false) && test != only_absence {
            let message = format!("{name} has further conditions on a value that must not exist");
            return Err(field.problem(message).hint("keep `exists: false`, or the others"));
        }

        if test.optional && test.exists.is_some() {
            let message = format!("{name} has both `optional` and `exists`");
            return Err(field.problem(message).hint("remove one of them"));
        }

        Ok(test)
    }

    /// Returns whether all conditions are negative (`not`, `not_matches` or `exists: false`).
    /// Negative conditions are met even if the wildcard `*` selects nothing, as in an empty JSON
    /// array.
    pub(crate) fn only_excludes(&self) -> bool {
        let other_conditions = Self { not: Vec::new(), not_matches: Vec::new(), ..self.clone() };
        self.exists == Some(false) || other_conditions == Self::default()
    }
}

/// A valid regular expression.
#[derive(Clone, Debug)]
pub struct Pattern {
    regex: Regex,
    /// The size of the compiled expression in KiB, rounded up. In the worst case, the search time
    /// per byte is proportional to this size.
    pub size_kib: usize,
}

impl Pattern {
    /// Returns whether the expression matches anywhere in `text`.
    pub fn is_in(&self, text: &str) -> bool {
        self.regex.is_match(text)
    }

    /// Returns whether a match in a partial text is sure to remain a match when more text arrives.
    /// This is false if the expression contains an end anchor or a word boundary.
    pub(crate) fn ignores_end(&self) -> bool {
        !["$", "\\z", "\\b", "\\B", "\\>"].iter().any(|it| self.regex.as_str().contains(it))
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.regex.as_str() == other.regex.as_str()
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}`", self.regex.as_str())
    }
}

fn patterns(field: &Field<'_>) -> Result<Vec<Pattern>, ConfigError> {
    let items = field.one_or_more();
    let name = field.name();
    if items.len() > PATTERNS_MAX {
        let problem = field.problem(format!("{name} has more than {PATTERNS_MAX} items"));
        return Err(problem.hint("join alternatives with `|`"));
    }

    let mut patterns = Vec::new();
    for item in &items {
        let mut builder = RegexBuilder::new(item.text()?);
        let mut compile = |size_kib: usize| {
            builder.size_limit(size_kib << 10).build().map(|regex| Pattern { regex, size_kib })
        };

        // Compile the expression with increasing size limits, and keep the first that succeeds. If
        // all fail, report the error for the largest limit.
        let [smaller @ .., largest] = PATTERN_SIZES_KIB;
        let compiled = match smaller.into_iter().find_map(|size_kib| compile(size_kib).ok()) {
            Some(pattern) => Ok(pattern),
            None => compile(largest),
        };

        let pattern = compiled.map_err(|why| {
            item.problem(format!("{name} is not a valid regular expression: {why}")).hint(
                "write it in single quotes, without look-around, backreferences, Unicode classes \
                 or counts of several hundred",
            )
        })?;
        patterns.push(pattern);
    }

    Ok(patterns)
}

fn values(field: &Field<'_>) -> Result<Vec<String>, ConfigError> {
    let items = field.one_or_more();
    if items.is_empty() {
        let problem = field.problem(format!("{} lists no value", field.name()));
        return Err(problem.hint("to expect an empty list, write {length: 0}"));
    }
    items.iter().map(Field::literal_or_number).collect()
}

fn number(field: &Field<'_>) -> Result<f64, ConfigError> {
    let number = field.literal_or_number()?.trim().parse().ok().filter(|it: &f64| it.is_finite());
    number.ok_or_else(|| field.invalid("a number", "write one like 3, 0.8 or -20, without a unit"))
}
