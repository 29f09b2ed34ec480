//! The Matrix provider (<https://spec.matrix.org/latest/client-server-api/>).
//!
//! A retry cannot duplicate a message. If a request repeats a transaction id with the same access
//! token, the server just returns the original event.
//!
//! A mention in the message body notifies nobody by itself. Only the users listed in `m.mentions`
//! are notified (see "User and room mentions" in the specification).

use quorate_alerting::message::SendFailure;
use quorate_probe::settings::secret::{SECRET, Secret};
use quorate_settings::error::ConfigError;
use quorate_settings::keys::{Mapping, keys, mapping, text};
use quorate_settings::reader::Field;
use serde_json::json;

use super::{
    ChatMessage, ChatProvider, ContactChannel, Provider, SEE_MANUAL, TEXT_BYTES_MAX, Urgency,
};
use crate::settings::escape::Syntax;
use crate::settings::request::{Confirmation, HttpReceiver, ProviderRequest, SERVER};

pub(super) const PROVIDER: Provider = Provider::new(
    "matrix",
    "Posts to an unencrypted Matrix room.",
    mapping(&MAPPING, |field| Matrix::read(&field.table(&MAPPING)?).map(ContactChannel::chat)),
)
.label("Matrix");
const MAPPING: Mapping = Mapping::new("contacts.matrix", &[Matrix::KEYS]);

keys! {
    #[derive(PartialEq, Debug)]
    struct Matrix {
        /// The address of the server, without the path of its API.
        #[label = "Homeserver URL"]
        server: HttpReceiver = SERVER.required(SEE_MANUAL),
        /// The internal id of the room, which starts with `!`.
        #[label = "Room ID"]
        room: String = text("text", room).required(SEE_MANUAL),
        /// An access token, the same on all nodes.
        #[label = "Access token"]
        token: Secret = SECRET.required(SEE_MANUAL),
    }
}

fn room(field: &Field<'_>) -> Result<String, ConfigError> {
    let room = field.text()?;
    if !room.starts_with('!') {
        let hint = "write it like \"!abc:example.net\"; clients show it in the room's settings";
        return Err(field.problem("`room` is not the internal id of a room").hint(hint));
    }
    Ok(room.to_owned())
}

impl ChatProvider for Matrix {
    fn request(&self, message: &dyn ChatMessage) -> Result<ProviderRequest, SendFailure> {
        let server = HttpReceiver { token: Some(self.token.clone()), ..self.server.clone() };
        let room = Syntax::Url.escape(&self.room);
        let id = message.id();
        let path = format!("/_matrix/client/v3/rooms/{room}/send/m.room.message/{id}");

        // List the mentions from the contact's templates: `@room`, and user ids such as
        // `@ann:example.net`.
        let mut users = message.mentions().unwrap_or_default();
        let mut mentions = json!({});
        if users.contains(&"@room") {
            mentions["room"] = true.into();
        }
        users.retain(|it| it.starts_with('@') && it.contains(':'));
        if !users.is_empty() {
            mentions["user_ids"] = users.into();
        }

        let text = message.whole(Syntax::Mentions, TEXT_BYTES_MAX);
        // Send a quiet message as `m.notice`. Matrix clients show no notification for that type,
        // because of the default push rule `.m.rule.suppress_notices`.
        let kind = if message.urgency() == Urgency::Quiet { "m.notice" } else { "m.text" };
        Ok(ProviderRequest {
            method: "PUT",
            head: message.head(&server)?.at(&path),
            body: json!({"msgtype": kind, "body": text, "m.mentions": mentions}).to_string(),
            // A successful response must have an `event_id` (data/api/client-server/room_send.yaml
            // of matrix-org/matrix-spec).
            confirmation: Confirmation::Json(|response| response["event_id"].is_string()),
        })
    }
}
