//! Percentages such as `1%` or `0.5%`, stored in parts per million. A value that cannot be stored
//! exactly is rejected.

/// Parts per million in one percent.
const PPM_PER_PERCENT: u64 = 10_000;

/// Parses a percentage such as `1%`, `0.05%` or `1 %` into parts per million. Returns `None` if the
/// text is invalid, exceeds `100%`, or has more than four decimals.
pub fn parse(text: &str) -> Option<u64> {
    let number = text.trim().strip_suffix('%')?.trim_end();
    let (whole, decimals) = number.split_once('.').unwrap_or((number, "0"));
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    if !is_digits(whole) || !is_digits(decimals) || decimals.len() > 4 {
        return None;
    }

    // Pad the decimals with zeros to four digits, which gives parts per million: `.5` is 5000.
    let fraction: u64 = format!("{decimals:0<4}").parse().ok()?;
    let ppm = whole.parse::<u64>().ok()?.checked_mul(PPM_PER_PERCENT)?.checked_add(fraction)?;
    (ppm <= 100 * PPM_PER_PERCENT).then_some(ppm)
}

/// Formats parts per million as a percentage, in a form that `parse` accepts.
pub fn show(ppm: u64) -> String {
    let decimals = format!("{:04}", ppm % PPM_PER_PERCENT);
    let decimals = decimals.trim_end_matches('0');
    let point = if decimals.is_empty() { "" } else { "." };
    format!("{}{point}{decimals}%", ppm / PPM_PER_PERCENT)
}
