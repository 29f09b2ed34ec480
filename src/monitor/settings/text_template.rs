//! Templates of messages: text with `{{variable|filter}}` and `{{if condition}}…{{end}}`. Every
//! variable always has a value and there are no loops, so a template that was accepted cannot fail
//! during an incident.

use std::cell::RefCell;
use std::collections::BTreeMap;

use quorate_config::settings::error::ConfigError;
use quorate_config::settings::keys::{Release, Type, ValueType};
use quorate_config::settings::reader::Field;
use quorate_protocol::text::shortened;

use super::escape::Syntax;
use super::template_condition::TemplateCondition;
use super::template_variable::{VARIABLES, Values, Variable, first_word};

pub(super) const TEMPLATE: Type<TextTemplate> =
    Type::new(ValueType::Verbatim, TextTemplate::read).format("a template");

/// Longest template, in bytes.
const BYTES_MAX: usize = 4096;
/// How often a template may insert the subject or the text. Those can be templates themselves, so
/// their repetitions multiply.
const REPETITIONS_MAX: usize = 32;
/// The smallest argument of the filter `max`.
const CUT_BYTES_MIN: usize = 10;

/// A parsed template. Each `If` has its `End`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TextTemplate(Vec<TemplatePart>);

#[derive(Clone, PartialEq, Eq, Debug)]
enum TemplatePart {
    /// The author's own text.
    Literal(String),
    /// A variable, its filter, and the length to which it is cut first.
    Value(Variable, Option<TemplateFilter>, usize),
    If(TemplateCondition),
    /// `else if`, or without a condition `else`.
    Else(Option<TemplateCondition>),
    End,
}

/// What is done to the value of a variable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum TemplateFilter {
    /// It is written in capitals.
    Upper,
    /// It is percent-encoded.
    Url,
    /// It cannot become a mention or a disguised link in a chat service.
    Chat,
}

/// Collects the parts of a template, and matches `else` and `end` with their `if`.
#[derive(Default)]
struct TemplateParser {
    parts: Vec<TemplatePart>,
    /// For each open `if`, whether it has had its `else`.
    open: Vec<bool>,
    /// Whether the last tag ended in `-}}`.
    trims_next: bool,
}

impl TextTemplate {
    fn read(field: &Field<'_>) -> Result<Self, ConfigError> {
        let text = field.text()?;
        let template = Self::parse(text).map_err(|why| mistake(field, &why))?;
        template.declare(field, text)?;
        Ok(template)
    }

    fn parse(mut text: &str) -> Result<Self, String> {
        if !(1..=BYTES_MAX).contains(&text.len()) {
            return Err(format!("a template has 1 to {BYTES_MAX} bytes"));
        }
        let mut parser = TemplateParser::default();
        while let Some((literal, rest)) = text.split_once("{{") {
            let (tag, rest) = rest.split_once("}}").ok_or("`{{` is not closed by `}}`")?;
            parser.add(literal, tag, part(tag)?)?;
            text = rest;
        }
        parser.finish(text)
    }

    /// The template in a URL, a header or an argument. Braces around anything but a variable or a
    /// complete condition are text there, since they may be part of a secret, or of another
    /// program's template.
    pub fn embedded_in(text: &str) -> Self {
        let is_value = |part: &TemplatePart| matches!(part, TemplatePart::Value(..));
        Self::embedded(text, &|_| true)
            .or_else(|_| Self::embedded(text, &is_value))
            .expect("without conditions nothing stays open")
    }

    fn embedded(mut text: &str, is_wanted: &dyn Fn(&TemplatePart) -> bool) -> Result<Self, String> {
        let mut parser = TemplateParser::default();
        while let Some(end) = text.find("}}") {
            let (head, rest) = text.split_at(end + "}}".len());
            let added = head[..end].rsplit_once("{{").and_then(|(literal, tag)| {
                // The spaces of a URL may be percent-encoded.
                let part = part(&tag.replace("%20", " ")).ok().filter(is_wanted)?;
                parser.add(literal, tag, part).ok()
            });
            if added.is_none() {
                parser.add_literal(head);
            }
            text = rest;
        }
        parser.finish(text)
    }

    /// Notes the release that the template in the argument `field` needs, and refuses one that
    /// repeats itself.
    pub(super) fn declare_embedded(field: &Field<'_>) -> Result<(), ConfigError> {
        field.as_text().map_or(Ok(()), |text| Self::embedded_in(text).declare(field, text))
    }

    /// The same for a URL or a header, where a condition with a mistake is not meant as text.
    pub(super) fn check_embedded(field: &Field<'_>) -> Result<(), ConfigError> {
        let text = field.as_text().filter(|it| it.contains("{{if ") && !field.is_committed());
        text.map(Self::parse).transpose().map_err(|why| mistake(field, &why))?;
        Self::declare_embedded(field)
    }

