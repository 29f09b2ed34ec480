//! The `operators` section of cluster.yaml, which lists the users who may administer the cluster
//! remotely. Each operator has a permission, and a key for `--host` or a password for the web
//! interface.
//!
//! ```yaml
//! operators:
//!   - {name: "anna", permission: admin, key: "SHA256:…"}
//! ```

use quorate_protocol::types::{Hash, NodeId, Pin};

use super::cluster::{FINGERPRINT, NAME, hash};
use super::error::ConfigError;
use super::keys::{Mapping, Secrecy, Type, choice, entries, keys, text};
use super::password::PasswordHash;
use super::pending_members::{SECRET_HASH, UNTIL};
use super::reader::Field;
use super::yaml_edit::{YamlEdit, YamlValue};

/// The maximum number of operators in cluster.yaml.
const OPERATORS_MAX: usize = 64;
const HINT: &str = "`quorate operator add` writes these lines";

/// The permission level of an operator. Each level includes the levels before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Permission {
    /// Allows queries only.
    Read,
    /// Also allows handovers of mastership, standby and maintenance.
    Operate,
    /// Also allows every edit of cluster.yaml, which includes granting any permission.
    Admin,
}

impl Permission {
    /// All permission levels, from the lowest (the default) to the highest.
    pub const ALL: [Self; 3] = [Self::Read, Self::Operate, Self::Admin];

    /// Returns the name of this permission in cluster.yaml.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Operate => "operate",
            Self::Admin => "admin",
        }
    }
}

pub(super) const LIST: Type<Vec<Operator>> = entries(&MAPPING, OPERATORS_MAX).parsed_by(read);

const MAPPING: Mapping = Mapping::new("operators", &[Operator::KEYS]).about("See remote.md.");
const PERMISSION: Type<Permission> =
    choice![Permission::word; Permission::Read, Permission::Operate, Permission::Admin];

keys! {
    /// A person or program that administers the cluster from another machine.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct Operator {
        /// The operator's name in the log and in the history.
        pub name: NodeId = NAME.required(HINT),
        /// Whether the operator may only query, also move mastership, or change everything.
        pub permission: Permission = PERMISSION.parsed_by(permission).or("read"),
        /// The fingerprint of the operator's key; a placeholder if there is only a password.
        pub pin as "key": Pin = FINGERPRINT
            .parsed_by(|field| FINGERPRINT.parse(field).map_err(|error| error.hint(HINT)))
            .required(HINT),
        /// The hash of the operator's password. The web interface writes this key.
        pub password: Option<PasswordHash> = text("a hash in PHC form", PasswordHash::read)
            .secrecy(Secrecy::Whole),
        /// The hash of a one-time link for setting the password. `quorate operator password` sets it.
        pub link: Option<Hash> = SECRET_HASH,
        /// When that link expires.
        pub link_until: Option<String> = UNTIL,
    }
}

impl Operator {
    /// Creates an operator with the lowest permission and no real key. Every operator in
    /// cluster.yaml must have a key, so `pin` gets a placeholder fingerprint that matches no public
    /// key.
    pub fn without_key(name: NodeId) -> Self {
        let Hash(placeholder) = hash(&format!("no key for {name}"));
        let pin = Pin(placeholder);
        let permission = Permission::Read;
        Self { name, permission, pin, password: None, link: None, link_until: None }
    }

    /// Returns whether the operator has a real key, rather than the placeholder from `without_key`.
    pub fn has_key(&self) -> bool {
        self.pin != Self::without_key(self.name.clone()).pin
    }

    /// Replaces the operator's password by a one-time link for setting a new one. The link is
    /// identified by `token` and expires at `until`.
    pub fn with_link(self, token: &str, until: String) -> Self {
        Self { password: None, link: Some(hash(token)), link_until: Some(until), ..self }
    }

    /// Returns whether `token` matches the operator's one-time link and the link has not expired.
    /// `now` must have the same format as `link_until`, because the times are compared as text.
    pub fn accepts_link(&self, token: &str, now: &str) -> bool {
        self.link == Some(hash(token)) && self.link_until.as_deref().is_some_and(|it| now < it)
    }

    /// Returns the YAML keys for the operator's password and one-time link, each with its value if
    /// it is set.
    pub(super) fn login(&self) -> [(&'static str, Option<YamlValue>); 3] {
        [
            ("password", self.password.as_ref().map(|it| it.as_str().to_owned())),
            ("link", self.link.map(|hash| format!("SHA256:{hash}"))),
            ("link_until", self.link_until.clone()),
        ]
        .map(|(key, text)| (key, text.map(YamlValue::Text)))
    }

    /// Returns the edits that write this operator's password and one-time link to the entry of the
    /// same name in cluster.yaml.
    pub fn login_edits(&self) -> Vec<YamlEdit> {
        self.login().map(|(key, value)| self.edit(key, value)).into()
    }

    /// Returns the edit that sets `key` in this operator's entry, or removes the key if `value` is
    /// `None`.
    pub fn edit(&self, key: &str, value: Option<YamlValue>) -> YamlEdit {
        YamlEdit::at(&["operators", self.name.as_str(), key], value)
    }

    /// Returns the edit that adds this operator to cluster.yaml.
    pub fn addition(&self) -> YamlEdit {
        let mut entries = vec![
            ("name".to_owned(), YamlValue::Text(self.name.to_string())),
            ("permission".to_owned(), YamlValue::Word(self.permission.word().to_owned())),
            ("key".to_owned(), YamlValue::Text(format!("SHA256:{}", self.pin))),
        ];
        for (key, value) in self.login() {
            if let Some(value) = value {
                entries.push((key.to_owned(), value));
            }
        }

        YamlEdit::AddItem("operators", YamlValue::Table(entries))
    }
}

/// Returns the edits that copy each operator's password and one-time link from `current`, the
/// committed operators, to the `proposed` ones. This ensures that applying an older copy of
/// cluster.yaml neither brings back an old password nor removes a new one.
pub fn edits_to_keep_logins(proposed: &[Operator], current: &[Operator]) -> Vec<YamlEdit> {
    let mut edits = Vec::new();
    for operator in proposed {
        // An operator who is not in the current file ends up with neither a password nor a link.
        let wanted = current.iter().find(|it| it.name == operator.name).cloned();
        let wanted = wanted.unwrap_or_else(|| Operator::without_key(operator.name.clone()));
        if wanted.login() != operator.login() {
            edits.extend(wanted.login_edits());
        }
    }
    edits
}

/// Parses the list of operators. Names and keys must be unique.
fn read(list: &Field<'_>) -> Result<Vec<Operator>, ConfigError> {
    let mut found: Vec<Operator> = Vec::new();
    for item in &list.items()? {
        if found.len() == OPERATORS_MAX {
            let message = format!("there may be at most {OPERATORS_MAX} operators");
            return Err(item.problem(message).hint("remove those that are not needed"));
        }

        let next = Operator::read(&item.table(&MAPPING)?)?;
        if let Some(earlier) = found.iter().find(|it| it.name == next.name || it.pin == next.pin) {
            let message = format!("operator {} already has this name or key", earlier.name);
            return Err(item.problem(message).hint(HINT));
        }
        found.push(next);
    }
    Ok(found)
}

/// Parses a permission. In a committed file, an unknown permission from a later release counts as
/// the lowest permission.
fn permission(field: &Field<'_>) -> Result<Permission, ConfigError> {
    match PERMISSION.parse(field) {
        Err(_) if field.ignores_unknown() => Ok(Permission::Read),
        result => result,
    }
}
