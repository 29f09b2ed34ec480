//! The providers that deliver messages to contacts, such as mail or Slack. Each provider has its
//! own file. To add a provider, write its file and list it in `PROVIDERS`.
//!
//! A chat or push service implements [`ChatProvider`], which builds the HTTP request without doing
//! any I/O. The other providers have their own sending code in `crate::contact`.

pub mod email;
pub mod webhook;
mod ntfy;
mod slack;
pub(crate) mod discord;
mod teams;
mod telegram;
mod matrix;
mod gotify;
mod pushover;
pub mod pagerduty;
pub(crate) mod alertmanager;

use std::any::Any;
use std::fmt::Debug;
use std::sync::Arc;

use quorate_alerting::message::SendFailure;
use quorate_probe::settings::secret::Secret;
use quorate_settings::keys::{COMMAND, Kind, Secrecy, Type};

use super::escape::Syntax;
use super::request::{HttpReceiver, ProviderRequest, RequestHead};
use super::text_template::TextTemplate;

pub(super) use ntfy::TOPIC;
pub(crate) use ntfy::ntfy_request;

pub(super) const PROVIDERS: &[Provider] = &[
    email::PROVIDER,
    webhook::PROVIDER,
    ntfy::PROVIDER,
    slack::PROVIDER,
    discord::PROVIDER,
    teams::PROVIDER,
    telegram::PROVIDER,
    matrix::PROVIDER,
    gotify::PROVIDER,
    pushover::PROVIDER,
    pagerduty::PROVIDER,
    alertmanager::PROVIDER,
    Provider::new(
        "command",
        "Runs a program that node.yaml allows.",
        COMMAND.secrecy(Secrecy::Arguments).parsed_by(|field| {
            field.one_or_more().iter().try_for_each(TextTemplate::check_embedded_repetitions)?;
            COMMAND.parse(field).map(ContactChannel::Command)
        }),
    )
    .label("Program")
    .target("Program and arguments"),
];

/// The hint in the error message about a missing required key.
const SEE_MANUAL: &str = "each provider has an example in contacts.md";
/// The default limit for the text of a chat message. Telegram allows 4,096 characters, and ntfy
/// turns a text of more than 4,096 bytes into an attachment. Most other services allow more than
/// anyone would read.
const TEXT_BYTES_MAX: usize = 4000;

/// The definition of a provider: the key that selects it in an entry of `contacts`, and the type of
/// that key's value.
pub(super) struct Provider {
    pub(super) kind: Kind,
    pub(super) value: Type<ContactChannel>,
}

impl Provider {
    const fn new(
        name: &'static str,
        description: &'static str,
        value: Type<ContactChannel>,
    ) -> Self {
        Self { kind: Kind { key: value.key(name, description), options: &[] }, value }
    }

    /// Sets the name of the provider in web forms.
    const fn label(mut self, label: &'static str) -> Self {
        self.kind.key = self.kind.key.label(label);
        self
    }

    /// Sets the help text of the provider in web forms.
    const fn help(mut self, help: &'static str) -> Self {
        self.kind.key = self.kind.key.help(help);
        self
    }

    /// Sets the label of the form field that holds the provider's value.
    const fn target(mut self, target: &'static str) -> Self {
        self.kind.key = self.kind.key.target(target);
        self
    }
}

/// The provider of a contact, with its settings.
#[derive(Clone, PartialEq, Debug)]
pub enum ContactChannel {
    Email(email::Email),
    Chat(ChatService),
    Webhook(Box<webhook::Webhook>),
    PagerDuty(pagerduty::PagerDuty),
    Alertmanager(alertmanager::Alertmanager),
    Command(Vec<String>),
}

impl ContactChannel {
    fn chat<P: ChatProvider + PartialEq>(provider: P) -> Self {
        let is_same =
            |one: &dyn Any, other: &dyn Any| one.downcast_ref::<P>() == other.downcast_ref();
        Self::Chat(ChatService { provider: Arc::new(provider), is_same })
    }

    /// Returns whether the messages are read by people rather than by a program. For people,
    /// several alerts are combined into one message (N4).
    pub(crate) fn is_for_people(&self) -> bool {
        matches!(self, Self::Email(_) | Self::Chat(_))
    }
}

/// A [`ChatProvider`] trait object that implements `PartialEq`.
#[derive(Clone, Debug)]
pub struct ChatService {
    pub provider: Arc<dyn ChatProvider>,
    /// Compares two providers by downcasting both to the concrete type of `provider`.
    is_same: fn(&dyn Any, &dyn Any) -> bool,
}

