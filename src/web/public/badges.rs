//! SVG badges of the public checks.

use quorate_config::wire::http::{HttpResponse, percent_decoded};
use quorate_config::wire::words::Vocabulary;
use quorate_monitor::formats::PublicState;

use crate::public::files::escaped;
use crate::public::status::PublicStatus;

const GREEN: &str = "#17804f";
const AMBER: &str = "#a36200";
const RED: &str = "#c4281f";
const BLUE: &str = "#2563b8";
const GREY: &str = "#6e737c";
/// The space beside a text, in pixels.
const PADDING: usize = 6;

/// The badge at `badge.svg` or `badge/KIND/NAME.svg`.
pub(super) fn find(status: &PublicStatus, path: &str) -> Option<HttpResponse> {
    let path = path.strip_prefix("badge")?.strip_suffix(".svg")?;
    if path.is_empty() {
        return Some(badge("status", of_state(status.state())));
    }
    let (kind, name) = path.strip_prefix('/')?.split_once('/')?;
    let name = percent_decoded(name);
    let check = status.checks.iter().find(|check| *check.name == name)?;
    let (label, value) = match kind {
        "state" => (&*name, Some(of_state(check.state))),
        "uptime" => ("uptime 30d", check.uptime_ppm.map(of_uptime)),
        "latency" => (kind, check.latency_us.map(|us| (format!("{} ms", us.div_ceil(1000)), BLUE))),
        _ => return None,
    };
    Some(badge(label, value.unwrap_or_else(|| ("no data".to_owned(), GREY))))
}

fn of_state(state: PublicState) -> (String, &'static str) {
    let colour = match state {
        PublicState::Up => GREEN,
        PublicState::Degraded => AMBER,
        PublicState::Down => RED,
        PublicState::Maintenance => BLUE,
        PublicState::Paused | PublicState::Unknown => GREY,
    };
    (state.word().to_owned(), colour)
}

/// Rounds down: any downtime is less than 100%.
fn of_uptime(ppm: u64) -> (String, &'static str) {
    let colour = match ppm {
        1_000_000.. => return ("100%".to_owned(), GREEN),
        990_000.. => GREEN,
        950_000.. => AMBER,
        _ => RED,
    };
    (format!("{}.{:02}%", ppm / 10_000, ppm / 100 % 100), colour)
}

fn badge(label: &str, (value, colour): (String, &str)) -> HttpResponse {
    let label_width = width(label);
    let value_width = width(&value);
    let left = label_width + 2 * PADDING;
    let right = value_width + 2 * PADDING;
    let label = escaped(label);
    let whole = left + right;
    let start = left + PADDING;
    let svg = format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='{whole}' height='20' role='img'>\
         <title>{label}: {value}</title><rect width='{start}' height='20' rx='3' fill='#444a52'/>\
         <g fill='{colour}'><rect x='{left}' width='{right}' height='20' rx='3'/>\
         <rect x='{left}' width='{PADDING}' height='20'/></g>\
         <g fill='#fff' font-family='Verdana,DejaVu Sans,sans-serif' font-size='11'>\
         <text x='{PADDING}' y='14' textLength='{label_width}'>{label}</text>\
         <text x='{start}' y='14' textLength='{value_width}'>{value}</text></g></svg>"
    );
    HttpResponse { kind: "image/svg+xml", ..HttpResponse::line(200, &svg) }
}

/// An estimate in pixels; `textLength` fits the text to it in any font.
fn width(text: &str) -> usize {
    let of = |letter| match letter {
        'i' | 'j' | 'l' | 'I' | '.' | ',' | ':' | '\'' => 3,
        'f' | 'r' | 't' | ' ' | '-' | '/' | '(' | ')' => 4,
        'm' | 'w' | 'M' | 'W' | '%' | '\u{2e80}'.. => 11,
        _ => 7,
    };
    text.chars().map(of).sum()
}
