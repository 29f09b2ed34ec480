//! The keys of a webhook contact.

use quorate_probe::settings::headers::HEADERS;
use quorate_probe::settings::secret::{Login, SECRET, Secret};
use quorate_probe::settings::url::Url;
use quorate_settings::error::ConfigError;
use quorate_settings::keys::{Mapping, Secrecy, Spelling, TEXT, Type, keys, mapping, one_of};
use quorate_settings::reader::Field;

use super::{ContactChannel, Provider, SEE_MANUAL};
use crate::settings::request::{BEARER, HttpReceiver, SECRET_URL};
use crate::settings::text_template::{TEMPLATE, TextTemplate};

pub(super) const PROVIDER: Provider = Provider::new(
    "webhook",
    "Sends an HTTP request for each notice, or with `combine` for each message.",
    SECRET_URL
        .format("a URL, as a secret, or a mapping")
        .spelled(Spelling::Url)
        .or_mapping(&MAPPING)
        .parsed_by(read),
)
.label("Webhook")
.help("Sends an HTTP request for each alert.");
const MAPPING: Mapping =
    Mapping::new("contacts.webhook", &[WebhookKeys::KEYS, BEARER, Login::KEYS]).or_only("url");
const RECOVERY: Mapping = Mapping::new("contacts.webhook.recovery", &[RecoveryKeys::KEYS]).about(
    "The login, and every key that you omit here, are taken from the request for an outage.",
);

/// A URL whose path and query may contain template variables.
const URL: Type<HttpReceiver> = SECRET_URL.parsed_by(|field| {
    TextTemplate::check_embedded(field)?;
    if field.as_text().and_then(|it| Url::parse(it).ok()).is_some_and(|it| it.host.contains('{')) {
        let hint = "only the path and the query can have variables";
        return Err(field.problem(format!("the host of {} has braces", field.name())).hint(hint));
    }
    SECRET_URL.parse(field)
});
const HEADER_TEMPLATES: Type<Vec<(String, Secret)>> = HEADERS.parsed_by(|field| {
    field.entries()?.iter().try_for_each(|(_, value)| TextTemplate::check_embedded(value))?;
    HEADERS.parse(field)
});
const BODY: Type<TextTemplate> = TEMPLATE.secrecy(Secrecy::IfSensitive);

keys! {
    struct WebhookKeys {
        /// The receiver. Its path and query are a template.
        #[label = "URL"]
        url: HttpReceiver = URL.required(SEE_MANUAL),
        /// GET sends no body.
        #[label = "Request method"]
        method: &'static str = one_of(&["POST", "PUT", "PATCH", "GET"]).or("POST"),
        /// Further headers, whose values are templates.
        #[label = "Request headers"]
        headers: Vec<(String, Secret)> = HEADER_TEMPLATES.or_empty(),
        /// The body of the request. Values are escaped for its Content-Type.
        #[label = "Request body"]
        body: Option<TextTemplate> = BODY.without("the fixed format"),
        /// Text that the response must contain.
        #[label = "The response must contain"]
        expect: Option<String> = TEXT.without("any response with status 2xx"),
        /// Text that the response must not contain.
        #[label = "The response must not contain"]
        absent: Option<String> = TEXT,
        /// The key for a Standard Webhooks signature: `whsec_` and Base64.
        #[label = "Signing key"]
        secret: Option<Secret> = SECRET,
        /// The request for the end of an incident.
        #[label = "Request for a recovery"]
        recovery: Option<RecoveryKeys> =
            mapping(&RECOVERY, |field| RecoveryKeys::read(&field.table(&RECOVERY)?))
                .without("the same request"),
    }
}

keys! {
    struct RecoveryKeys {
        /// The receiver. Its path and query are a template.
        #[label = "URL"]
        url: Option<HttpReceiver> = URL.without("that of the webhook"),
        /// GET and DELETE do not inherit the webhook's body.
        #[label = "Request method"]
        method: Option<&'static str> =
            one_of(&["POST", "PUT", "PATCH", "GET", "DELETE"]).without("that of the webhook"),
        /// Headers that are added to those of the webhook, or replace them.
        #[label = "Request headers"]
        headers: Vec<(String, Secret)> = HEADER_TEMPLATES.or_empty(),
        /// The body of the request.
        #[label = "Request body"]
        body: Option<TextTemplate> = BODY.without("that of the webhook"),
        /// Text that the response must contain; `""` accepts any.
        #[label = "The response must contain"]
        expect: Option<String> = TEXT.without("that of the webhook"),
    }
}

/// The settings of a webhook contact.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Webhook {
    pub request: WebhookRequest,
    /// The request to send when an incident ends, if it differs from `request`.
    pub recovery: Option<WebhookRequest>,
    /// The key with which requests are signed, according to Standard Webhooks.
    pub secret: Option<Secret>,
}

/// The settings of one webhook request: either the normal request, or the separate one for
/// recoveries.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WebhookRequest {
    pub url: HttpReceiver,
    pub method: &'static str,
    /// The additional request headers. If a name occurs more than once, the first value is used.
    pub headers: Vec<(String, Secret)>,
    pub body: Option<TextTemplate>,
    /// Text that the response must contain.
    pub expect: Option<String>,
    /// Text that the response must not contain.
    pub absent: Option<String>,
}

impl WebhookRequest {
    /// Returns whether the method is GET or DELETE. Such a request has a body only if one is
    /// configured explicitly.
    pub(crate) fn is_get_or_delete(&self) -> bool {
        matches!(self.method, "GET" | "DELETE")
    }

    /// Returns the request for a recovery: a copy of this request with the overrides in `keys`.
    fn changed_by(&self, keys: RecoveryKeys) -> Self {
        let mut changed = self.clone();
        changed.method = keys.method.unwrap_or(self.method);
        let inherited_body = if changed.is_get_or_delete() { None } else { self.body.clone() };
        changed.body = keys.body.or(inherited_body);

        // Only the address is replaced. The credentials stay those of the webhook.
        if let Some(receiver) = keys.url {
            changed.url.url = receiver.url;
        }
        // Put the headers of the recovery request before those of the normal request. If a name
        // occurs twice, the first value is used.
        changed.headers.splice(..0, keys.headers);
        changed.expect = keys.expect.or(changed.expect);
        changed
    }
}

fn read(field: &Field<'_>) -> Result<ContactChannel, ConfigError> {
    let table = field.table(&MAPPING)?;
    let WebhookKeys { url, method, headers, body, expect, absent, secret, recovery } =
        WebhookKeys::read(&table)?;

    let request =
        WebhookRequest { url: url.authenticated(&table)?, method, headers, body, expect, absent };
    let recovery = recovery.map(|keys| request.changed_by(keys));

    if recovery.iter().chain([&request]).any(|it| it.method == "GET" && it.body.is_some()) {
        return Err(field.problem("a GET request has no `body`").hint("use POST"));
    }
    Ok(ContactChannel::Webhook(Box::new(Webhook { request, recovery, secret })))
}
