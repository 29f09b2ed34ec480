//! The Pushover provider (<https://pushover.net/api>).

use quorate_alerting::message::SendFailure;
use quorate_probe::settings::secret::{SECRET, Secret};
use quorate_settings::keys::{Mapping, keys, mapping, whole};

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
/// The minimum delay before a retry after a 5xx status or a lost response
/// (<https://pushover.net/api#friendly>).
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
        // The two zeros are the priorities for a quiet and for a normal message. Pushover's quiet
        // priority is really -1, but `priority()` is unsigned. So the first zero is a dummy, and
        // the `match` below writes the -1.
        let priority = message.urgency().priority(self.priority, 0, 0);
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

        // Pushover repeats a message of priority 2 (emergency) until it is acknowledged, and
        // requires two more parameters for that. Ask for a repetition every 60 s (`retry`, at least
        // 30 s) for 3000 s (`expire`, at most 3 hours).
        if priority == 2 {
            body += "&retry=60&expire=3000";
        }

        Ok(ProviderRequest {
            method: "POST",
            head: head.with("Content-Type", "application/x-www-form-urlencoded"),
            body,
            // On success, Pushover returns an object whose `status` is 1 ("Response Format" in its
            // API documentation).
            confirmation: Confirmation::Json(|response| response["status"] == 1),
        })
    }
}
