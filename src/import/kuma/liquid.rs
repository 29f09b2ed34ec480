//! Converts the Liquid template of an uptime-kuma notification into a quorate template. Only
//! variables and conditions on the status are supported (`renderTemplate` in
//! server/notification-providers/notification-provider.js).

use crate::draft::EntryDraft;

/// The template for the Liquid variable `status`.
const STATUS: &str =
    "{{if state == up}}✅ Up{{else if severity == warning}}🟠 Warning{{else}}🔴 Down{{end}}";
/// The quorate template that replaces `heartbeatJSON.msg`. For a recovery it yields the fixed text
/// `OK`, because `{{reason}}` would still describe the outage.
const RESULT: &str = "{{if state == up}}OK{{else}}{{reason}}{{end}}";
/// The template for `heartbeatJSON.status`, which is 1 for up and 0 for down.
const STATUS_NUMBER: &str = "{{if state == up}}1{{else}}0{{end}}";

/// Sets `key` to the converted form of the Liquid template `theirs`. If it cannot be converted,
/// adds a note with the reason instead.
pub(super) fn set(draft: &mut EntryDraft, key: &str, theirs: &str) {
    match convert(theirs.trim()) {
        Ok(ours) => draft.text(key, &ours),
        Err(part) => draft.note_lost(&format!("its {key} template, because of `{part}`")),
    };
}

/// Converts a Liquid template. On failure, returns the first tag or output expression that has no
/// equivalent in quorate.
fn convert(theirs: &str) -> Result<String, &str> {
    let mut ours = String::new();
    let mut rest = theirs;
    while let Some(start) = rest.as_bytes().windows(2).position(|it| it == b"{{" || it == b"{%") {
        let (literal, markup) = rest.split_at(start);
        let is_tag = markup.starts_with("{%");
        let end = if is_tag { "%}" } else { "}}" };
        let (opening, remainder) = markup.split_at(2);
        let (inner, after) = remainder.split_once(end).ok_or(opening)?;

        // A `-` just inside a delimiter removes the adjacent white space.
        ours += if inner.starts_with('-') { literal.trim_end() } else { literal };
        rest = if inner.ends_with('-') { after.trim_start() } else { after };

        let inner = inner.trim_matches('-').trim();
        let converted = if is_tag { tag(inner) } else { output(inner) };
        ours += &converted.ok_or(inner)?;
    }
    Ok(ours + rest)
}

/// Converts the expression in a Liquid output, `{{ … }}`.
fn output(expression: &str) -> Option<String> {
    let (name, filter) = expression.split_once('|').unwrap_or((expression, ""));
    let value = match &*dotted(name) {
        "name" | "NAME" | "monitorJSON.name" => "{{check}}",
        "hostnameOrURL" | "HOSTNAME_OR_URL" | "monitorJSON.url" | "monitorJSON.hostname" => {
            "{{target}}"
        }
        "monitorJSON.description" => "{{description}}",
        "status" | "STATUS" => STATUS,
        "msg" => &["[{{check}}] [", STATUS, "] ", RESULT].concat(),
        "heartbeatJSON.status" => STATUS_NUMBER,
        "heartbeatJSON.msg" => RESULT,
        "heartbeatJSON.time" => "{{time}}",
        "heartbeatJSON.localDateTime" => "{{local_time}}",
        _ => return None,
    };

    // Only the filter `json` is supported. It puts quotes around every value except a number.
    match filter.trim() {
        "json" if value != STATUS_NUMBER => Some(format!("\"{value}\"")),
        "" | "json" => Some(value.to_owned()),
        _ => None,
    }
}

/// Converts the content of a Liquid tag, `{% … %}`.
fn tag(text: &str) -> Option<String> {
    let ours = match text.split_once(char::is_whitespace).unwrap_or((text, "")) {
        ("if", test) => format!("if {}", condition(test)?),
        ("elsif", test) => format!("else if {}", condition(test)?),
        ("else", "") => "else".to_owned(),
        ("endif", "") => "end".to_owned(),
        _ => return None,
    };
    Some(["{{", &ours, "}}"].concat())
}

/// Converts the condition of an `if` or `elsif` tag. Returns `None` unless it tests whether the
/// monitor is up, or whether the message is an expiry warning.
fn condition(test: &str) -> Option<&'static str> {
    // A template can test whether one of these two variables is set. uptime-kuma sets them in every
    // message except an expiry warning. So the test means "this message is not a warning".
    if ["heartbeatJSON", "monitorJSON"].contains(&test.trim()) {
        return Some("severity != warning");
    }

    let operator = ["==", "!=", " contains "].into_iter().find(|it| test.contains(it))?;
    let (name, value) = test.split_once(operator)?;
    let value = value.trim().replace('\'', "\"");
    let is_substring_test = operator == " contains ";

    let compares_with_up = match (&*dotted(name), &*value) {
        ("heartbeatJSON.status", "1") | ("status" | "STATUS", "\"✅ Up\"") => true,
        ("heartbeatJSON.status", "0") | ("status" | "STATUS", "\"🔴 Down\"") => false,
        ("status" | "STATUS", "\"Up\"") if is_substring_test => true,
        ("status" | "STATUS", "\"Down\"") if is_substring_test => false,
        _ => return None,
    };

    // `== Up` and `!= Down` both mean that the monitor is up.
    let means_up = if operator == "!=" { !compares_with_up } else { compares_with_up };
    Some(if means_up { "state == up" } else { "state != up" })
}

/// Converts the bracket notation `a['b']` to `a.b`.
fn dotted(name: &str) -> String {
    name.trim().replace('[', ".").replace(['\'', '"', ']'], "")
}
