//! Microsoft Teams, through a workflow with the trigger "When a Teams webhook request is received"
//! (<https://learn.microsoft.com/connectors/teams/#microsoft-teams-webhook>). It takes a message
//! with an Adaptive Card, of at most 28 KB.

use quorate_alerting::message::SendFailure;
use quorate_config::settings::keys::{Release, Secrecy};
use serde_json::{Value, json};

use super::{ChatMessage, ChatProvider, ContactChannel, MessageColor, Provider, TEXT_BYTES_MAX};
use crate::settings::request::{Confirmation, HttpReceiver, ProviderRequest, SECRET_URL};

pub(super) const PROVIDER: Provider = Provider::new(
    "teams",
    "Posts a card to a workflow of Microsoft Teams.",
    SECRET_URL
        .secrecy(Secrecy::UrlPath)
        .since(Release::V0_9)
        .parsed_by(|field| SECRET_URL.parse(field).map(Teams).map(ContactChannel::chat)),
)
.label("Microsoft Teams")
.target("Workflow URL");

/// Each line is a block of the card. Further lines join the last, so that the card stays small.
const BLOCKS_MAX: usize = 50;

#[derive(PartialEq, Debug)]
struct Teams(HttpReceiver);

impl ChatProvider for Teams {
    fn request(&self, message: &dyn ChatMessage) -> Result<ProviderRequest, SendFailure> {
        let (title, text) = message.titled(TEXT_BYTES_MAX);
        let title = message.emoji() + &title;
        let style = match message.color() {
            MessageColor::Red => "attention",
            MessageColor::Amber => "warning",
            MessageColor::Grey => "emphasis",
            MessageColor::Green => "good",
        };
        let mut heading = block(&title);
        heading["inlines"][0]["weight"] = "bolder".into();
        let mut body = vec![json!({"type": "Container", "style": style, "items": [heading]})];
        body.extend(text.splitn(BLOCKS_MAX, '\n').filter(|it| !it.trim().is_empty()).map(block));
        let links = [("Open in quorate", message.link()), ("Runbook", message.runbook())];
        let actions = links.into_iter().filter_map(|(title, url)| {
            Some(json!({"type": "Action.OpenUrl", "title": title, "url": url?}))
        });
        let card = json!({
            "type": "AdaptiveCard",
            "version": "1.2",
            "msteams": {"width": "Full"},
            "body": body,
            "actions": Value::from_iter(actions),
        });
        let attachment =
            json!({"contentType": "application/vnd.microsoft.card.adaptive", "content": card});
        Ok(ProviderRequest {
            method: "POST",
            head: message.head(&self.0)?,
            body: json!({"type": "message", "summary": title, "attachments": [attachment]})
                .to_string(),
            // A workflow responds with 202 and no body, and the connector that it replaces with `1`.
            confirmation: Confirmation::JsonOrBare(|response| *response == 1),
        })
    }
}

/// Unlike a `TextBlock`, a `TextRun` has no Markdown (schemas/src/elements/inlines/TextRun.json of
/// microsoft/AdaptiveCards, since version 1.2). A mention would need an entity in the card.
fn block(text: &str) -> Value {
    json!({"type": "RichTextBlock", "spacing": "small", "inlines": [{"type": "TextRun", "text": text}]})
}
