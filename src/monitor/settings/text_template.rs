//! Message templates: text with `{{variable|filter}}` and `{{if condition}}…{{end}}` tags.
//!
//! Once a template is parsed, rendering it cannot fail, so it never holds up an alert. That is
//! because every variable always has a value, and there are no loops.

use std::cell::RefCell;
use std::collections::BTreeMap;

use quorate_protocol::text::shortened;
use quorate_settings::error::ConfigError;
use quorate_settings::keys::{Type, ValueType};
use quorate_settings::reader::Field;

use super::escape::Syntax;
use super::template_condition::TemplateCondition;
use super::template_variable::{VARIABLES, Values, Variable, first_word};

pub(super) const TEMPLATE: Type<TextTemplate> =
    Type::new(ValueType::Verbatim, TextTemplate::read).format("a template");

/// The maximum length of a template, in bytes.
const BYTES_MAX: usize = 4096;
/// How many times a template may insert the variables `subject` and `text`. These values may
/// themselves be produced by templates, so the length of a message can multiply. The limit keeps it
/// from becoming huge.
const REPETITIONS_MAX: usize = 32;
/// The smallest length, in bytes, that the template filter `max` accepts as its argument.
const CUT_BYTES_MIN: usize = 10;
/// The length limit of a variable without the filter `max`.
const UNLIMITED: usize = usize::MAX;

/// A parsed template, as a flat list of parts. Every `If` has a matching `End`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TextTemplate(Vec<TemplatePart>);

#[derive(Clone, PartialEq, Eq, Debug)]
enum TemplatePart {
    /// Text outside of tags, which is copied unchanged.
    Literal(String),
    /// A variable, its optional filter, and the maximum length in bytes, which may be `UNLIMITED`.
    /// The value is shortened before the filter is applied.
    Value(Variable, Option<TemplateFilter>, usize),
    If(TemplateCondition),
    /// An `else if` tag with its condition, or a plain `else` tag.
    Else(Option<TemplateCondition>),
    End,
}

/// A transformation that is applied to the value of a variable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum TemplateFilter {
    /// Converts the value to upper case.
    Upper,
    /// Percent-encodes the value.
    Url,
    /// Escapes the value so that it cannot form a mention or a disguised link in a chat service.
    Chat,
}

/// The state of an `if` whose `end` has not been reached yet, while a template is evaluated.
struct OpenIf {
    /// Whether the current branch is part of the output.
    is_active: bool,
    /// Whether all remaining branches of this `if` must be skipped. That is so once a branch was
    /// taken, or if the whole `if` is inside a skipped branch of an outer `if`.
    is_decided: bool,
}

/// Collects the parts of a template, and matches `else` and `end` with their `if`.
#[derive(Default)]
struct TemplateParser {
    parts: Vec<TemplatePart>,
    /// A stack with one flag for each unclosed `if`. The flag is true once that `if` has had its
    /// plain `else`.
    open: Vec<bool>,
    /// Whether the last tag ended in `-}}`, which removes the whitespace that follows it.
    trims_next: bool,
}

impl TextTemplate {
    fn read(field: &Field<'_>) -> Result<Self, ConfigError> {
        let text = field.text()?;
        let template = Self::parse(text).map_err(|why| syntax_error(field, &why))?;
        template.check_repetitions(field)?;
        Ok(template)
    }

    fn parse(mut text: &str) -> Result<Self, String> {
        if !(1..=BYTES_MAX).contains(&text.len()) {
            return Err(format!("a template has 1 to {BYTES_MAX} bytes"));
        }

        let mut parser = TemplateParser::default();
        while let Some((literal, rest)) = text.split_once("{{") {
            let (tag, rest) = rest.split_once("}}").ok_or("`{{` is not closed by `}}`")?;
            parser.add(literal, tag, parse_tag(tag)?)?;
            text = rest;
        }
        parser.finish(text)
    }

