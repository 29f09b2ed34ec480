//! The providers through which contacts are reached, one file each. To add one, write its file and
//! list it in `PROVIDERS`.
//!
//! A chat or push service is a [`ChatProvider`]: its file also builds its request, without any I/O.
//! The other providers have their own senders in `daemon::monitor::contact`.

pub mod email;
pub mod webhook;
mod ntfy;
mod slack;
mod discord;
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
use quorate_config::settings::keys::{COMMAND, Kind, Secrecy, Type};
use quorate_probe::settings::secret::Secret;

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
            field.one_or_more().iter().try_for_each(TextTemplate::declare_embedded)?;
            COMMAND.parse(field).map(ContactChannel::Command)
        }),
    )
    .label("Program")
    .target("Program and arguments"),
];

/// The hint for a missing key.
const SEE_MANUAL: &str = "each provider has an example in contacts.md";
/// Telegram allows 4,096 characters. ntfy turns more than 4,096 bytes into an attachment. Most
/// others allow more than people read.
const TEXT_BYTES_MAX: usize = 4000;

/// The key of a contact that selects a provider, and the type of its value.
pub(super) struct Provider {
    pub(super) kind: Kind,
    pub(super) value: Type<ContactChannel>,
}

impl Provider {
    const fn new(name: &'static str, means: &'static str, value: Type<ContactChannel>) -> Self {
        Self { kind: Kind { key: value.key(name, means), options: &[] }, value }
    }

    const fn label(mut self, label: &'static str) -> Self {
        self.kind.key = self.kind.key.label(label);
        self
    }

    const fn help(mut self, help: &'static str) -> Self {
        self.kind.key = self.kind.key.help(help);
        self
    }

    const fn target(mut self, target: &'static str) -> Self {
        self.kind.key = self.kind.key.target(target);
        self
    }
}

/// How a contact is reached.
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

    /// Whether people read its messages, which are then combined (N4).
    pub(crate) fn is_for_people(&self) -> bool {
        matches!(self, Self::Email(_) | Self::Chat(_))
    }
}

/// A [`ChatProvider`] that can be compared.
#[derive(Clone, Debug)]
pub struct ChatService {
    pub provider: Arc<dyn ChatProvider>,
    is_same: fn(&dyn Any, &dyn Any) -> bool,
}

impl PartialEq for ChatService {
    fn eq(&self, other: &Self) -> bool {
        (self.is_same)(&*self.provider, &*other.provider)
    }
}

/// A chat or push service. It gets one request, however many notices a message has.
pub trait ChatProvider: Any + Debug + Send + Sync {
    fn request(&self, message: &dyn ChatMessage) -> Result<ProviderRequest, SendFailure>;
}

/// A message for people, and the secrets that are needed to send it. Limits are in bytes.
pub trait ChatMessage {
    /// Begins a request to `receiver`, with its authentication.
    fn head(&self, receiver: &HttpReceiver) -> Result<RequestHead, SendFailure>;
    /// The value of `secret`, which is then redacted from failures.
    fn reveal(&self, secret: &Secret) -> Result<String, SendFailure>;
    /// Subject and text in one, for a service without titles.
    fn whole(&self, syntax: Syntax, limit: usize) -> String;
    /// Title and text, for a service that interprets no markup. The title has no emoji.
    fn titled(&self, limit: usize) -> (String, String);
    /// The idempotency key (N14).
    fn id(&self) -> String;
    /// An id that a recovery shares with the last message about its outage.
    fn sequence_id(&self) -> String;
    /// The mentions in the contact's templates; none if it has no templates.
    fn mentions(&self) -> Option<Vec<&str>>;
    /// The emoji of its color and a space, for the front of a title; empty if a template wrote that.
    fn emoji(&self) -> String;
    fn color(&self) -> MessageColor;
    /// What happened, in a word or two; of several notices, to the most urgent.
    fn verb(&self) -> &'static str;
    fn urgency(&self) -> Urgency;
    /// The page of its check, or the list of all, if the web interface is enabled.
    fn link(&self) -> Option<String>;
    /// The runbook of its check, if it is about one open incident.
    fn runbook(&self) -> Option<String>;
}

/// What a message shows at a glance. One about several incidents has the first of their colors.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum MessageColor {
    Red,
    Amber,
    /// No news about the target: the incident was acknowledged or withdrawn.
    Grey,
    Green,
}

impl MessageColor {
    pub fn word(self) -> &'static str {
        ["red", "amber", "grey", "green"][self as usize]
    }

    pub(crate) fn emoji(self) -> &'static str {
        ["🔴", "🟠", "⚪", "🟢"][self as usize]
    }
}

/// How much a message may disturb. One about several incidents has the last of their urgencies.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    /// It makes no sound.
    Quiet,
    Normal,
    /// It has the priority that the contact has for outages.
    Alarm,
}

impl Urgency {
    /// Its priority on a provider's scale. It is never above that of an `outage`.
    fn priority(self, outage: u64, [quiet, normal]: [u64; 2]) -> u64 {
        outage.min([quiet, normal, outage][self as usize])
    }
}
