//! Operators in cluster.yaml: their keys for `--host`, their passwords for the web interface, and
//! what each may do.
//!
//! ```yaml
//! operators:
//!   - {name: "anna", permission: admin, key: "SHA256:…"}
//! ```

use quorate_protocol::types::{Hash, NodeId, Pin};

use super::cluster::{ClusterDocument, FINGERPRINT, NAME, hash};
use super::error::ConfigError;
use super::keys::{Mapping, Release, Secrecy, Type, choice, entries, keys, text};
use super::password::PasswordHash;
use super::pending_members::{SECRET_HASH, UNTIL};
use super::reader::Field;
use super::yaml_edit::{self, YamlEdit, YamlEditError, YamlValue};

/// Most operators in a document.
const OPERATORS_MAX: usize = 64;
const HINT: &str = "`quorate operator add` writes these lines";

/// What an operator may do. Each includes those before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Permission {
    /// Queries.
    Read,
    /// Handovers, standby and maintenance.
    Operate,
    /// Every edit of the document, which includes granting any permission.
    Admin,
}

impl Permission {
    /// All of them, the default first.
    pub const ALL: [Self; 3] = [Self::Read, Self::Operate, Self::Admin];

    /// Its name in cluster.yaml.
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
            .secrecy(Secrecy::Whole)
            .since(Release::V0_9),
        /// The hash of a one-time link for setting the password. `quorate operator password` sets it.
        pub link: Option<Hash> = SECRET_HASH.since(Release::V0_9),
        /// When that link expires.
        pub link_until: Option<String> = UNTIL.since(Release::V0_9),
    }
}

impl Operator {
    /// A new operator with the least permission. Earlier releases require a `key`, so it gets a
    /// hash that no public key has.
    pub fn without_key(name: NodeId) -> Self {
        let pin = Pin(hash(&format!("no key for {name}")).0);
        let permission = Permission::Read;
        Self { name, permission, pin, password: None, link: None, link_until: None }
    }

    pub fn has_key(&self) -> bool {
        self.pin != Self::without_key(self.name.clone()).pin
    }

    /// The same with a link for `token` in place of its password.
    pub fn with_link(self, token: &str, until: String) -> Self {
        Self { password: None, link: Some(hash(token)), link_until: Some(until), ..self }
    }

    /// Whether `token` is that of its link at `now`, a time in the form of `link_until`.
    pub fn accepts_link(&self, token: &str, now: &str) -> bool {
        self.link == Some(hash(token)) && self.link_until.as_deref().is_some_and(|it| now < it)
    }

    /// The keys with which it signs in, and their values.
    pub(super) fn login(&self) -> [(&'static str, Option<YamlValue>); 3] {
        [
            ("password", self.password.as_ref().map(|it| it.as_str().to_owned())),
            ("link", self.link.map(|hash| format!("SHA256:{hash}"))),
            ("link_until", self.link_until.clone()),
        ]
        .map(|(key, text)| (key, text.map(YamlValue::Text)))
    }

    /// The edits that give the operator of this name its password and link.
    pub fn login_edits(&self) -> Vec<YamlEdit> {
        self.login().map(|(key, value)| self.edit(key, value)).into()
    }

    /// The edit that sets or removes one of its keys.
    pub fn edit(&self, key: &str, value: Option<YamlValue>) -> YamlEdit {
        YamlEdit::at(&["operators", self.name.as_str(), key], value)
    }

    /// The edit that adds it.
    pub fn addition(&self) -> YamlEdit {
        let mut entries = vec![
            ("name".to_owned(), YamlValue::Text(self.name.to_string())),
            ("permission".to_owned(), YamlValue::Word(self.permission.word().to_owned())),
            ("key".to_owned(), YamlValue::Text(format!("SHA256:{}", self.pin))),
        ];
        entries
            .extend(self.login().into_iter().filter_map(|(key, it)| Some((key.to_owned(), it?))));
        YamlEdit::AddItem("operators", YamlValue::Table(entries))
    }
}

/// Parses the operators of a document that the cluster committed.
pub fn parse_operators(text: &str) -> Result<Vec<Operator>, ConfigError> {
    ClusterDocument::committed(text).map(|document| document.operators)
}

/// `text` with the passwords and links that its operators have in `present`. An earlier text must
/// neither bring back an old password nor remove a new one.
pub fn with_logins_of(text: &str, present: &str) -> Result<String, YamlEditError> {
    let [new, old] = [text, present].map(|it| parse_operators(it).map_err(YamlEditError::Wrong));
    let old = old?;
    let mut edits = Vec::new();
    for operator in new? {
        let wanted = old.iter().find(|it| it.name == operator.name).cloned();
        let wanted = wanted.unwrap_or_else(|| Operator::without_key(operator.name.clone()));
        if wanted.login() != operator.login() {
            edits.extend(wanted.login_edits());
        }
    }
    if edits.is_empty() { Ok(text.to_owned()) } else { yaml_edit::write(text, &edits) }
}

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

/// A permission of a later release counts as the lowest.
fn permission(field: &Field<'_>) -> Result<Permission, ConfigError> {
    match PERMISSION.parse(field) {
        Err(_) if field.ignores_unknown() => Ok(Permission::Read),
        known => known,
    }
}