    /// Parses a template that is embedded in a URL, a header or a program argument.
    ///
    /// This never fails. Braces may also be part of a secret, or of another program's template. So
    /// they count as template syntax only if they enclose a variable, or belong to a complete `if`
    /// block. Any other braces are literal text.
    pub fn embedded_in(text: &str) -> Self {
        let is_value = |part: &TemplatePart| matches!(part, TemplatePart::Value(..));
        // First try to parse both variables and `if` blocks. That fails if an `if` is not closed.
        // In that case, parse only the variables, and treat all other tags as literal text.
        Self::embedded(text, &|_| true)
            .or_else(|_| Self::embedded(text, &is_value))
            .expect("without conditions nothing stays open")
    }

    /// Parses `text` leniently. A tag that is invalid, or that `is_wanted` rejects, is kept as
    /// literal text. Fails only if an `if` is not closed.
    fn embedded(mut text: &str, is_wanted: &dyn Fn(&TemplatePart) -> bool) -> Result<Self, String> {
        let mut parser = TemplateParser::default();
        while let Some(end) = text.find("}}") {
            // `head` ends with the closing braces. The tag begins at the last `{{` in `head`.
            let (head, rest) = text.split_at(end + "}}".len());
            text = rest;

            // `tag` may have `%20` in place of spaces if the template is part of a URL.
            if let Some((literal, tag)) = head[..end].rsplit_once("{{")
                && let Ok(part) = parse_tag(&tag.replace("%20", " "))
                && is_wanted(&part)
                && parser.add(literal, tag, part).is_ok()
            {
                continue;
            }
            parser.add_literal(head);
        }
        parser.finish(text)
    }

    /// Rejects the template embedded in `field` if it inserts the message's subject or text more
    /// than `REPETITIONS_MAX` times.
    pub(super) fn check_embedded_repetitions(field: &Field<'_>) -> Result<(), ConfigError> {
        field.as_text().map_or(Ok(()), |text| Self::embedded_in(text).check_repetitions(field))
    }

    /// Validates the template in a URL or a header, and then applies `check_embedded_repetitions`.
    /// Most invalid tags are taken as literal text there. An invalid `{{if}}` tag is an error,
    /// however, because it is unlikely to be meant literally.
    pub(super) fn check_embedded(field: &Field<'_>) -> Result<(), ConfigError> {
        // Check the syntax only in a new cluster.yaml. One that is already committed must not be
        // rejected, or the node could not load it.
        if let Some(text) = field.as_text()
            && text.contains("{{if ")
            && !field.is_committed()
        {
            Self::parse(text).map_err(|why| syntax_error(field, &why))?;
        }
        Self::check_embedded_repetitions(field)
    }

    /// Rejects a template that inserts the message's subject or text more than `REPETITIONS_MAX`
    /// times.
    fn check_repetitions(&self, field: &Field<'_>) -> Result<(), ConfigError> {
        let is_message = |part: &&TemplatePart| {
            matches!(part, TemplatePart::Value(Variable::Subject | Variable::Text, ..))
        };
        let count = self.0.iter().filter(is_message).count();
        if count > REPETITIONS_MAX && !field.is_committed() {
            let problem = format!("{} inserts the subject or the text {count} times", field.name());
            let hint = format!("a template may do that at most {REPETITIONS_MAX} times");
            return Err(field.problem(problem).hint(hint));
        }
        Ok(())
    }

    /// Returns whether the template has no tags, and so always produces the same text.
    pub(crate) fn is_literal(&self) -> bool {
        self.0.iter().all(|part| matches!(part, TemplatePart::Literal(_)))
    }

    /// Returns whether any condition in the template compares a variable with `word`.
    pub(crate) fn tests_for(&self, word: &str) -> bool {
        self.0.iter().any(|part| {
            matches!(part, TemplatePart::If(it) | TemplatePart::Else(Some(it)) if it.has_word(word))
        })
    }

