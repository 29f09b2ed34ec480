//! A writer for the Prometheus text exposition format, version 0.0.4.

use core::time::Duration;

/// The HTTP content type of the exposition format.
pub const KIND: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Type of a metric family.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// A value that only increases, and restarts from zero when the process restarts.
    Counter,
    /// A value that can increase and decrease.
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

/// A builder for a page of metrics.
#[derive(Debug, Default)]
pub struct PrometheusText {
    text: String,
    /// The name of the metric family to which samples are currently added.
    family: &'static str,
}

impl PrometheusText {
    /// Starts a metric family.
    pub fn family(&mut self, family: &'static str, kind: Kind, help: &str) {
        self.family = family;
        let kind = kind.word();
        self.text.push_str(&format!("# HELP {family} {help}\n# TYPE {family} {kind}\n"));
    }

    /// Adds a sample to the current metric family.
    pub fn sample(&mut self, labels: &[(&str, &str)], value: &str) {
        self.part("", labels, value);
    }

    /// Adds a sample whose name is that of the current family followed by `suffix`, such as `_sum`.
    pub fn part(&mut self, suffix: &str, labels: &[(&str, &str)], value: &str) {
        self.text.push_str(self.family);
        self.text.push_str(suffix);

        for (index, (name, text)) in labels.iter().enumerate() {
            self.text.push(if index == 0 { '{' } else { ',' });
            self.text.push_str(name);
            self.text.push_str("=\"");
            push_escaped(&mut self.text, text);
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

    /// Returns the finished text.
    pub fn end(self) -> String {
        self.text
    }
}

/// Appends the value of a label to `output`, with backslash, double quote and line feed escaped.
fn push_escaped(output: &mut String, value: &str) {
    for c in value.chars() {
        match c {
            '\\' | '"' => output.extend(['\\', c]),
            '\n' => output.extend(['\\', 'n']),
            _ => output.push(c),
        }
    }
}

/// Formats `span` in seconds, with microsecond precision and without trailing zeros.
pub fn seconds(span: Duration) -> String {
    let text = format!("{}.{:06}", span.as_secs(), span.subsec_micros());
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// Formats a boolean as the sample value `1` or `0`.
pub fn bool_value(is_true: bool) -> &'static str {
    if is_true { "1" } else { "0" }
}
