//! Converts the message templates of other tools to quorate's syntax. Supports variables, and the
//! conditions of Go's text/template.

/// The comparison functions of Go's templates, each with the operator that replaces it.
const COMPARISONS: [(&str, &str); 6] =
    [("eq", "=="), ("ne", "!="), ("lt", "<"), ("le", "<="), ("gt", ">"), ("ge", ">=")];

/// A template that is being converted.
pub(super) struct TemplateDraft<'a> {
    /// Maps the other tool's variables to quorate's, as space-separated words of the form
    /// `THEIRS=OURS`.
    variables: &'a str,
    /// The converted template so far.
    pub(super) text: String,
    /// The variables in the original template that quorate does not have. Each `if` or `with` block
    /// that tests one of them was dropped.
    pub(super) lost: Vec<&'a str>,
    /// The variable that `.` refers to in each open `if` or `with` block, outermost first.
    blocks: Vec<&'a str>,
    /// The nesting depth inside a block that is being dropped, or 0 outside such a block.
    dropped_depth: usize,
}

impl<'a> TemplateDraft<'a> {
    /// Converts the other tool's template `theirs`. On failure, returns the first `{{…}}` action
    /// that cannot be converted.
    pub(super) fn convert(theirs: &'a str, variables: &'a str) -> Result<Self, &'a str> {
        let mut draft = Self {
            variables,
            text: String::new(),
            lost: Vec::new(),
            blocks: Vec::new(),
            dropped_depth: 0,
        };

        // Split the template at `{{`. Every part after the first has the form `ACTION}}TEXT`.
        // `TEXT` is kept in `literal` and appended only in the next iteration, because its trailing
        // white space must be trimmed if the next action begins with `{{-`.
        let mut parts = theirs.trim_end().split("{{");
        let mut literal = parts.next().unwrap_or_default();
        for part in parts {
            let (action, next) = part.split_once("}}").unwrap_or_default();
            // In Go, `{{-` and `-}}` remove the adjacent white space.
            draft.add(if action.starts_with('-') { literal.trim_end() } else { literal });
            literal = if action.ends_with('-') { next.trim_start() } else { next };
            let action = action.trim_matches('-').trim();
            draft.add_action(action).ok_or(action)?;
        }

        draft.add(literal);
        Ok(draft)
    }

    /// Appends `text`, unless it is inside a block that is being dropped.
    fn add(&mut self, text: &str) {
        if self.dropped_depth == 0 {
            self.text += text;
        }
    }

    /// Converts and appends one action, which is the text between `{{` and `}}`. Returns `None` if
    /// the action cannot be converted.
    fn add_action(&mut self, action: &'a str) -> Option<()> {
        let is_comment = action.starts_with("/*");
        if is_comment {
            return Some(());
        }

        let (keyword, rest) = split(action);
        if self.dropped_depth > 0 {
            return self.drop_action(keyword);
        }

        let is_unknown_setting = rest.starts_with(".Check.") && self.variable(rest).is_none();
        let ours = match keyword {
            // The block tests a setting that quorate does not have, so drop the whole block.
            "if" | "with" if is_unknown_setting => {
                self.lost.push(rest);
                self.dropped_depth = 1;
                return Some(());
            }
            "if" | "with" => {
                let condition = self.condition(rest)?;
                // `with X` makes `.` refer to X, whereas `if` leaves `.` unchanged.
                let dot = if keyword == "with" { Some(rest) } else { self.blocks.last().copied() };
                self.blocks.push(dot.unwrap_or("."));
                format!("if {condition}")
            }
            "else" if rest.is_empty() => keyword.to_owned(),
            "else" => format!("else if {}", self.condition(rest.strip_prefix("if ")?.trim())?),
            "end" => {
                self.blocks.pop()?;
                keyword.to_owned()
            }
            // `printf` is supported only for padding, as in `"%-10s"`. The padding is dropped.
            "printf" => {
                let (format, name) = split(rest);
                let width = format.strip_circumfix("\"%", '"')?;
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

    /// Handles one `{{…}}` action inside an `if` or `with` block that is being dropped from the
    /// template. Writes no output, and only tracks the nesting depth.
    ///
    /// Returns `None`, which fails the conversion of the template, if the dropped block has an
    /// `else` branch. The text of that branch would otherwise be lost.
    fn drop_action(&mut self, keyword: &str) -> Option<()> {
        match keyword {
            "if" | "with" => self.dropped_depth += 1,
            "else" if self.dropped_depth == 1 => return None,
            "end" => self.dropped_depth -= 1,
            _ => {}
        }
        Some(())
    }

    /// Returns quorate's name for the variable `name`. The result may include a filter, as in
    /// `verb|upper`.
    fn variable(&self, name: &str) -> Option<&'a str> {
        let name = if name == "." { self.blocks.last()? } else { name };
        let mut pairs = self.variables.split(' ').filter_map(|pair| pair.split_once('='));
        pairs.find(|(theirs, _)| *theirs == name).map(|(_, ours)| ours)
    }

    /// Converts a condition, which is either a single test, or several tests joined by `and` or
    /// `or`.
    fn condition(&self, text: &str) -> Option<String> {
        // Go puts the operator first, as in `and (eq .To "up") .From`.
        let (operator @ ("and" | "or"), mut rest) = split(text) else { return self.test(text) };

        let mut tests = Vec::new();
        while !rest.is_empty() {
            let (test, others) = match rest.strip_prefix('(') {
                Some(inner) => inner.split_once(')')?,
                None => split(rest),
            };
            tests.push(self.test(test.trim())?);
            rest = others.trim_start();
        }

        Some(tests.join(&format!(" {operator} ")))
    }

    /// Converts a single test: a variable, `not` with a variable, or a comparison with a constant.
    fn test(&self, text: &str) -> Option<String> {
        let without_filter = |name| self.variable(name)?.split('|').next();
        let (function, arguments) = split(text);
        if arguments.is_empty() {
            return without_filter(text).map(str::to_owned);
        }
        if function == "not" {
            return Some(format!("not {}", without_filter(arguments)?));
        }

        let (_, sign) = COMPARISONS.iter().find(|(name, _)| *name == function)?;
        let (name, value) = split(arguments);
        let name = without_filter(name)?;
        let word = value.trim_matches('"').to_ascii_lowercase();
        let is_equality = function == "eq";

        Some(match (name, &*word) {
            // In QUptime, the verb `UP` marks only the very first success of a check. quorate sends
            // no message for that event, so "`verb` equals `UP`" is always false. Write false as
            // `not verb` and true as `verb`, which works because `verb` is never empty.
            ("verb", "up") => if is_equality { "not verb" } else { "verb" }.to_owned(),
            // The original template expects "down" for every problem, including reminders, flapping
            // and warnings. So a test for `down` becomes a test for any state other than `up`.
            ("verb" | "state", "down") => {
                format!("state {} up", if is_equality { "!=" } else { "==" })
            }
            ("verb", "recovered") => format!("state {} up", if is_equality { "==" } else { "!=" }),
            ("kind", "icmp") => format!("kind {sign} ping"),
            // `value` is another variable, such as `.From`. A quorate template cannot compare two
            // variables.
            _ if value.starts_with('.') => return None,
            _ => format!("{name} {sign} {value}"),
        })
    }
}

/// Splits `text` into its first word and the rest.
fn split(text: &str) -> (&str, &str) {
    let (word, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    (word, rest.trim_start())
}
