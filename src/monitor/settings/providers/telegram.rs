//! The Telegram provider (<https://core.telegram.org/bots/api#sendmessage>). Requests do not set
//! `parse_mode`, so Telegram interprets no markup.

use quorate_alerting::message::SendFailure;
use quorate_probe::settings::secret::{SECRET, Secret};
use quorate_settings::keys::{Mapping, Type, ValueType, keys, mapping, whole};
use serde_json::json;

use super::{
    ChatMessage, ChatProvider, ContactChannel, MovedChat, Provider, SEE_MANUAL, TEXT_BYTES_MAX,
    Urgency,
};
use crate::settings::escape::Syntax;
use crate::settings::request::{Confirmation, HttpReceiver, ProviderRequest, SERVER, parse_json};

pub(super) const PROVIDER: Provider = Provider::new(
    "telegram",
    "Posts to a chat as a Telegram bot.",
    mapping(&MAPPING, |field| Telegram::read(&field.table(&MAPPING)?).map(ContactChannel::chat)),
)
.label("Telegram");
const MAPPING: Mapping = Mapping::new("contacts.telegram", &[Telegram::KEYS]);
/// The type of a chat id, which is read verbatim from the YAML source. The id of a Telegram group
/// is a negative number, and the parsed YAML tree does not keep the values of negative numbers.
const CHAT: Type<String> = Type::new(ValueType::Verbatim, |field| field.hex().map(str::to_owned));

keys! {
    #[derive(Clone, PartialEq, Debug)]
    struct Telegram {
        /// The bot's token.
        #[label = "Bot token"]
        token: Secret = SECRET.required(SEE_MANUAL),
        /// The id of the chat, or the name of a channel.
        #[label = "Chat ID"]
        chat: String = CHAT.required(SEE_MANUAL),
        /// The topic, in a forum.
        #[label = "Topic ID"]
        topic: Option<u64> = whole(1, u64::MAX),
        /// The address of the server, without the path of its API.
        #[label = "Server URL"]
        server: HttpReceiver = SERVER.or("https://api.telegram.org"),
    }
}

impl ChatProvider for Telegram {
    fn request(&self, message: &dyn ChatMessage) -> Result<ProviderRequest, SendFailure> {
        let head = message.head(&self.server)?;
        // The token becomes part of the path. It has the form `ID:SECRET`, and keeps its colon.
        let token = Syntax::Url.escape(&message.reveal(&self.token)?).replace("%3A", ":");

        let mut body = json!({
            "chat_id": self.chat,
            "text": message.whole(Syntax::Mentions, TEXT_BYTES_MAX),
            "link_preview_options": {"is_disabled": true},
        });
        if let Some(topic) = self.topic {
            body["message_thread_id"] = topic.into();
        }
        if message.urgency() == Urgency::Quiet {
            body["disable_notification"] = true.into();
        }

        Ok(ProviderRequest {
            method: "POST",
            head: head.at(&format!("/bot{token}/sendMessage")),
            body: body.to_string(),
            // Every response has the field `ok`, which is true on success ("Making requests" in the
            // Bot API documentation).
            confirmation: Confirmation::Json(|response| response["ok"] == true),
        })
    }

    /// A group gets a new id when Telegram turns it into a supergroup. A message to the old id is
    /// refused with the new one (`ResponseParameters` of the Bot API, as aiogram documents it).
    fn moved_to(&self, refusal: &str) -> Option<MovedChat> {
        let chat = parse_json(refusal)["parameters"]["migrate_to_chat_id"].as_i64()?;
        let provider = Box::new(Self { chat: chat.to_string(), ..self.clone() });
        Some(MovedChat { provider, setting: format!("telegram.chat={chat}") })
    }
}
