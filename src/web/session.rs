//! Sessions of the web interface, stored in signed cookies.
//!
//! The issuing node signs a cookie with its own private key, and every member accepts the signature
//! of any member. No node therefore needs to store sessions, and the content of cluster.yaml is not
//! enough to forge a cookie.
//!
//! ```text
//! cookie  = operator ~ id ~ began ~ renewed ~ kind ~ Base64url(public key, signature)
//! signed  = context, cluster, generation, the operator's password hash, the five fields
//! ```
//!
//! The signature covers the operator's password hash, which the cookie itself does not contain. A
//! session therefore ends when the password is changed or removed. If only the hash algorithm
//! changes, `password::upgrade` keeps the sessions valid.

use base64ct::{Base64UrlUnpadded, Encoding};
use quorate_network::keys::{self, Keys};
use quorate_protocol::membership::ClusterConfig;
use quorate_settings::cluster::hash;
use quorate_settings::password::PasswordHash;
use quorate_wire::web::{SESSION_MS_MAX, SessionName};

const HOUR_MS: u64 = 3_600_000;
/// How far the clock of the node that issued a cookie may be ahead of this node's clock.
const SKEW_MS_MAX: u64 = HOUR_MS;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CookieKind {
    /// A short session, which ends at the latest when the browser is closed.
    Brief,
    /// A long session, which survives a restart of the browser.
    Remembered,
    /// A cookie that grants no access. It only proves that this browser has signed in before, which
    /// gives the browser its own login rate limit.
    Device,
}

impl CookieKind {
    /// All kinds, in the order of their declaration. A cookie stores its kind as an index into this
    /// array.
    const ALL: [Self; 3] = [Self::Brief, Self::Remembered, Self::Device];

    /// Returns the idle timeout and the maximum lifetime of this kind of cookie, in milliseconds.
    pub(crate) const fn limits_ms(self) -> (u64, u64) {
        match self {
            Self::Brief => (2 * HOUR_MS, 12 * HOUR_MS),
            Self::Remembered => (7 * 24 * HOUR_MS, SESSION_MS_MAX),
            Self::Device => (365 * 24 * HOUR_MS, 365 * 24 * HOUR_MS),
        }
    }

    /// Returns the name of the cookie.
    ///
    /// With the prefix `__Host-`, browsers accept the cookie only from this exact host, over HTTPS.
    /// The name also includes part of the cluster id. Browsers share cookies between all ports of a
    /// host, so two clusters on one host would otherwise overwrite each other's cookies.
    pub(crate) fn name(self, config: &ClusterConfig) -> String {
        let prefix = if self == Self::Device { "device" } else { "id" };
        format!("__Host-{prefix}-{}", &config.cluster.to_string()[..8])
    }

    /// Returns the `Set-Cookie` header line for `value`. An empty `value` deletes the cookie.
    pub(super) fn header(self, config: &ClusterConfig, value: &str) -> String {
        let (idle_ms, _) = self.limits_ms();
        let age = match self {
            _ if value.is_empty() => "; Max-Age=0".to_owned(),
            Self::Brief => String::new(),
            Self::Remembered | Self::Device => format!("; Max-Age={}", idle_ms / 1000),
        };

        let name = self.name(config);
        format!("Set-Cookie: {name}={value}; Path=/; Secure; HttpOnly; SameSite=Strict{age}\r\n")
    }
}

/// The content of a cookie. Times are milliseconds since 1970.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct WebSession {
    pub operator: String,
    /// A random session id, which is stored only in the browser's cookie.
    pub id: u128,
    pub began_ms: u64,
    pub renewed_ms: u64,
    pub kind: CookieKind,
}

impl WebSession {
    /// Serializes and signs this session, and returns the value for its cookie.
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

    /// Parses `cookie`, and returns its session if a cluster member has signed it and it has not
    /// expired. `password_of` looks up an operator's password hash by name.
    pub(crate) fn verified(
        cookie: &str,
        config: &ClusterConfig,
        password_of: &dyn Fn(&str) -> Option<PasswordHash>,
        now_ms: u64,
    ) -> Option<Self> {
        let (fields, proof) = cookie.rsplit_once('~')?;
        let mut values = fields.split('~');
        let session = Self {
            operator: values.next()?.to_owned(),
            id: u128::from_str_radix(values.next()?, 16).ok()?,
            began_ms: values.next()?.parse().ok()?,
            renewed_ms: values.next()?.parse().ok()?,
            kind: *CookieKind::ALL.get(values.next()?.parse::<usize>().ok()?)?,
        };

        let message = message(fields, config, &password_of(&session.operator)?);
        let signer = keys::signer_of(&message, &Base64UrlUnpadded::decode_vec(proof).ok()?)?;

        let is_signed_by_member =
            config.members.all().any(|member| member.pins().any(|pin| pin == signer));

        let (idle_ms, life_ms) = session.kind.limits_ms();
        let is_from_the_future = session.renewed_ms.saturating_sub(now_ms) >= SKEW_MS_MAX;
        let has_expired = now_ms.saturating_sub(session.renewed_ms) >= idle_ms
            || now_ms.saturating_sub(session.began_ms) >= life_ms;

        (is_signed_by_member && !is_from_the_future && !has_expired).then_some(session)
    }

    /// Returns the CSRF token that this session's POST requests must carry. The token is a hash, so
    /// it does not reveal the session id.
    pub(super) fn csrf_token(&self) -> String {
        hash(&format!("csrf {:x}", self.id)).to_string()
    }

    /// Returns the operator and start time, which identify this session in the list of sign-outs.
    pub(super) fn name(&self) -> SessionName {
        (self.operator.clone(), self.began_ms)
    }
}

/// Builds the message that this node signs to issue a cookie.
///
/// The same private key also signs TLS handshakes. Their messages begin with 64 spaces, whereas
/// this one begins with `quorate web session`, so one signature can never pass for the other.
fn message(fields: &str, config: &ClusterConfig, password: &PasswordHash) -> Vec<u8> {
    let ClusterConfig { cluster, generation, .. } = config;
    format!("quorate web session\n{cluster}\n{generation}\n{}\n{fields}", password.as_str()).into()
}
