//! Converts the templates of other tools: variables, and the conditions of Go's text/template.

const COMPARISONS: [(&str, &str); 6] =
    [("eq", "=="), ("ne", "!="), ("lt", "<"), ("le", "<="), ("gt", ">"), ("ge", ">=")];

/// A template under conversion.
pub(super) struct TemplateDraft<'a> {
    /// Words of the form `THEIRS=OURS`.
    variables: &'a str,
    pub(super) text: String,
    /// The variables without a counterpart whose optional parts were left out.
    pub(super) lost: Vec<&'a str>,
    /// What `.` stands for in each open block.
    blocks: Vec<&'a str>,
    /// How many of the open blocks are left out.
    skipped: usize,
}

impl<'a> TemplateDraft<'a> {
    /// The error is the action that has no counterpart.
    pub(super) fn convert(theirs: &'a str, variables: &'a str) -> Result<Self, &'a str> {
        let (text, lost, blocks) = Default::default();
        let mut draft = Self { variables, text, lost, blocks, skipped: 0 };
        let mut parts = theirs.trim_end().split("{{");
        let mut literal = parts.next().unwrap_or_default();
        for part in parts {
            let (action, next) = part.split_once("}}").unwrap_or_default();
            draft.add(if action.starts_with('-') { literal.trim_end() } else { literal });
            literal = if action.ends_with('-') { next.trim_start() } else { next };
            let action = action.trim_matches('-').trim();
            draft.add_action(action).ok_or(action)?;
        }
        draft.add(literal);
        Ok(draft)
    }

    fn add(&mut self, text: &str) {
        if self.skipped == 0 {
            self.text += text;
        }
    }

    fn add_action(&mut self, action: &'a str) -> Option<()> {
        let (keyword, rest) = split(action);
        let is_option = rest.starts_with(".Check.") && self.variable(rest).is_none();
        let ours = match keyword {
            _ if action.starts_with("/*") => return Some(()),
            "if" | "with" if self.skipped > 0 || is_option => {
                self.lost.extend((self.skipped == 0).then_some(rest));
                self.skipped += 1;
                return Some(());
            }
            "else" if self.skipped == 1 => return None,
            _ if self.skipped > 0 => {
                self.skipped -= usize::from(keyword == "end");
                return Some(());
            }
            "if" | "with" => {
                let condition = self.condition(rest)?;
                let dot = if keyword == "with" { Some(rest) } else { self.blocks.last().copied() };
                self.blocks.push(dot.unwrap_or("."));
                format!("if {condition}")
            }
            "else" if rest.is_empty() => keyword.to_owned(),
            "else" => format!("else if {}", self.condition(rest.strip_prefix("if ")?.trim())?),
            "end" => self.blocks.pop().map(|_| keyword.to_owned())?,
            // A format that only pads.
            "printf" => {
                let (format, name) = split(rest);
                let width = format.strip_prefix("\"%")?.strip_suffix('"')?;
                let kind = width.trim_start_matches(|c: char| c == '-' || c.is_ascii_digit());
                let variable = self.variable(name)?;
                if !["s", "d", "v"].contains(&kind) {
                    return None;
                }
                variable.to_owned()
            }
            _ => self.variable(action)?.to_owned(),
        };
        self.add(&["{{", &ours, "}}"].concat());
        Some(())
    }

    /// With its filter.
    fn variable(&self, name: &str) -> Option<&'a str> {
        let name = if name == "." { self.blocks.last()? } else { name };
        let mut known = self.variables.split(' ').filter_map(|pair| pair.split_once('='));
        known.find(|(theirs, _)| *theirs == name).map(|(_, ours)| ours)
    }

    /// One test, or `and` or `or` of several.
    fn condition(&self, text: &str) -> Option<String> {
        let (joint @ ("and" | "or"), mut rest) = split(text) else { return self.test(text) };
        let mut tests = Vec::new();
        while !rest.is_empty() {
            let (test, others) = match rest.strip_prefix('(') {
                Some(inner) => inner.split_once(')')?,
                None => split(rest),
            };
            tests.push(self.test(test.trim())?);
            rest = others.trim_start();
        }
        Some(tests.join(&format!(" {joint} ")))
    }

    fn test(&self, text: &str) -> Option<String> {
        let bare = |name| self.variable(name)?.split('|').next();
        let (function, arguments) = split(text);
        if arguments.is_empty() {
            return bare(text).map(str::to_owned);
        }
        if function == "not" {
            return Some(format!("not {}", bare(arguments)?));
        }
        let (_, sign) = COMPARISONS.iter().find(|(name, _)| *name == function)?;
        let (name, value) = split(arguments);
        let name = bare(name)?;
        let word = value.trim_matches('"').to_ascii_lowercase();
        let is = |holds: bool| if holds == (function == "eq") { "==" } else { "!=" };
        Some(match (name, &*word) {
            // Only a first success has the verb UP, and there is no message about that.
            ("verb", "up") => if function == "eq" { "not verb" } else { "verb" }.to_owned(),
            // Reminders, flapping and warnings are all down there.
            ("verb" | "state", "down") => format!("state {} up", is(false)),
            ("verb", "recovered") => format!("state {} up", is(true)),
            ("kind", "icmp") => format!("kind {sign} ping"),
            _ if value.starts_with('.') => return None,
            _ => format!("{name} {sign} {value}"),
        })
    }
}

/// The first word of `text`, and the rest.
fn split(text: &str) -> (&str, &str) {
    let (word, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    (word, rest.trim_start())
}
