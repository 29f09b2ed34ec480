//! Converts a Liquid template of a notification: its variables, and conditions on the status
//! (`renderTemplate` in server/notification-providers/notification-provider.js).

use crate::draft::EntryDraft;

const STATUS: &str =
    "{{if state == up}}✅ Up{{else if severity == warning}}🟠 Warning{{else}}🔴 Down{{end}}";
/// The `reason` of a recovery is that of its outage.
const RESULT: &str = "{{if state == up}}OK{{else}}{{reason}}{{end}}";
const STATUS_NUMBER: &str = "{{if state == up}}1{{else}}0{{end}}";

/// Sets `key` to the template, or notes why it is lost.
pub(super) fn set(draft: &mut EntryDraft, key: &str, theirs: &str) {
    match convert(theirs.trim()) {
        Ok(ours) => draft.text(key, &ours),
        Err(part) => draft.lose(&format!("its {key} template, because of `{part}`")),
    };
}

/// The error is the tag or output that has no counterpart.
fn convert(theirs: &str) -> Result<String, &str> {
    let mut ours = String::new();
    let mut rest = theirs;
    while let Some(start) = rest.as_bytes().windows(2).position(|it| it == b"{{" || it == b"{%") {
        let (literal, markup) = rest.split_at(start);
        let is_tag = markup.starts_with("{%");
        let end = if is_tag { "%}" } else { "}}" };
        let (inner, after) = markup[2..].split_once(end).ok_or(&markup[..2])?;
        ours += if inner.starts_with('-') { literal.trim_end() } else { literal };
        rest = if inner.ends_with('-') { after.trim_start() } else { after };
        let inner = inner.trim_matches('-').trim();
        ours += &if is_tag { tag(inner) } else { output(inner) }.ok_or(inner)?;
    }
    Ok(ours + rest)
}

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
    match filter.trim() {
        "json" if value != STATUS_NUMBER => Some(format!("\"{value}\"")),
        "" | "json" => Some(value.to_owned()),
        _ => None,
    }
}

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

fn condition(test: &str) -> Option<&'static str> {
    // A message about an expiry has neither.
    if ["heartbeatJSON", "monitorJSON"].contains(&test.trim()) {
        return Some("severity != warning");
    }
    let operator = ["==", "!=", " contains "].into_iter().find(|it| test.contains(it))?;
    let (name, value) = test.split_once(operator)?;
    let value = value.trim().replace('\'', "\"");
    let is_part = operator == " contains ";
    let is_up = match (&*dotted(name), &*value) {
        ("heartbeatJSON.status", "1") | ("status" | "STATUS", "\"✅ Up\"") => true,
        ("heartbeatJSON.status", "0") | ("status" | "STATUS", "\"🔴 Down\"") => false,
        ("status" | "STATUS", "\"Up\"") if is_part => true,
        ("status" | "STATUS", "\"Down\"") if is_part => false,
        _ => return None,
    };
    Some(if is_up == (operator == "!=") { "state != up" } else { "state == up" })
}

/// `a.b` for `a['b']`.
fn dotted(name: &str) -> String {
    name.trim().replace('[', ".").replace(['\'', '"', ']'], "")
}
