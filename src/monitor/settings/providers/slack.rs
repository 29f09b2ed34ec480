//! The Slack provider (<https://api.slack.com/messaging/webhooks>), which also works with
//! Mattermost and Rocket.Chat. Messages switch mrkdwn formatting off, so Slack only treats `&`, `<`
//! and `>` as special.

use quorate_alerting::message::SendFailure;
use quorate_settings::keys::Secrecy;
use serde_json::json;

use super::{ChatMessage, ChatProvider, ContactChannel, MessageColor, Provider, TEXT_BYTES_MAX};
use crate::settings::escape::Syntax;
use crate::settings::request::{Confirmation, HttpReceiver, ProviderRequest, SECRET_URL};

pub(super) const PROVIDER: Provider = Provider::new(
    "slack",
    "Posts to a webhook of Slack, or a compatible one.",
    SECRET_URL
        .secrecy(Secrecy::UrlPath)
        .parsed_by(|field| SECRET_URL.parse(field).map(Slack).map(ContactChannel::chat)),
)
.label("Slack")
.target("Webhook URL");

#[derive(PartialEq, Debug)]
struct Slack(HttpReceiver);

impl ChatProvider for Slack {
    fn request(&self, message: &dyn ChatMessage) -> Result<ProviderRequest, SendFailure> {
        let text = message.whole(Syntax::Slack, TEXT_BYTES_MAX);
        let color = match message.color() {
            MessageColor::Red => "#d00000",
            MessageColor::Amber => "#f0a000",
            MessageColor::Grey => "#909090",
            MessageColor::Green => "#2eb886",
        };

        // Add an attachment, because only attachments can have a color. The message itself stays in
        // `text`, which is the field that notifications show.
        let mut attachment =
            json!({"color": color, "fallback": message.verb(), "title": message.verb()});
        if let Some(link) = message.link() {
            attachment["title"] = format!("{}: open in quorate", message.verb()).into();
            attachment["title_link"] = link.into();
        }

        let body = json!({
            "text": text,
            "attachments": [attachment],
            "mrkdwn": false,
            "unfurl_links": false,
            "unfurl_media": false,
        });
        Ok(ProviderRequest {
            method: "POST",
            head: message.head(&self.0)?,
            body: body.to_string(),
            // Slack and Mattermost respond with `ok`, Slack's other APIs with `{"ok":true}`, and
            // Rocket.Chat with `{"success":true}`.
            //
            // Sources: "Handling errors" in Slack's webhook documentation, `incomingWebhook` in
            // Mattermost, `WebhookTriggerResult` in @slack/webhook, and `executeIntegrationRest` in
            // Rocket.Chat.
            confirmation: Confirmation::JsonOrBare(|it| it["ok"] == true || it["success"] == true),
        })
    }
}
