//! The Microsoft Teams provider. It posts to a workflow with the trigger "When a Teams webhook
//! request is received" (<https://learn.microsoft.com/connectors/teams/#microsoft-teams-webhook>).
//! The workflow accepts a message of at most 28 KB that contains an Adaptive Card.

use quorate_alerting::message::SendFailure;
use quorate_settings::keys::Secrecy;
use serde_json::{Value, json};

use super::{ChatMessage, ChatProvider, ContactChannel, MessageColor, Provider, TEXT_BYTES_MAX};
use crate::settings::request::{Confirmation, HttpReceiver, ProviderRequest, SECRET_URL};

pub(super) const PROVIDER: Provider = Provider::new(
    "teams",
    "Posts a card to a workflow of Microsoft Teams.",
    SECRET_URL
        .secrecy(Secrecy::UrlPath)
        .parsed_by(|field| SECRET_URL.parse(field).map(Teams).map(ContactChannel::chat)),
)
.label("Microsoft Teams")
.target("Workflow URL");

/// The maximum number of text blocks in a card. Each line of the message becomes one block. Any
/// further lines go into the last block, so that the card stays small.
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

        // Add a button for each link that the message has.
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
            // A workflow responds with status 202 and an empty body. The older Office 365
            // connectors respond with `1`.
            confirmation: Confirmation::JsonOrBare(|response| *response == 1),
        })
    }
}

/// Returns a card element that shows `text` literally.
///
/// It uses a `TextRun`, which unlike a `TextBlock` does not interpret Markdown
/// (schemas/src/elements/inlines/TextRun.json of microsoft/AdaptiveCards, since version 1.2). The
/// text cannot mention a user either, because a mention needs a separate entity in the card.
fn block(text: &str) -> Value {
    json!({"type": "RichTextBlock", "spacing": "small", "inlines": [{"type": "TextRun", "text": text}]})
}
