//! Prometheus text format, version 0.0.4.

use core::time::Duration;

/// Content type of the text.
pub const KIND: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Type of a metric family.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// Only grows, and restarts from zero with the process.
    Counter,
    /// Rises and falls.
    Gauge,
    /// Buckets, a sum and a count.
    Histogram,
    /// A sum and a count.
    Summary,
}

impl Kind {
    fn word(self) -> &'static str {
        match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Histogram => "histogram",
            Self::Summary => "summary",
        }
    }
}

/// Metrics under construction.
#[derive(Debug, Default)]
pub struct PrometheusText {
    text: String,
    family: &'static str,
}

impl PrometheusText {
    /// Starts a metric family.
    pub fn family(&mut self, family: &'static str, kind: Kind, help: &str) {
        self.family = family;
        let kind = kind.word();
        self.text.push_str(&format!("# HELP {family} {help}\n# TYPE {family} {kind}\n"));
    }

    /// Adds a sample.
    pub fn sample(&mut self, labels: &[(&str, &str)], value: &str) {
        self.part("", labels, value);
    }

    /// Adds a sample with a suffix, such as `_sum`.
    pub fn part(&mut self, part: &str, labels: &[(&str, &str)], value: &str) {
        self.text.push_str(self.family);
        self.text.push_str(part);
        for (index, (name, text)) in labels.iter().enumerate() {
            self.text.push(if index == 0 { '{' } else { ',' });
            self.text.push_str(name);
            self.text.push_str("=\"");
            self.text.extend(text.chars().flat_map(escaped).flatten());
            self.text.push('"');
        }
        self.text.push_str(if labels.is_empty() { " " } else { "} " });
        self.text.push_str(value);
        self.text.push('\n');
    }

    /// Adds a family with a single sample, without labels.
    pub fn one(&mut self, family: &'static str, kind: Kind, help: &str, value: &str) {
        self.family(family, kind, help);
        self.sample(&[], value);
    }

    /// Completes the text.
    pub fn end(self) -> String {
        self.text
    }
}

/// Escapes the three characters that have a meaning in a label's value.
fn escaped(c: char) -> [Option<char>; 2] {
    match c {
        '\\' | '"' => [Some('\\'), Some(c)],
        '\n' => [Some('\\'), Some('n')],
        _ => [Some(c), None],
    }
}

/// Seconds, to the microsecond.
pub fn seconds(span: Duration) -> String {
    let text = format!("{}.{:06}", span.as_secs(), span.subsec_micros());
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// A boolean as a value.
pub fn bool_value(is_so: bool) -> &'static str {
    if is_so { "1" } else { "0" }
}
