//! What a successful answer of each provider contains. A 2xx status alone may come from a login
//! page, a captive portal or another service at a wrong URL (N15).

use serde_json::Value;

/// Larger answers are not parsed. That of a provider repeats at most the message.
const JSON_BYTES_MAX: usize = 64 << 10;

/// Whose answer is expected.
#[derive(Clone, Copy)]
pub(super) enum Confirmation<'a> {
    /// Any answer that contains this text, which may be empty.
    Text(&'a str),
    Slack,
    Discord,
    Telegram,
    Matrix,
    Ntfy,
    Gotify,
    Pushover,
    PagerDuty,
    Alertmanager,
}

impl Confirmation<'_> {
    /// Whether `body` says that the message was accepted.
    pub(super) fn is_in(self, body: &str) -> bool {
        let body = body.trim();
        let json = (body.len() <= JSON_BYTES_MAX).then(|| serde_json::from_str(body).ok());
        let json: Value = json.flatten().unwrap_or_default();
        // Other servers imitate these interfaces, and answer with no more than this.
        let is_bare = ["", "ok", "{}"].iter().any(|bare| body.eq_ignore_ascii_case(bare));
        match self {
            Self::Text(text) => body.contains(text),
            // Slack and Mattermost answer `ok`, Slack's other interfaces `{"ok":true}`, and
            // Rocket.Chat `{"success":true}`.
            Self::Slack => is_bare || json["ok"] == true || json["success"] == true,
            // The stored message. Discord returns it only with `wait=true`.
            Self::Discord | Self::Gotify => is_bare || !json["id"].is_null(),
            Self::Ntfy => is_bare || json["event"] == "message" || json["id"].is_string(),
            // <https://core.telegram.org/bots/api#making-requests>
            Self::Telegram => json["ok"] == true,
            // The only field of the response to `PUT /rooms/{roomId}/send`, and required.
            Self::Matrix => json["event_id"].is_string(),
            // <https://pushover.net/api#response>
            Self::Pushover => json["status"] == 1,
            Self::PagerDuty => is_bare || json["status"] == "success",
            // `postAlerts` in its api/v2/openapi.yaml has no body.
            Self::Alertmanager => is_bare,
        }
    }
}
