//! Pushover (<https://pushover.net/api>).

use quorate_alerting::message::SendFailure;
use quorate_config::settings::keys::{Mapping, keys, mapping, whole};
use quorate_probe::settings::secret::{SECRET, Secret};

use super::{ChatMessage, ChatProvider, ContactChannel, Provider, SEE_MANUAL, Urgency};
use crate::settings::escape::Syntax;
use crate::settings::request::{Confirmation, HttpReceiver, ProviderRequest, SERVER};

pub(super) const PROVIDER: Provider = Provider::new(
    "pushover",
    "Pushes through Pushover.",
    mapping(&MAPPING, |field| Pushover::read(&field.table(&MAPPING)?).map(ContactChannel::chat)),
)
.label("Pushover");
const MAPPING: Mapping = Mapping::new("contacts.pushover", &[Pushover::KEYS]);

const TEXT_BYTES_MAX: usize = 1024;
const LINK_BYTES_MAX: usize = 512;
/// The pause after a 5xx status or a lost response (<https://pushover.net/api#friendly>).
const RETRY_MIN_MS: u64 = 5000;

keys! {
    #[derive(PartialEq, Debug)]
    struct Pushover {
        /// The application's token.
        #[label = "Application token"]
        token: Secret = SECRET.required(SEE_MANUAL),
        /// The key of the user or group.
        #[label = "User key"]
        user: Secret = SECRET.required(SEE_MANUAL),
        /// The priority of a message about an outage.
        #[label = "Priority"]
        priority: u64 = whole(0, 2).or("1"),
        /// The address of the server, without the path of its API.
        #[label = "Server URL"]
        server: HttpReceiver = SERVER.or("https://api.pushover.net"),
    }
}

impl ChatProvider for Pushover {
    fn request(&self, message: &dyn ChatMessage) -> Result<ProviderRequest, SendFailure> {
        let mut head = message.head(&self.server)?.at("/1/messages.json");
        head.retry_min_ms = Some(RETRY_MIN_MS);
        let token = message.reveal(&self.token)?;
        let user = message.reveal(&self.user)?;
        let (title, text) = message.titled(TEXT_BYTES_MAX);
        let priority = message.urgency().priority(self.priority, [0, 0]);
        let mut body = match message.urgency() {
            Urgency::Quiet => "priority=-1".to_owned(),
            Urgency::Normal | Urgency::Alarm => format!("priority={priority}"),
        };
        let title = message.emoji() + &title;
        let mut fields =
            vec![("token", token), ("user", user), ("title", title), ("message", text)];
        if let Some(link) = message.link().filter(|link| link.len() <= LINK_BYTES_MAX) {
            fields.extend([("url", link), ("url_title", "Open in quorate".into())]);
        }
        for (name, value) in fields {
            body += &format!("&{name}={}", Syntax::Url.escape(&value));
        }
        // Priority 2 is repeated until it is acknowledged, and needs `retry` (at least 30 s) and
        // `expire` (at most 3 h).
        body += if priority == 2 { "&retry=60&expire=3000" } else { "" };
        Ok(ProviderRequest {
            method: "POST",
            head: head.with("Content-Type", "application/x-www-form-urlencoded"),
            body,
            // "Response Format": status 200, and an object with the `status` 1.
            confirmation: Confirmation::Json(|response| response["status"] == 1),
        })
    }
}
