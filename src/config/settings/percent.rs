//! Percentages such as `1%` or `0.5%`, stored in parts per million. A value that cannot be stored
//! exactly is rejected.

/// Parts per million in one percent.
const PPM_PER_PERCENT: u64 = 10_000;

/// Parses `1%`, `0.05%` or `1 %` as parts per million, up to `100%`; `None` if it is invalid or
/// inexact.
pub fn parse(text: &str) -> Option<u64> {
    let number = text.trim().strip_suffix('%')?.trim_end();
    let (whole, part) = number.split_once('.').unwrap_or((number, "0"));
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    if !is_digits(whole) || !is_digits(part) || part.len() > 4 {
        return None;
    }
    let fraction: u64 = format!("{part:0<4}").parse().ok()?;
    let ppm = whole.parse::<u64>().ok()?.checked_mul(PPM_PER_PERCENT)?.checked_add(fraction)?;
    (ppm <= 100 * PPM_PER_PERCENT).then_some(ppm)
}

/// Formats parts per million as a percentage, which `parse` accepts.
pub fn show(ppm: u64) -> String {
    let decimals = format!("{:04}", ppm % PPM_PER_PERCENT);
    let decimals = decimals.trim_end_matches('0');
    let point = if decimals.is_empty() { "" } else { "." };
    format!("{}{point}{decimals}%", ppm / PPM_PER_PERCENT)
}