    /// Renders the template with `values`. The values are escaped for `syntax`, but the template's
    /// literal text is not.
    pub fn fill(&self, values: Values<'_>, syntax: Syntax) -> String {
        let mut text = String::new();
        let values = memoized(values);

        for part in self.active_parts(&values) {
            if let TemplatePart::Literal(literal) = part {
                text += literal;
            } else if let TemplatePart::Value(variable, filter, limit) = *part {
                let value = shortened(values(variable, limit), limit);
                match filter {
                    None => syntax.append(&mut text, &value),
                    Some(TemplateFilter::Upper) => {
                        syntax.append(&mut text, &value.to_ascii_uppercase());
                    }
                    Some(TemplateFilter::Url) => Syntax::Url.append(&mut text, &value),
                    Some(TemplateFilter::Chat) => {
                        syntax.append(&mut text, &Syntax::Chat.escape(&value));
                    }
                }
            }
        }
        text
    }

    /// Returns the chat mentions, such as `<!here>`, `<@&ROLE>` and `@ann:example.net`, in the
    /// template's literal text. A mention inside an `if` counts only if `values` select its branch.
    /// Mentions in the values themselves never count.
    pub fn mentions(&self, values: Values<'_>) -> Vec<&str> {
        let mut found = Vec::new();
        for part in self.active_parts(&memoized(values)) {
            let TemplatePart::Literal(text) = part else { continue };
            let starts = text.match_indices(['<', '@']);
            found.extend(starts.filter_map(|(at, _)| mention_at(text, at)));
        }
        found
    }

    /// Evaluates the conditions, and returns the literals and variables in the branches that apply.
    fn active_parts(&self, values: Values<'_>) -> Vec<&TemplatePart> {
        let mut parts = Vec::new();
        // The `if` tags that enclose the current part, innermost last.
        let mut open = Vec::<OpenIf>::new();

        for part in &self.0 {
            let is_active = open.last().is_none_or(|innermost| innermost.is_active);
            match part {
                TemplatePart::Literal(_) | TemplatePart::Value(..) => {
                    if is_active {
                        parts.push(part);
                    }
                }
                TemplatePart::If(condition) => {
                    let holds = is_active && condition.holds(values);
                    open.push(OpenIf { is_active: holds, is_decided: holds || !is_active });
                }
                TemplatePart::Else(condition) => {
                    let innermost = open.last_mut().expect("it follows an `if`");
                    innermost.is_active = !innermost.is_decided
                        && condition.as_ref().is_none_or(|it| it.holds(values));
                    innermost.is_decided |= innermost.is_active;
                }
                TemplatePart::End => {
                    open.pop();
                }
            }
        }

        parts
    }
}

impl TemplateParser {
    /// Adds the text `literal` that precedes a tag, and then `part`, which is the parsed form of
    /// `tag`. On an error, the parser is left unchanged.
    fn add(&mut self, literal: &str, tag: &str, part: TemplatePart) -> Result<(), String> {
        match &part {
            TemplatePart::Literal(_) | TemplatePart::Value(..) => {}
            TemplatePart::If(_) => self.open.push(false),
            TemplatePart::Else(condition) => {
                let has_final_else = self.open.last_mut().ok_or("`{{else}}` has no `{{if}}`")?;
                if *has_final_else {
                    return Err("only `{{end}}` can follow `{{else}}`".into());
                }
                *has_final_else = condition.is_none();
            }
            TemplatePart::End => {
                self.open.pop().ok_or("`{{end}}` has no `{{if}}`")?;
            }
        }

        // `{{-` removes the whitespace before the tag, and `-}}` the whitespace after it.
        self.add_literal(if tag.starts_with('-') { literal.trim_end() } else { literal });
        self.parts.push(part);
        self.trims_next = tag.ends_with('-');
        Ok(())
    }

    fn add_literal(&mut self, text: &str) {
        let text = if std::mem::take(&mut self.trims_next) { text.trim_start() } else { text };
        self.parts.push(TemplatePart::Literal(text.to_owned()));
    }

    fn finish(mut self, rest: &str) -> Result<TextTemplate, String> {
        self.add_literal(rest);
        if !self.open.is_empty() {
            return Err("`{{if}}` is not closed by `{{end}}`".into());
        }
        Ok(TextTemplate(self.parts))
    }
}

