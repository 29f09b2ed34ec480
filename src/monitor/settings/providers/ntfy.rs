//! The ntfy provider (<https://docs.ntfy.sh/publish/>). Since ntfy 2.16, a message replaces an
//! earlier message that has the same sequence id.

use quorate_alerting::message::SendFailure;
use quorate_probe::settings::secret::Login;
use quorate_probe::settings::url::Url;
use quorate_settings::error::ConfigError;
use quorate_settings::keys::{Mapping, Spelling, Type, keys, whole};
use quorate_settings::reader::Field;

use super::{
    ChatMessage, ChatProvider, ContactChannel, MessageColor, Provider, SEE_MANUAL, TEXT_BYTES_MAX,
};
use crate::settings::escape::header_text;
use crate::settings::request::{
    BEARER, Confirmation, HttpReceiver, ProviderRequest, RequestHead, SECRET_URL,
};

pub(super) const PROVIDER: Provider = Provider::new(
    "ntfy",
    "Publishes to a topic of ntfy.",
    SECRET_URL
        .format("a URL, as a secret, or a mapping")
        .spelled(Spelling::Url)
        .or_mapping(&MAPPING)
        .parsed_by(read),
)
.label("ntfy");
const MAPPING: Mapping =
    Mapping::new("contacts.ntfy", &[Ntfy::KEYS, BEARER, Login::KEYS]).or_only("url");
pub(in crate::settings) const TOPIC: Type<HttpReceiver> = SECRET_URL.parsed_by(topic);

/// The priorities that ntfy calls "low" and "default".
const PRIORITY_QUIET: u64 = 2;
const PRIORITY_NORMAL: u64 = 3;

keys! {
    #[derive(PartialEq, Debug)]
    struct Ntfy {
        /// The server and the topic.
        #[label = "URL"]
        #[help = "The server and the topic, such as `https://ntfy.sh/my-alerts`."]
        url: HttpReceiver = TOPIC.required(SEE_MANUAL),
        /// The priority of a message about an outage.
        #[label = "Priority"]
        priority: u64 = whole(1, 5).or("4"),
    }
}

fn read(field: &Field<'_>) -> Result<ContactChannel, ConfigError> {
    let table = field.table(&MAPPING)?;
    let ntfy = Ntfy::read(&table)?;
    Ok(ContactChannel::chat(Ntfy { url: ntfy.url.authenticated(&table)?, ..ntfy }))
}

/// Parses the URL of a topic, and rejects a URL without a path.
fn topic(field: &Field<'_>) -> Result<HttpReceiver, ConfigError> {
    if field.as_text().and_then(|text| Url::parse(text).ok()).is_some_and(|url| url.path == "/") {
        let message = format!("{} has no topic", field.name());
        return Err(field.problem(message).hint("write it like https://ntfy.sh/TOPIC"));
    }
    SECRET_URL.parse(field)
}

impl ChatProvider for Ntfy {
    fn request(&self, message: &dyn ChatMessage) -> Result<ProviderRequest, SendFailure> {
        // Clients show these tags as an emoji in front of the title.
        let tag = match message.color() {
            MessageColor::Red => "rotating_light",
            MessageColor::Amber => "warning",
            MessageColor::Grey => "white_circle",
            MessageColor::Green => "white_check_mark",
        };

        let mut head = message.head(&self.url)?.with("Tags", tag);
        if let Some(link) = message.link() {
            head = head.with("Click", &header_text(&link, " "));
        }

        let (title, text) = message.titled(TEXT_BYTES_MAX);
        let priority = message.urgency().priority(self.priority, PRIORITY_QUIET, PRIORITY_NORMAL);
        Ok(ntfy_request(head, &title, text, &message.sequence_id(), priority))
    }
}

/// Returns the request that publishes `body` to the topic in `head`.
pub(crate) fn ntfy_request(
    head: RequestHead,
    title: &str,
    body: String,
    sequence_id: &str,
    priority: u64,
) -> ProviderRequest {
    // `at("")` removes a trailing slash from the topic's URL.
    let head = head
        .at("")
        .with("Content-Type", "text/plain; charset=utf-8")
        .with("Title", &header_text(title, " "))
        .with("Priority", &priority.to_string())
        .with("X-Sequence-ID", sequence_id);

    // ntfy confirms by returning the stored message (`message` in server/types.go of
    // binwiederhier/ntfy).
    let confirmation =
        Confirmation::JsonOrBare(|it| it["event"] == "message" || it["id"].is_string());
    ProviderRequest { method: "POST", head, body, confirmation }
}
