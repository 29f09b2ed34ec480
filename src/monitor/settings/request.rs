//! HTTP requests to the providers of contacts, as data. `daemon::monitor::contact` sends them.

use quorate_config::settings::error::ConfigError;
use quorate_config::settings::keys::{Key, Secrecy, Spelling, Type, keys, text};
use quorate_config::settings::reader::{Field, Table};
use quorate_probe::settings::secret::{Login, SECRET, Secret};
use quorate_probe::settings::url::Url;
use serde_json::Value;

/// Larger responses are not parsed. A provider's response repeats at most the message.
const JSON_BYTES_MAX: usize = 64 << 10;

/// The address of a provider's server.
pub(super) const SERVER: Type<HttpReceiver> =
    text("a URL", receiver).spelled(Spelling::Url).secrecy(Secrecy::Public);
/// A URL whose path may be a credential.
pub(super) const SECRET_URL: Type<HttpReceiver> = text("a URL, as a secret", receiver)
    .spelled(Spelling::Url)
    .secrecy(Secrecy::UnguessableUrlPath);

/// The keys of [`HttpReceiver::authenticated`], together with [`Login::KEYS`].
pub(super) const BEARER: &[Key] = Bearer::KEYS;

keys! {
    struct Bearer {
        /// The token for bearer authentication.
        #[label = "Bearer token"]
        token: Option<Secret> = SECRET,
    }
}

/// A URL, and the authentication that it needs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HttpReceiver {
    pub url: Secret,
    pub token: Option<Secret>,
    pub login: Option<Login>,
}

impl HttpReceiver {
    /// Adds the `token`, or the `user` and `password`, of `table`.
    pub(super) fn authenticated(self, table: &Table<'_>) -> Result<Self, ConfigError> {
        let token = Bearer::read(table)?.token;
        let login = Login::read(table)?;
        if token.is_some() && login.is_some() {
            return Err(table.problem("`token` and `user` exclude each other").hint("keep one"));
        }
        Ok(Self { token, login, ..self })
    }
}

fn receiver(field: &Field<'_>) -> Result<HttpReceiver, ConfigError> {
    let url = Secret::read(field)?;
    if let Secret::Value(text) = &url {
        Url::note_release(field, text);
        Url::parse(text).map_err(|why| {
            let problem = field.problem(format!("{} is not a valid URL: {why}", field.name()));
            problem.hint("write the whole URL, such as https://ntfy.sh/TOPIC")
        })?;
    }
    Ok(HttpReceiver { url, token: None, login: None })
}

/// The URL and the headers of a request.
pub struct RequestHead {
    pub url: Url,
    pub headers: Vec<(String, String)>,
    /// The minimum pause that the provider requires after a temporary failure on its side.
    pub retry_min_ms: Option<u64>,
}

impl RequestHead {
    /// Appends the path of an API, unless the URL ends with it already.
    pub fn at(mut self, api: &str) -> Self {
        let path = &self.url.path;
        let (base, query) = path.split_at(path.find('?').unwrap_or(path.len()));
        let base = base.trim_end_matches('/');
        self.url.path = format!("{}{api}{query}", base.strip_suffix(api).unwrap_or(base));
        self
    }

    /// Adds a header, unless there is one of that name.
    pub fn with(mut self, name: &str, value: &str) -> Self {
        if self.header(name).is_none() {
            self.headers.push((name.to_owned(), value.to_owned()));
        }
        self
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        let found = self.headers.iter().find(|(own, _)| own.eq_ignore_ascii_case(name));
        found.map(|(_, value)| value.as_str())
    }
}

pub struct ProviderRequest {
    pub method: &'static str,
    pub head: RequestHead,
    /// JSON, unless the head has another `Content-Type`.
    pub body: String,
    pub confirmation: Confirmation,
}

/// What the response to a delivered message contains. A 2xx status alone may come from a login
/// page, a captive portal or another service at a wrong URL (N15).
pub enum Confirmation {
    /// The one text, and not the other.
    Text { expect: Option<String>, absent: Option<String> },
    /// JSON that passes this test.
    Json(fn(&Value) -> bool),
    /// The same, or an empty response or `ok`, which is all that some compatible servers send.
    JsonOrBare(fn(&Value) -> bool),
}

impl Confirmation {
    pub fn is_in(&self, body: &str) -> bool {
        let body = body.trim();
        let json = || {
            let parsed = (body.len() <= JSON_BYTES_MAX).then(|| serde_json::from_str(body).ok());
            parsed.flatten().unwrap_or_default()
        };
        let is_bare = ["", "ok", "{}"].iter().any(|bare| body.eq_ignore_ascii_case(bare));
        match self {
            Self::Text { expect, absent } => {
                expect.as_ref().is_none_or(|text| has_expected(body, text))
                    && absent.as_ref().is_none_or(|text| text.is_empty() || !body.contains(text))
            }
            Self::Json(test) => test(&json()),
            Self::JsonOrBare(test) => is_bare || test(&json()),
        }
    }
}

/// A `text` that begins like JSON does not count in a web page, whose scripts may contain it too.
/// Any other text does: some SMS gateways confirm with a page.
fn has_expected(body: &str, text: &str) -> bool {
    let is_page = || {
        let body = body.trim_start_matches('\u{feff}').trim_start().to_ascii_lowercase();
        body.starts_with('<')
            && ["<!doctype html", "<html", "<script"].iter().any(|tag| body.contains(tag))
    };
    body.contains(text) && !(text.starts_with(['[', '{', '"']) && is_page())
}