impl PartialEq for ChatService {
    fn eq(&self, other: &Self) -> bool {
        (self.is_same)(&*self.provider, &*other.provider)
    }
}

/// A chat or push service. Each message is sent as one request, even if it reports several
/// incidents.
pub trait ChatProvider: Any + Debug + Send + Sync {
    fn request(&self, message: &dyn ChatMessage) -> Result<ProviderRequest, SendFailure>;

    /// Returns the chat that has replaced the configured one, if the provider's `refusal` of a
    /// message names one.
    fn moved_to(&self, _refusal: &str) -> Option<MovedChat> {
        None
    }
}

/// A chat that has replaced the one in a contact's settings.
pub struct MovedChat {
    /// The same provider, with the new chat.
    pub provider: Box<dyn ChatProvider>,
    /// The `KEY=VALUE` that updates the contact.
    pub setting: String,
}

/// A message from which a chat provider builds its request. It also gives access to the secrets
/// that the request needs. All `limit` parameters are in bytes.
pub trait ChatMessage {
    /// Returns the URL and the authentication headers for a request to `receiver`.
    fn head(&self, receiver: &HttpReceiver) -> Result<RequestHead, SendFailure>;
    /// Returns the value of `secret`. From then on, that value is redacted from error messages.
    fn reveal(&self, secret: &Secret) -> Result<String, SendFailure>;
    /// Returns the subject and the text as one string, for a service that has no titles.
    fn whole(&self, syntax: Syntax, limit: usize) -> String;
    /// Returns the title and the text without escaping, for a service that interprets no markup.
    /// The title has no emoji.
    fn titled(&self, limit: usize) -> (String, String);
    /// Returns the idempotency key of the message (N14).
    fn id(&self) -> String;
    /// Returns the id that links messages about the same outage. On the user's device, a message
    /// replaces an earlier one with the same id, so a recovery replaces the alert.
    fn sequence_id(&self) -> String;
    /// Returns the @-mentions in the contact's templates, or `None` if the contact has no
    /// templates.
    fn mentions(&self) -> Option<Vec<&str>>;
    /// Returns a prefix for the title: the emoji for the message's color, and a space. The prefix
    /// is empty if the title comes from a template.
    fn emoji(&self) -> String;
    fn color(&self) -> MessageColor;
    /// Returns a word or two about what happened, such as `down`. In a message about several
    /// incidents, the words describe the most urgent incident.
    fn verb(&self) -> &'static str;
    fn urgency(&self) -> Urgency;
    /// Returns the URL of the check's web page, or of the list of all checks. Returns `None` if the
    /// web interface is disabled.
    fn link(&self) -> Option<String>;
    /// Returns the check's runbook URL, if the message is about a single open incident.
    fn runbook(&self) -> Option<String>;
}

/// The color that shows the status of a message at a glance. If a message covers several incidents
/// with different colors, the earliest variant of this enum wins.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum MessageColor {
    Red,
    Amber,
    /// The incident was acknowledged, or it ended only because its subject was removed or paused.
    /// In both cases, the subject itself has neither failed nor recovered.
    Grey,
    Green,
}

impl MessageColor {
    pub fn word(self) -> &'static str {
        match self {
            Self::Red => "red",
            Self::Amber => "amber",
            Self::Grey => "grey",
            Self::Green => "green",
        }
    }

    pub(crate) fn emoji(self) -> &'static str {
        match self {
            Self::Red => "🔴",
            Self::Amber => "🟠",
            Self::Grey => "⚪",
            Self::Green => "🟢",
        }
    }
}

/// How intrusive the notification for a message may be. A message about several incidents uses the
/// highest of their urgencies.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    /// The notification is silent.
    Quiet,
    Normal,
    /// The notification has the priority that the contact has configured for outages.
    Alarm,
}

impl Urgency {
    /// Converts the urgency to a priority on a provider's scale: `outage` for `Alarm`, `quiet` for
    /// `Quiet`, and `normal` for `Normal`. The result is capped at `outage`, so that no message is
    /// more intrusive than one about an outage.
    fn priority(self, outage: u64, quiet: u64, normal: u64) -> u64 {
        match self {
            Self::Quiet => outage.min(quiet),
            Self::Normal => outage.min(normal),
            Self::Alarm => outage,
        }
    }
}