    fn declare(&self, field: &Field<'_>, text: &str) -> Result<(), ConfigError> {
        let is_new = |part: &TemplatePart| match part {
            TemplatePart::Literal(_) => false,
            TemplatePart::Value(variable, _, limit) => {
                *variable > Variable::Text
                    || *limit != usize::MAX
                    || text.contains("{{-")
                    || text.contains("-}}")
            }
            TemplatePart::If(_) | TemplatePart::Else(_) | TemplatePart::End => true,
        };
        if self.0.iter().any(is_new) {
            field.requires(Release::V0_9);
        }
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

    /// Whether it is the same text for every notice.
    pub(crate) fn is_literal(&self) -> bool {
        self.0.iter().all(|part| matches!(part, TemplatePart::Literal(_)))
    }

    /// Whether a condition compares a variable with `word`.
    pub(crate) fn tests_for(&self, word: &str) -> bool {
        self.0.iter().any(|part| {
            matches!(part, TemplatePart::If(it) | TemplatePart::Else(Some(it)) if it.has_word(word))
        })
    }

    /// The text for `values`, which are escaped. The author's own text is not.
    pub fn fill(&self, values: Values<'_>, syntax: Syntax) -> String {
        let mut text = String::new();
        let values = remembered(values);
        for part in self.chosen(&values) {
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

    /// The mentions in the author's own text for `values`, such as `<!here>`, `<@&ROLE>` and
    /// `@ann:example.net`.
    pub fn mentions(&self, values: Values<'_>) -> Vec<&str> {
        let mut found = Vec::new();
        for part in self.chosen(&remembered(values)) {
            let TemplatePart::Literal(text) = part else { continue };
            let starts = text.match_indices(['<', '@']);
            found.extend(starts.filter_map(|(at, _)| mention_at(text, at)));
        }
        found
    }

    /// The literals and values in the branches whose conditions hold.
    fn chosen(&self, values: Values<'_>) -> Vec<&TemplatePart> {
        // For each open `if`: whether the present branch applies, and whether no later one can.
        let mut chosen = Vec::new();
        let mut open = Vec::<(bool, bool)>::new();
        for part in &self.0 {
            let applies = open.last().is_none_or(|(applies, _)| *applies);
            match part {
                TemplatePart::Literal(_) | TemplatePart::Value(..) => {
                    chosen.extend(applies.then_some(part));
                }
                TemplatePart::If(condition) => {
                    let holds = applies && condition.holds(values);
                    open.push((holds, holds || !applies));
                }
                TemplatePart::Else(condition) => {
                    let (applies, is_decided) = open.last_mut().expect("it follows an `if`");
                    *applies = !*is_decided && condition.iter().all(|it| it.holds(values));
                    *is_decided |= *applies;
                }
                TemplatePart::End => open.truncate(open.len() - 1),
            }
        }
        chosen
    }
}

impl TemplateParser {
    /// Adds `literal`, and the `part` that `tag` stands for. After an error nothing was added.
    fn add(&mut self, literal: &str, tag: &str, part: TemplatePart) -> Result<(), String> {
        match (&part, self.open.last_mut()) {
            (TemplatePart::Literal(_) | TemplatePart::Value(..), _) => {}
            (TemplatePart::If(_), _) => self.open.push(false),
            (TemplatePart::Else(_), None) => return Err("`{{else}}` has no `{{if}}`".into()),
            (TemplatePart::End, None) => return Err("`{{end}}` has no `{{if}}`".into()),
            (TemplatePart::Else(_), Some(true)) => {
                return Err("only `{{end}}` can follow `{{else}}`".into());
            }
            (TemplatePart::Else(condition), Some(has_else)) => *has_else = condition.is_none(),
            (TemplatePart::End, Some(_)) => self.open.truncate(self.open.len() - 1),
        }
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
        match self.open.is_empty() {
            true => Ok(TextTemplate(self.parts)),
            false => Err("`{{if}}` is not closed by `{{end}}`".into()),
        }
    }
}

/// Computes each of `values` once, since that may mean filling another template.
fn remembered(values: Values<'_>) -> impl Fn(Variable, usize) -> String {
    let known = RefCell::new(BTreeMap::new());
    move |variable, limit| {
        let mut known = known.borrow_mut();
        known.entry((variable, limit)).or_insert_with(|| values(variable, limit)).clone()
    }
}

fn mistake(field: &Field<'_>, why: &str) -> ConfigError {
    let names: Vec<_> = VARIABLES.iter().map(|(name, _)| *name).collect();
    field.problem(format!("{}: {why}", field.name())).hint(format!(
        "variables: {}; filters: upper, url, chat, max N; a condition: \
         {{{{if state == up}}}}…{{{{else}}}}…{{{{end}}}}",
        names.join(", ")
    ))
}

/// What stands between `{{` and `}}`.
fn part(tag: &str) -> Result<TemplatePart, String> {
    let tag = tag.strip_prefix('-').unwrap_or(tag);
    let tag = tag.strip_suffix('-').unwrap_or(tag).trim();
    match keyword(tag) {
        ("if", condition) => TemplateCondition::parse(condition).map(TemplatePart::If),
        ("else", "") => Ok(TemplatePart::Else(None)),
        ("else", rest) => match keyword(rest) {
            ("if", condition) => Ok(TemplatePart::Else(Some(TemplateCondition::parse(condition)?))),
            _ => Err("only `if` can follow `else`".into()),
        },
        ("end", "") => Ok(TemplatePart::End),
        _ => value(tag),
    }
}

/// The first word of `text`, and the rest.
fn keyword(text: &str) -> (&str, &str) {
    let (word, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    (word, rest.trim_start())
}

fn value(tag: &str) -> Result<TemplatePart, String> {
    let mut steps = tag.split('|').map(str::trim);
    let variable = Variable::named(steps.next().unwrap_or_default())?;
    let mut filter = None;
    let mut limit = usize::MAX;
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

fn mention_at(text: &str, at: usize) -> Option<&str> {
    let (before, rest) = text.split_at(at);
    if rest.starts_with("<!") || rest.starts_with("<@") {
        return Some(&rest[..=rest.find('>')?]);
    }
    // After these it is part of a mail address, a URL or a mention in brackets.
    if before.ends_with(|c: char| c.is_alphanumeric() || "</|".contains(c)) {
        return None;
    }
    let is_name = |c: char| c.is_alphanumeric() || "._=-/+:".contains(c);
    let name = rest.strip_prefix('@')?.split(|c| !is_name(c)).next()?.trim_end_matches(['.', ':']);
    (!name.is_empty()).then(|| &rest[..=name.len()])
}
