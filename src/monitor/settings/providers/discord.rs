//! Discord (<https://discord.com/developers/docs/resources/webhook>).

use quorate_alerting::message::SendFailure;
use quorate_config::settings::keys::Secrecy;
use serde_json::json;

use super::{ChatMessage, ChatProvider, ContactChannel, Provider, Urgency};
use crate::settings::escape::Syntax;
use crate::settings::request::{Confirmation, HttpReceiver, ProviderRequest, SECRET_URL};

pub(super) const PROVIDER: Provider = Provider::new(
    "discord",
    "Posts to a webhook of Discord.",
    SECRET_URL
        .secrecy(Secrecy::UrlPath)
        .parsed_by(|field| SECRET_URL.parse(field).map(Discord).map(ContactChannel::chat)),
)
.label("Discord")
.target("Webhook URL");

const TEXT_BYTES_MAX: usize = 2000;
/// Without it, Discord would request every URL in the text for a preview. It also hides a colored
/// embed of our own, so the color is an emoji.
const SUPPRESS_EMBEDS: u64 = 1 << 2;
const SUPPRESS_NOTIFICATIONS: u64 = 1 << 12;
/// Discord may block clients whose user agent has another form
/// (<https://discord.com/developers/docs/reference#user-agent>). The project has no URL of its own.
const USER_AGENT: &str =
    concat!("DiscordBot (https://quorate.invalid, ", env!("CARGO_PKG_VERSION"), ")");

#[derive(PartialEq, Debug)]
struct Discord(HttpReceiver);

impl ChatProvider for Discord {
    fn request(&self, message: &dyn ChatMessage) -> Result<ProviderRequest, SendFailure> {
        let mut head = message.head(&self.0)?.with("User-Agent", USER_AGENT);
        // Without `wait`, Discord returns neither the stored message nor an error.
        let path = &mut head.url.path;
        *path += if path.contains('?') { "&wait=true" } else { "?wait=true" };
        // Values are escaped, so a mention can only come from a template.
        let allowed = message.mentions().map_or(&[][..], |_| &["users", "roles", "everyone"]);
        let quiet = if message.urgency() == Urgency::Quiet { SUPPRESS_NOTIFICATIONS } else { 0 };
        let body = json!({
            "content": message.whole(Syntax::Markdown, TEXT_BYTES_MAX),
            "allowed_mentions": {"parse": allowed},
            "flags": SUPPRESS_EMBEDS | quiet,
        });
        Ok(ProviderRequest {
            method: "POST",
            head,
            body: body.to_string(),
            // "Execute Webhook" in Discord's API reference: with `wait=true` it returns the message.
            confirmation: Confirmation::JsonOrBare(|stored| !stored["id"].is_null()),
        })
    }
}
