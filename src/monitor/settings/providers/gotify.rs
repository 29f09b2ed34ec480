//! The Gotify provider (<https://gotify.net/docs/pushmsg>). Messages need no escaping, because
//! Gotify only interprets Markdown if `extras` requests it.

use quorate_alerting::message::SendFailure;
use quorate_probe::settings::secret::{SECRET, Secret};
use quorate_settings::keys::{Mapping, keys, mapping, whole};
use serde_json::json;

use super::{ChatMessage, ChatProvider, ContactChannel, Provider, SEE_MANUAL, TEXT_BYTES_MAX};
use crate::settings::request::{Confirmation, HttpReceiver, ProviderRequest, SERVER};

pub(super) const PROVIDER: Provider = Provider::new(
    "gotify",
    "Pushes through Gotify.",
    mapping(&MAPPING, |field| Gotify::read(&field.table(&MAPPING)?).map(ContactChannel::chat)),
)
.label("Gotify");
const MAPPING: Mapping = Mapping::new("contacts.gotify", &[Gotify::KEYS]);

/// Gotify's priorities for messages that are not about an outage.
const PRIORITY_QUIET: u64 = 1;
const PRIORITY_NORMAL: u64 = 4;

keys! {
    #[derive(PartialEq, Debug)]
    struct Gotify {
        /// The address of the server, without the path of its API.
        #[label = "Server URL"]
        server: HttpReceiver = SERVER.required(SEE_MANUAL),
        /// The application's token.
        #[label = "Application token"]
        token: Secret = SECRET.required(SEE_MANUAL),
        /// The priority of a message about an outage.
        #[label = "Priority"]
        priority: u64 = whole(0, 10).or("8"),
    }
}

impl ChatProvider for Gotify {
    fn request(&self, message: &dyn ChatMessage) -> Result<ProviderRequest, SendFailure> {
        let head = message.head(&self.server)?.at("/message");

        let (title, text) = message.titled(TEXT_BYTES_MAX);
        let priority = message.urgency().priority(self.priority, PRIORITY_QUIET, PRIORITY_NORMAL);
        let title = message.emoji() + &title;
        let mut body = json!({"title": title, "message": text, "priority": priority});
        if let Some(link) = message.link() {
            // Open the link when the user clicks the notification
            // (<https://gotify.net/docs/msgextras#clientnotification>).
            body["extras"]["client::notification"]["click"]["url"] = link.into();
        }

        Ok(ProviderRequest {
            method: "POST",
            head: head.with("X-Gotify-Key", &message.reveal(&self.token)?),
            body: body.to_string(),
            // Gotify confirms by returning the stored message, which has an `id` (`MessageExternal`
            // in model/message.go of gotify/server).
            confirmation: Confirmation::JsonOrBare(|stored| !stored["id"].is_null()),
        })
    }
}
