//! The `web` key of cluster.yaml, which enables and configures the web interface.

use quorate_probe::settings::url::Url;
use quorate_protocol::membership::{Member, MemberRole, Membership};
use quorate_settings::error::ConfigError;
use quorate_settings::keys::{Key, Mapping, Type, count, keys, mapping, text};
use quorate_settings::reader::{Field, Table};

/// The port that `quorate web enable` configures by default.
pub const PORT_DEFAULT: u64 = 9943;

const TYPE: Type<WebSettings> =
    mapping(&KEYS, |field| WebSettings::read(&field.table(&KEYS)?)).without("it is off");
pub(super) const KEY: Key = TYPE.key("web", "The web interface. `quorate web enable` sets it.");
const KEYS: Mapping = Mapping::new("web", &[WebSettings::KEYS]).about("See web.md.");

keys! {
    /// The web interface of a cluster.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct WebSettings {
        /// The port on which the nodes listen.
        pub port: u32 = count(1, 65_535).or("9943"),
        /// The address that people use, such as that of a service or a proxy. Alerts link to it.
        pub url: Option<Url> = text("a URL without a path, such as `https://status.example.net`", origin)
            .without("alerts link to the node that sends them"),
    }
}

impl WebSettings {
    /// Returns `address` with its port replaced by the port of the web interface.
    pub fn beside(&self, address: &str) -> String {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        format!("{}:{}", host, self.port)
    }

    /// Returns the name of each node that can be master, with the base URL for links in that node's
    /// alerts.
    pub(super) fn base_urls(&self, members: &Membership) -> Vec<(String, String)> {
        let senders = members.all().filter(|it| it.role == MemberRole::Voter);
        senders.map(|it| (it.id.to_string(), self.base_url(it))).collect()
    }

    /// Returns the base URL for links in the alerts that `sender` sends.
    pub fn base_url(&self, sender: &Member) -> String {
        let own = || format!("https://{}", self.beside(&sender.address));
        self.url.as_ref().map_or_else(own, Url::origin)
    }
}

pub(super) fn read(table: &Table<'_>) -> Result<Option<WebSettings>, ConfigError> {
    TYPE.read(table, KEY.name)
}

/// Parses the `url` key, which must be an HTTPS URL without a path or a login.
fn origin(field: &Field<'_>) -> Result<Url, ConfigError> {
    let has_login = field.text()?.contains('@');
    let url = Url::read(field)?;
    if url.is_https && url.path == "/" && !has_login {
        return Ok(url);
    }

    Err(field
        .problem("`url` must begin with https:// and have no path or login")
        .hint("give the web interface a name of its own, such as https://status.example.net"))
}
