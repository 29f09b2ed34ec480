//! Sessions as signed cookies. The issuing node signs with its own key, and any member accepts the
//! signature of any member, so no node stores a session and cluster.yaml has nothing that grants
//! one.
//!
//! ```text
//! cookie  = operator ~ id ~ began ~ renewed ~ kind ~ Base64url(public key, signature)
//! signed  = context, cluster, generation, the operator's password hash, the five fields
//! ```
//!
//! The hash is signed but not sent: a session ends when the password is changed or removed. For
//! another hash of the same password, see `password::upgrade`.

use base64ct::{Base64UrlUnpadded, Encoding};
use quorate_config::settings::cluster::hash;
use quorate_config::settings::password::PasswordHash;
use quorate_config::wire::web::{SESSION_MS_MAX, SessionName};
use quorate_node::network::keys::{self, Keys};
use quorate_protocol::membership::ClusterConfig;

const HOUR_MS: u64 = 3_600_000;
/// How far the clock of the issuing node may be ahead.
const SKEW_MS_MAX: u64 = HOUR_MS;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CookieKind {
    /// A session that ends with the browser at the latest.
    Brief,
    Remembered,
    /// No session: it only shows that this browser has signed in before.
    Device,
}

impl CookieKind {
    const ALL: [Self; 3] = [Self::Brief, Self::Remembered, Self::Device];

    /// How long it is valid without a renewal, and at most, in milliseconds.
    pub(crate) const fn limits_ms(self) -> (u64, u64) {
        match self {
            Self::Brief => (2 * HOUR_MS, 12 * HOUR_MS),
            Self::Remembered => (7 * 24 * HOUR_MS, SESSION_MS_MAX),
            Self::Device => (365 * 24 * HOUR_MS, 365 * 24 * HOUR_MS),
        }
    }

    /// Browsers accept a `__Host-` cookie only from this very host, over HTTPS. They do not tell
    /// ports apart, so the name includes the cluster.
    pub(crate) fn name(self, config: &ClusterConfig) -> String {
        let prefix = if self == Self::Device { "device" } else { "id" };
        format!("__Host-{prefix}-{}", &config.cluster.to_string()[..8])
    }

    /// The header line that sets the cookie, or with an empty `value` removes it.
    pub(super) fn header(self, config: &ClusterConfig, value: &str) -> String {
        let age = match self {
            _ if value.is_empty() => "; Max-Age=0".to_owned(),
            Self::Brief => String::new(),
            Self::Remembered | Self::Device => format!("; Max-Age={}", self.limits_ms().0 / 1000),
        };
        let name = self.name(config);
        format!("Set-Cookie: {name}={value}; Path=/; Secure; HttpOnly; SameSite=Strict{age}\r\n")
    }
}

/// The content of a cookie. Times are milliseconds since 1970.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct WebSession {
    pub operator: String,
    /// Random, and known only to the browser.
    pub id: u128,
    pub began_ms: u64,
    pub renewed_ms: u64,
    pub kind: CookieKind,
}

impl WebSession {
    /// The value of its cookie.
    pub(crate) fn signed(
        &self,
        keys: &Keys,
        config: &ClusterConfig,
        password: &PasswordHash,
    ) -> String {
        let Self { operator, id, began_ms, renewed_ms, kind } = self;
        let fields = format!("{operator}~{id:032x}~{began_ms}~{renewed_ms}~{}", *kind as u8);
        let proof = keys.sign(&message(&fields, config, password));
        format!("{fields}~{}", Base64UrlUnpadded::encode_string(&proof))
    }

    /// The session in `cookie`, if a member has signed it and it has not expired. `password_of`
    /// returns the hash of an operator.
    pub(crate) fn verified(
        cookie: &str,
        config: &ClusterConfig,
        password_of: &dyn Fn(&str) -> Option<PasswordHash>,
        now_ms: u64,
    ) -> Option<Self> {
        let (fields, proof) = cookie.rsplit_once('~')?;
        let mut words = fields.split('~');
        let session = Self {
            operator: words.next()?.to_owned(),
            id: u128::from_str_radix(words.next()?, 16).ok()?,
            began_ms: words.next()?.parse().ok()?,
            renewed_ms: words.next()?.parse().ok()?,
            kind: *CookieKind::ALL.get(words.next()?.parse::<usize>().ok()?)?,
        };
        let message = message(fields, config, &password_of(&session.operator)?);
        let signer = keys::signer_of(&message, &Base64UrlUnpadded::decode_vec(proof).ok()?)?;
        let (idle_ms, life_ms) = session.kind.limits_ms();
        let is_valid = config.members.all().any(|member| member.pins().any(|pin| pin == signer))
            && session.renewed_ms.saturating_sub(now_ms) < SKEW_MS_MAX
            && now_ms.saturating_sub(session.renewed_ms) < idle_ms
            && now_ms.saturating_sub(session.began_ms) < life_ms;
        is_valid.then_some(session)
    }

    /// The token that its requests must carry. It does not reveal the id.
    pub(super) fn csrf_token(&self) -> String {
        hash(&format!("csrf {:x}", self.id)).to_string()
    }

    pub(super) fn name(&self) -> SessionName {
        (self.operator.clone(), self.began_ms)
    }
}

/// The context keeps these signatures apart from those of TLS, which begin with 64 spaces.
fn message(fields: &str, config: &ClusterConfig, password: &PasswordHash) -> Vec<u8> {
    let ClusterConfig { cluster, generation, .. } = config;
    format!("quorate web session\n{cluster}\n{generation}\n{}\n{fields}", password.as_str()).into()
}
