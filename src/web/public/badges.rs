//! SVG badges of the public checks.

use quorate_monitor::formats::PublicState;
use quorate_settings::percent_encoding::percent_decoded;
use quorate_wire::http::HttpResponse;
use quorate_wire::words::Vocabulary;

use crate::public::files::escaped;
use crate::public::status::PublicStatus;

const GREEN: &str = "#17804f";
const AMBER: &str = "#a36200";
const RED: &str = "#c4281f";
const BLUE: &str = "#2563b8";
const GREY: &str = "#6e737c";
/// The space on each side of a text, in pixels.
const PADDING: usize = 6;

/// Returns the badge for `path`, which is `badge.svg` for the whole page or `badge/KIND/NAME.svg`
/// for one check.
pub(super) fn find(status: &PublicStatus, path: &str) -> Option<HttpResponse> {
    let path = path.strip_circumfix("badge", ".svg")?;
    if path.is_empty() {
        return Some(badge("status", state_value(status.state())));
    }

    let (kind, name) = path.strip_prefix('/')?.split_once('/')?;
    let name = percent_decoded(name);
    let check = status.checks.iter().find(|check| *check.name == name)?;

    let (label, value) = match kind {
        "state" => (&*name, Some(state_value(check.state))),
        "uptime" => ("uptime 30d", check.uptime_ppm.map(uptime_value)),
        "latency" => (kind, check.latency_us.map(|us| (format!("{} ms", us.div_ceil(1000)), BLUE))),
        _ => return None,
    };
    Some(badge(label, value.unwrap_or_else(|| ("no data".to_owned(), GREY))))
}

/// Returns the text and colour for a state.
fn state_value(state: PublicState) -> (String, &'static str) {
    let colour = match state {
        PublicState::Up => GREEN,
        PublicState::Degraded => AMBER,
        PublicState::Down => RED,
        PublicState::Maintenance => BLUE,
        PublicState::Paused | PublicState::Unknown => GREY,
    };
    (state.word().to_owned(), colour)
}

/// Returns the text and colour for an uptime in parts per million. The percentage is rounded down,
/// so that a check with any downtime never shows 100%.
fn uptime_value(ppm: u64) -> (String, &'static str) {
    let colour = match ppm {
        1_000_000.. => return ("100%".to_owned(), GREEN),
        990_000.. => GREEN,
        950_000.. => AMBER,
        _ => RED,
    };
    (format!("{}.{:02}%", ppm / 10_000, ppm / 100 % 100), colour)
}

/// Renders a badge with `label` on a grey left half, and `value` on a right half in `colour`.
fn badge(label: &str, (value, colour): (String, &str)) -> HttpResponse {
    let label_width = width(label);
    let value_width = width(&value);
    let left_width = label_width + 2 * PADDING;
    let right_width = value_width + 2 * PADDING;
    let label = escaped(label);
    let total_width = left_width + right_width;
    let value_x = left_width + PADDING;

    let svg = format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='{total_width}' height='20' role='img'>\
         <title>{label}: {value}</title><rect width='{value_x}' height='20' rx='3' fill='#444a52'/>\
         <g fill='{colour}'><rect x='{left_width}' width='{right_width}' height='20' rx='3'/>\
         <rect x='{left_width}' width='{PADDING}' height='20'/></g>\
         <g fill='#fff' font-family='Verdana,DejaVu Sans,sans-serif' font-size='11'>\
         <text x='{PADDING}' y='14' textLength='{label_width}'>{label}</text>\
         <text x='{value_x}' y='14' textLength='{value_width}'>{value}</text></g></svg>"
    );
    HttpResponse { kind: "image/svg+xml", ..HttpResponse::line(200, &svg) }
}

/// Estimates the width of `text` in pixels. The SVG attribute `textLength` then fits the text to
/// this width in any font.
fn width(text: &str) -> usize {
    let letter_width = |letter| match letter {
        'i' | 'j' | 'l' | 'I' | '.' | ',' | ':' | '\'' => 3,
        'f' | 'r' | 't' | ' ' | '-' | '/' | '(' | ')' => 4,
        // The range from U+2E80 on covers the wide East Asian characters.
        'm' | 'w' | 'M' | 'W' | '%' | '\u{2e80}'.. => 11,
        _ => 7,
    };
    text.chars().map(letter_width).sum()
}
