//! Slack (<https://api.slack.com/messaging/webhooks>), Mattermost and Rocket.Chat. Without mrkdwn,
//! only `&`, `<` and `>` are special.

use quorate_alerting::message::SendFailure;
use quorate_config::settings::keys::Secrecy;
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
        // Only an attachment has a color. The words stay in `text`, which notifications show.
        let mut bar = json!({"color": color, "fallback": message.verb(), "title": message.verb()});
        if let Some(link) = message.link() {
            bar["title"] = format!("{}: open in quorate", message.verb()).into();
            bar["title_link"] = link.into();
        }
        let body = json!({
            "text": text,
            "attachments": [bar],
            "mrkdwn": false,
            "unfurl_links": false,
            "unfurl_media": false,
        });
        Ok(ProviderRequest {
            method: "POST",
            head: message.head(&self.0)?,
            body: body.to_string(),
            // Slack and Mattermost respond with `ok`, Slack's other APIs with `{"ok":true}`, and
            // Rocket.Chat with `{"success":true}` ("Handling errors" in Slack's page above,
            // `incomingWebhook` in Mattermost, `WebhookTriggerResult` in @slack/webhook,
            // `executeIntegrationRest` in Rocket.Chat).
            confirmation: Confirmation::JsonOrBare(|it| it["ok"] == true || it["success"] == true),
        })
    }
}
