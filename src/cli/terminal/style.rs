//! The style of text output: colours, glyphs and width. It is determined once, from the
//! environment.

use crate::terminal::width;

/// The meaning of a piece of text, which determines its colour. All coloured output uses one of
/// these tones.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Tone {
    /// The tone for something that works as it should.
    Good,
    /// Something needs attention.
    Warn,
    /// An error.
    Bad,
    /// The tone for the most important part of a line.
    Strong,
    /// The tone for labels and other secondary text.
    Quiet,
}

/// The formatting that the output device supports.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Style {
    /// Whether colours are written.
    pub is_coloured: bool,
    /// Whether glyphs beyond ASCII are written.
    pub is_unicode: bool,
    /// The terminal's columns and rows. `None` if the output is not a terminal, in which case text
    /// is never truncated or redrawn.
    pub size: Option<(usize, usize)>,
}

impl Style {
    /// Plain ASCII without colours and without a size limit.
    pub const PLAIN: Self = Self { is_coloured: false, is_unicode: false, size: None };

    /// Determines the style from the environment and the terminal. `environment` looks up a
    /// variable, and `terminal` holds the columns and rows if the output is a terminal.
    pub fn decide(
        environment: impl Fn(&str) -> Option<String>,
        terminal: Option<(usize, usize)>,
    ) -> Self {
        let variable = |name: &str| environment(name).filter(|value| !value.is_empty());
        let is_dumb = variable("TERM").is_none_or(|term| term == "dumb");
        let locale =
            variable("LC_ALL").or_else(|| variable("LC_CTYPE")).or_else(|| variable("LANG"));
        let locale = locale.unwrap_or_default().to_ascii_lowercase();

        Self {
            is_coloured: terminal.is_some() && !is_dumb && variable("NO_COLOR").is_none(),
            is_unicode: locale.contains("utf-8") || locale.contains("utf8"),
            // A dumb terminal cannot redraw anything, so it is treated like a pipe.
            size: if is_dumb { None } else { terminal },
        }
    }

    /// Returns `text` in the colour of `tone`, or unchanged if colours are off.
    pub fn paint(self, tone: Tone, text: &str) -> String {
        if !self.is_coloured || text.is_empty() {
            return text.to_owned();
        }

        let code = match tone {
            Tone::Good => "32",
            Tone::Warn => "33",
            Tone::Bad => "31;1",
            Tone::Strong => "1",
            Tone::Quiet => "2",
        };
        format!("\x1b[{code}m{text}\x1b[0m")
    }

    /// Returns `unicode` if the terminal can show non-ASCII glyphs, and `ascii` otherwise.
    pub fn glyph(self, unicode: &'static str, ascii: &'static str) -> &'static str {
        if self.is_unicode { unicode } else { ascii }
    }

    /// Returns `text` padded with spaces, or truncated with an ellipsis, to exactly `width`
    /// columns.
    pub(crate) fn fit(self, text: &str, width: usize) -> String {
        let cut = self.cut(text, width);
        let rest = width.saturating_sub(width::width(&cut));
        format!("{cut}{}", " ".repeat(rest))
    }

    /// Truncates `text` to at most `width` columns. Truncated text ends with an ellipsis.
    pub fn cut(self, text: &str, width: usize) -> String {
        if width::width(text) <= width {
            return text.to_owned();
        }

        let ellipsis = self.glyph("…", "..");
        let kept = width.saturating_sub(width::width(ellipsis));
        let ellipsis = width::start(ellipsis, width);
        format!("{}{ellipsis}", width::start(text, kept))
    }

    /// Returns the terminal's width in columns, or `usize::MAX` if the output is not a terminal.
    pub fn columns(self) -> usize {
        self.size.map_or(usize::MAX, |(columns, _)| columns)
    }

    /// Returns the terminal's height in rows, or `usize::MAX` if the output is not a terminal.
    pub fn rows(self) -> usize {
        self.size.map_or(usize::MAX, |(_, rows)| rows)
    }

    /// Returns a progress bar of `width` cells, of which the fraction `left / whole` is filled.
    pub fn bar(self, left: u64, whole: u64, width: usize) -> String {
        let cells = u64::try_from(width).unwrap_or(0);
        let filled = (left.min(whole) * cells).div_ceil(whole.max(1));
        let filled = usize::try_from(filled).unwrap_or(0);

        let full = self.glyph("━", "=");
        let empty = self.glyph("─", "-");
        let rest = self.paint(Tone::Quiet, &empty.repeat(width - filled));
        format!("{}{rest}", full.repeat(filled))
    }
}

/// Formats a duration in milliseconds for display. Examples are `85 ms`, `3.2 s`, `4 m 10 s`, `3 h
/// 12 m` and `5 d 2 h`.
pub fn span(ms: u64) -> String {
    let seconds = ms / 1000;
    match seconds {
        0 => format!("{ms} ms"),
        1..=59 => format!("{seconds}.{} s", ms % 1000 / 100),
        60..=3599 => format!("{} m {} s", seconds / 60, seconds % 60),
        3600..=86_399 => format!("{} h {} m", seconds / 3600, seconds % 3600 / 60),
        _ => format!("{} d {} h", seconds / 86_400, seconds % 86_400 / 3600),
    }
}

/// Formats a round-trip time in microseconds for display: `0.31 ms`, `12.4 ms`, `2.0 s`.
pub fn round_trip(us: u64) -> String {
    match us {
        0..=9_999 => format!("{}.{:02} ms", us / 1000, us % 1000 / 10),
        10_000..=999_999 => format!("{}.{} ms", us / 1000, us % 1000 / 100),
        _ => span(us / 1000),
    }
}
