//! Reads a `Field` as a single value: a string, number, boolean, duration, time, keyword, address
//! or path.
//!
//! Some methods accept alternative spellings. They must report the canonical spelling to
//! `Field::respell`, so that it is stored instead. The methods named `as_*` and `is_*` only inspect
//! the value, and report nothing.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use super::Field;
use crate::address::Address;
use crate::error::ConfigError;
use crate::yaml::YamlNode;
use crate::yaml_edit::YamlValue;
use crate::{duration, spelling, suggest, time};

/// The maximum number of values that are corrected automatically in one file, for example by
/// putting quotes around `1e3`. Beyond this limit, an unquoted number where a string is expected is
/// an error.
const RESPELLINGS_MAX: usize = 200;

impl<'a> Field<'a> {
    /// Reads the value as a string. An unquoted value that YAML parses as a number, a boolean or
    /// null is rejected, because it may not be what the user typed. For example, a tool that
    /// rewrites the file may turn `1.10` into `1.1` (H62).
    pub fn text(&self) -> Result<&'a str, ConfigError> {
        match self.tree {
            YamlNode::Text(text) => Ok(text),
            YamlNode::List(_) | YamlNode::Table(_) => Err(self.expected("text")),
            YamlNode::Nothing | YamlNode::Switch(_) | YamlNode::Whole(_) | YamlNode::Number => {
                // Reject the value, unless it is a word such as `1e3`. Tools that follow YAML 1.1
                // treat such a word as a string and write it without quotes, but this YAML 1.2
                // parser reads it as a number.
                let word = self.number_source_text().filter(|word| is_yaml_1_1_text(word));
                let word = word.ok_or_else(|| {
                    self.expected("text").hint("if it is meant as text, put it in quotes")
                })?;
                self.respell(YamlValue::Text(word.to_owned()));
                Ok(word)
            }
        }
    }

    /// Reads the value as a single string or a list of strings.
    pub(crate) fn texts(&self) -> Result<Vec<String>, ConfigError> {
        self.one_or_more().iter().map(|item| item.text().map(str::to_owned)).collect()
    }

    /// Reads a string, an integer, a boolean or null as text. The last three are formatted as in
    /// JSON.
    pub fn literal(&self) -> Result<String, ConfigError> {
        match self.tree {
            YamlNode::Nothing => Ok("null".into()),
            YamlNode::Switch(is_on) => Ok(is_on.to_string()),
            YamlNode::Whole(number) => Ok(number.to_string()),
            YamlNode::Number | YamlNode::Text(_) | YamlNode::List(_) | YamlNode::Table(_) => {
                self.text().map(str::to_owned)
            }
        }
    }

    /// Like `text`, but also accepts an integer or a boolean that is written in its usual form.
    /// Another form, such as `True` or `0x10`, needs quotes, because a rewrite would change it.
    pub(crate) fn exact_text(&self) -> Result<&'a str, ConfigError> {
        if matches!(self.tree, YamlNode::Whole(_) | YamlNode::Switch(_))
            && let Some(written) = self.source_text()
            && written == self.literal()?
        {
            return Ok(written);
        }
        self.text()
    }

    /// Like `literal`, but also accepts a fraction or a negative number, and returns it exactly as
    /// written in the file. That text is obtained from `hex`, which works for any unquoted number.
    pub fn literal_or_number(&self) -> Result<String, ConfigError> {
        if *self.tree == YamlNode::Number { self.hex().map(str::to_owned) } else { self.literal() }
    }

    /// Reads the value as a string of hexadecimal digits.
    ///
    /// YAML parses unquoted digits such as `1234` as a number, so such digits are taken from the
    /// source text. The caller must check their length, because a tool that rewrote the file may
    /// have changed the number's form, for example by dropping leading zeros.
    pub fn hex(&self) -> Result<&'a str, ConfigError> {
        let Some(digits) = self.number_source_text() else { return self.text() };
        self.respell(YamlValue::Text(digits.to_owned()));
        Ok(digits)
    }

    /// Returns the source text of a value that YAML parsed as a number. This recovers a string that
    /// the user forgot to quote, such as `0123`.
    ///
    /// Returns `None` for a file that the cluster has committed. Missing quotes are added before a
    /// file is committed, so an unquoted number there really is a number.
    fn number_source_text(&self) -> Option<&'a str> {
        let is_number = matches!(self.tree, YamlNode::Whole(_) | YamlNode::Number);
        let is_within_limit = self.source.respellings.borrow().len() < RESPELLINGS_MAX;
        if !is_number || self.is_committed() || !is_within_limit {
            return None;
        }
        self.source_text()
    }

    /// Returns the value as it is written in the file.
    fn source_text(&self) -> Option<&'a str> {
        let (spans, path) = self.source.spans(&self.path)?;
        // Use the source text only if the file really has this value at `path`. A value that comes
        // from a default or from normalization is not in the file, so any text at `path` would
        // belong to a different value.
        if spans.tree.at(&path) != Some(self.tree) {
            return None;
        }
        spans.text.get(spans.value(&path)?)
    }

    /// Returns the value if it is a string.
    pub fn as_text(&self) -> Option<&'a str> {
        match self.tree {
            YamlNode::Text(text) => Some(text),
            YamlNode::Nothing | YamlNode::Switch(_) | YamlNode::Whole(_) | YamlNode::Number => None,
            YamlNode::List(_) | YamlNode::Table(_) => None,
        }
    }

    /// Returns whether the value is the number 0. Some duration keys accept it without a unit.
    pub(crate) fn is_zero(&self) -> bool {
        *self.tree == YamlNode::Whole(0)
    }

    /// Reads the value as an integer in the range `least..=most`.
    pub(crate) fn whole(&self, least: u64, most: u64) -> Result<u64, ConfigError> {
        let number = match self.tree {
            YamlNode::Whole(number) => *number,
            YamlNode::Text(digits) => {
                // Accept a quoted integer, unless it has leading zeros. Those would make it octal
                // in YAML 1.1.
                let number = digits.parse().ok().filter(|number| u64::to_string(number) == *digits);
                let number = number.ok_or_else(|| self.expected("an integer"))?;
                self.respell(YamlValue::Whole(number));
                number
            }
            YamlNode::Nothing
            | YamlNode::Switch(_)
            | YamlNode::Number
            | YamlNode::List(_)
            | YamlNode::Table(_) => return Err(self.expected("an integer")),
        };

        if (least..=most).contains(&number) {
            return Ok(number);
        }

        let range = match most {
            u64::MAX => format!("at least {least}"),
            _ => format!("{least} to {most}"),
        };
        Err(self.problem(format!("{} must be {range}, but is {number}", self.name())))
    }

    /// Reads the value as a boolean. As in YAML 1.1, `yes`, `no`, `on` and `off` are accepted too.
    pub fn switch(&self) -> Result<bool, ConfigError> {
        let is_on = self.as_switch().ok_or_else(|| self.expected("true or false"))?;
        if self.as_text().is_some() {
            self.respell(YamlValue::Switch(is_on));
        }
        Ok(is_on)
    }

    /// Returns the value if it is a boolean, or one of the words that YAML 1.1 has for a boolean.
    pub(crate) fn as_switch(&self) -> Option<bool> {
        self.tree.as_switch()
    }

    /// Returns whether the value is `off`. `false` and `no` count too, since YAML 1.1 tools rewrite
    /// `off` as `false`.
    pub fn is_off(&self) -> bool {
        self.as_switch() == Some(false)
    }

    /// Checks only that the value is neither a list nor a mapping. This is for keys that are
    /// accepted but not used.
    pub(crate) fn scalar(&self) -> Result<(), ConfigError> {
        match self.tree {
            YamlNode::List(_) | YamlNode::Table(_) => Err(self.expected("a single value")),
            YamlNode::Nothing
            | YamlNode::Switch(_)
            | YamlNode::Whole(_)
            | YamlNode::Number
            | YamlNode::Text(_) => Ok(()),
        }
    }

    /// Reads the value as a duration, such as `250ms` or `5s`.
    pub(crate) fn duration(&self) -> Result<Duration, ConfigError> {
        let typed = match self.tree {
            YamlNode::Whole(number) => number.to_string(),
            YamlNode::Text(text) => text.clone(),
            YamlNode::Nothing
            | YamlNode::Switch(_)
            | YamlNode::Number
            | YamlNode::List(_)
            | YamlNode::Table(_) => {
                return Err(self.expected("a duration").hint("write one like 250ms, 5s, 2m or 1h"));
            }
        };

        let span = duration::parse(&typed).map_err(|error| match error {
            duration::DurationError::NoUnit(text) => self
                .problem(format!("{} is `{text}`, without a unit", self.name()))
                .hint(format!("write `{text}ms`, `{text}s`, `{text}m`, `{text}h` or `{text}d`")),
            error @ (duration::DurationError::Malformed(_)
            | duration::DurationError::TooLong(_)) => {
                self.problem(format!("{}: {error}", self.name()))
            }
        })?;

        if !duration::is_usual(&typed) {
            self.respell(YamlValue::Word(duration::show(span)));
        }
        Ok(span)
    }

    /// Reads the value as a duration in the range `least..=most`.
    pub(crate) fn duration_within(
        &self,
        least: Duration,
        most: Duration,
    ) -> Result<Duration, ConfigError> {
        let span = self.duration()?;
        if (least..=most).contains(&span) {
            return Ok(span);
        }

        let least = duration::show(least);
        let most = duration::show(most);
        let shown = duration::show(span);
        let name = self.name();
        Err(self.problem(format!("{name} must be {least} to {most}, but is {shown}")))
    }

    /// Reads the value as an RFC 3339 timestamp.
    pub fn time(&self) -> Result<SystemTime, ConfigError> {
        let text = self.text()?;
        let time = time::parse(text).ok_or_else(|| {
            // If the text becomes valid with a `Z` appended, only its offset from UTC is missing.
            let in_utc = format!("{text}Z");
            let is_local = time::parse(&in_utc).is_some() || spelling::instant(&in_utc).is_some();
            let why = if is_local { "has no offset from UTC" } else { "is not a time" };
            self.problem(format!("{} is `{}`, which {why}", self.name(), text.escape_debug())).hint(
                "write UTC like \"2026-03-01T22:00:00Z\", or a local time like \
                 \"2026-03-01T23:00:00+01:00\", in quotes",
            )
        })?;

        if !time::is_usual(text) {
            self.respell(YamlValue::Text(time::show(time)));
        }
        Ok(time)
    }

    /// Reads the value as one of `words`, and returns the matching word.
    pub(crate) fn word(&self, words: &[&'static str]) -> Result<&'static str, ConfigError> {
        self.index_in(words).map(|index| words[index])
    }

    /// Reads the value as one of `words`, and returns its index. Case is ignored, and `-` matches
    /// `_`.
    pub fn index_in(&self, words: &[&'static str]) -> Result<usize, ConfigError> {
        let text = self.text()?;
        let index =
            words.iter().position(|word| suggest::is_same(word, text)).ok_or_else(|| {
                let suggestion = suggest::did_you_mean(text, words);
                let unknown =
                    format!("{}: unknown value `{}`{suggestion}", self.name(), text.escape_debug());
                self.problem(unknown).hint(format!("valid values: {}", words.join(", ")))
            })?;

        if words[index] != text {
            self.respell(YamlValue::Word(words[index].to_owned()));
        }
        Ok(index)
    }

    /// Reads the value as an address of the form `HOST:PORT`.
    pub fn address(&self) -> Result<Address<'a>, ConfigError> {
        let text = self.text()?;
        Address::parse(text).map_err(|error| {
            let name = self.name();
            self.problem(format!("{name} is `{}`: {error}", text.escape_debug()))
                .hint("write host:port, such as \"10.0.0.1:9901\" or \"[2001:db8::1]:9901\"")
        })
    }

    /// Reads the value as an address that other nodes can connect to. Rejects a wildcard address,
    /// and an address that names a local interface.
    pub(crate) fn specific_address(&self) -> Result<Address<'a>, ConfigError> {
        let address = self.address()?;
        if address.is_for_others() {
            return Ok(address);
        }

        if let Some(interface) = address.interface() {
            let message = format!("{} names an interface of one machine, {interface}", self.name());
            let advice = format!(
                "write {} here, and the interface in `listen` of each node's node.yaml",
                address.for_others()
            );
            return Err(self.problem(message).hint(advice));
        }

        let message = format!("{} is a wildcard address", self.name());
        Err(self.problem(message).hint("write the address that the other nodes connect to"))
    }

    /// Reads the value as an absolute path.
    pub fn absolute_path(&self) -> Result<PathBuf, ConfigError> {
        let path = PathBuf::from(self.text()?);
        if path.is_absolute() {
            return Ok(path);
        }
        Err(self.invalid("an absolute path", "write the full path, starting with /"))
    }
}

/// Returns whether `word` is a number in YAML 1.2 but a string in YAML 1.1, like `1e3` and `0o17`.
/// YAML 1.1 tools such as PyYAML write these strings without quotes
/// (<https://yaml.org/type/float.html>).
fn is_yaml_1_1_text(word: &str) -> bool {
    let has_exponent = word.contains(['e', 'E']) && !word.contains('.') && !word.starts_with("0x");
    has_exponent || word.starts_with("0o")
}