/// Wraps `values` in a cache, because computing a value may require rendering another template.
fn memoized(values: Values<'_>) -> impl Fn(Variable, usize) -> String {
    let cache = RefCell::new(BTreeMap::new());
    move |variable, limit| {
        let mut cache = cache.borrow_mut();
        cache.entry((variable, limit)).or_insert_with(|| values(variable, limit)).clone()
    }
}

fn syntax_error(field: &Field<'_>, why: &str) -> ConfigError {
    let names: Vec<_> = VARIABLES.iter().map(|(name, _)| *name).collect();
    field.problem(format!("{}: {why}", field.name())).hint(format!(
        "variables: {}; filters: upper, url, chat, max N; a condition: \
         {{{{if state == up}}}}…{{{{else}}}}…{{{{end}}}}",
        names.join(", ")
    ))
}

/// Parses the text between `{{` and `}}`.
fn parse_tag(tag: &str) -> Result<TemplatePart, String> {
    // Remove the markers for trimming whitespace, which `TemplateParser::add` handles.
    let tag = tag.trim_prefix('-');
    let tag = tag.trim_suffix('-').trim();

    match keyword(tag) {
        ("if", condition) => TemplateCondition::parse(condition).map(TemplatePart::If),
        ("else", "") => Ok(TemplatePart::Else(None)),
        ("else", rest) => match keyword(rest) {
            ("if", condition) => Ok(TemplatePart::Else(Some(TemplateCondition::parse(condition)?))),
            _ => Err("only `if` can follow `else`".into()),
        },
        ("end", "") => Ok(TemplatePart::End),
        _ => parse_value(tag),
    }
}

/// Splits `text` into its first word and the rest.
fn keyword(text: &str) -> (&str, &str) {
    let (word, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    (word, rest.trim_start())
}

/// Parses a variable with its filters, such as `reason|max 160|chat`.
fn parse_value(tag: &str) -> Result<TemplatePart, String> {
    let mut steps = tag.split('|').map(str::trim);
    let variable = Variable::named(steps.next().unwrap_or_default())?;

    let mut filter = None;
    let mut limit = UNLIMITED;
    for step in steps {
        let next = match keyword(step) {
            ("", _) => continue,
            ("upper", "") => TemplateFilter::Upper,
            ("url", "") => TemplateFilter::Url,
            ("chat", "") => TemplateFilter::Chat,
            ("max", bytes) => {
                limit = bytes.parse().ok().filter(|it| *it >= CUT_BYTES_MIN).ok_or_else(|| {
                    format!("`max` needs a number of at least {CUT_BYTES_MIN}, as in `max 160`")
                })?;
                continue;
            }
            _ => return Err(format!("unknown filter `{}`", first_word(step))),
        };
        if filter.replace(next).is_some() {
            return Err("a variable has only one of the filters `upper`, `url` and `chat`".into());
        }
    }

    Ok(TemplatePart::Value(variable, filter, limit))
}

/// Returns the chat mention, such as `@ann` or `<!here>`, that starts at the offset `at` of `text`,
/// if there is one.
fn mention_at(text: &str, at: usize) -> Option<&str> {
    let (before, rest) = text.split_at(at);
    if rest.starts_with("<!") || rest.starts_with("<@") {
        // A Slack or Discord mention, such as `<!here>`, extends to the closing `>`.
        return Some(&rest[..=rest.find('>')?]);
    }

    // An `@` directly after a letter, a digit, `<`, `/` or `|` does not start a mention. It is in
    // the middle of a mail address, a URL or a `<@...>` mention.
    if before.ends_with(|c: char| c.is_alphanumeric() || "</|".contains(c)) {
        return None;
    }

    // What remains is a plain `@name`. A trailing full stop or colon is punctuation, and not part
    // of the name.
    let is_name = |c: char| c.is_alphanumeric() || "._=-/+:".contains(c);
    let name = rest.strip_prefix('@')?.split(|c| !is_name(c)).next()?.trim_end_matches(['.', ':']);
    (!name.is_empty()).then(|| &rest[..=name.len()])
}
