//! The Discord provider, which posts to a webhook
//! (<https://discord.com/developers/docs/resources/webhook>).

use quorate_alerting::message::SendFailure;
use quorate_probe::settings::url::Url;
use quorate_settings::keys::Secrecy;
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
/// The message flag that stops Discord from fetching every URL in the text for a preview. As a side
/// effect, it hides all "embeds", the boxes whose colored border could show the alert's status. The
/// status is shown by an emoji instead.
const SUPPRESS_EMBEDS: u64 = 1 << 2;
const SUPPRESS_NOTIFICATIONS: u64 = 1 << 12;
/// The user agent, in the form that Discord requires; other clients may be blocked
/// (<https://discord.com/developers/docs/reference#user-agent>). The URL is a placeholder, because
/// the project has no website.
const USER_AGENT: &str =
    concat!("DiscordBot (https://quorate.invalid, ", env!("CARGO_PKG_VERSION"), ")");

#[derive(PartialEq, Debug)]
struct Discord(HttpReceiver);

impl ChatProvider for Discord {
    fn request(&self, message: &dyn ChatMessage) -> Result<ProviderRequest, SendFailure> {
        let mut head = message.head(&self.0)?.with("User-Agent", USER_AGENT);
        name_api_version(&mut head.url);
        // Without `wait`, Discord returns neither the stored message nor an error.
        let path = &mut head.url.path;
        *path += if path.contains('?') { "&wait=true" } else { "?wait=true" };

        // Let @-mentions notify users only if the contact has its own message template
        // (`mentions()` is `Some`). Only the template's author can write such a mention, because
        // all values that are inserted into the template are escaped.
        let allowed: &[&str] =
            if message.mentions().is_some() { &["users", "roles", "everyone"] } else { &[] };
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
            // The request has `wait=true`, so Discord confirms it by returning the stored message,
            // which has an `id` ("Execute Webhook" in its API reference).
            confirmation: Confirmation::JsonOrBare(|stored| !stored["id"].is_null()),
        })
    }
}

/// Selects version 10 of the API, if `url` is at Discord and names no version. The default is
/// version 6, whose `Retry-After` counts milliseconds instead of seconds ("API Versioning" in
/// Discord's reference, and its change log for version 8). Other servers that accept Discord's
/// messages may lack the versioned path.
pub(crate) fn name_api_version(url: &mut Url) {
    let host = format!(".{}", url.host.trim_end_matches('.').to_ascii_lowercase());
    let is_discord = [".discord.com", ".discordapp.com"].iter().any(|it| host.ends_with(it));
    if is_discord && let Some(webhook) = url.path.strip_prefix("/api/webhooks/") {
        url.path = format!("/api/v10/webhooks/{webhook}");
    }
}
