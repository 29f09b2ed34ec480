//! Secrets in cluster.yaml, such as passwords and tokens. A secret is either written inline, or
//! given as the path of a file that exists on every node.

use std::fmt;
use std::path::PathBuf;

use quorate_settings::error::ConfigError;
use quorate_settings::keys::{Key, Mapping, Secrecy, TEXT, Type, keys, text};
use quorate_settings::reader::{Field, Table};

/// The maximum length of a secret, in bytes. It is large enough for a private key.
pub(crate) const SECRET_BYTES_MAX: usize = 16 * 1024;

pub const SECRET: Type<Secret> = text("a secret", Secret::read).secrecy(Secrecy::Whole);

const HINT: &str = "write it in quotes, or as {file: /etc/quorate/secrets/NAME}";
const IN_FILE: Mapping = Mapping::new("secret", &[InFile::KEYS]);

keys! {
    struct InFile {
        /// The file, on each node.
        file: PathBuf = text("an absolute path", |field| field.absolute_path()).required(HINT),
    }
}

/// A secret. `ProbeContext::reveal` returns its value.
#[derive(Clone, PartialEq, Eq)]
pub enum Secret {
    /// The value is written inline in cluster.yaml.
    Value(String),
    /// The value is stored in this file, which is read each time the value is needed.
    File(PathBuf),
}

impl Secret {
    /// Parses inline text or `{file: PATH}`. Error messages never include the value.
    pub fn read(field: &Field<'_>) -> Result<Self, ConfigError> {
        // A configuration key that holds a secret must be declared as secret, or its value would
        // not be masked in output (N16). The tests parse every key, so this assertion catches a
        // missing declaration.
        debug_assert!(field.secrecy() != Secrecy::Plain, "declare {} as secret", field.name());

        if field.has_key("file") {
            return InFile::read(&field.table(&IN_FILE)?).map(|keys| Self::File(keys.file));
        }

        let value = field.as_text().ok_or_else(|| field.expected("text").hint(HINT))?;
        if !(1..=SECRET_BYTES_MAX).contains(&value.len()) {
            let message = format!("{} must have 1 to {SECRET_BYTES_MAX} bytes", field.name());
            return Err(field.problem(message));
        }
        Ok(Self::Value(value.to_owned()))
    }

    /// Returns the value if it is written inline, or `None` if it is stored in a file.
    pub fn inline(&self) -> Option<&str> {
        match self {
            Self::Value(value) => Some(value),
            Self::File(_) => None,
        }
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Value(_) => f.write_str("<secret>"),
            Self::File(path) => write!(f, "{{file: {}}}", path.display()),
        }
    }
}

/// A user name and its password.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Login {
    pub user: String,
    pub password: Secret,
}

keys! {
    struct LoginKeys {
        /// The user name for authentication.
        #[label = "User name"]
        user: Option<String> = TEXT,
        /// The password of `user`.
        #[label = "Password"]
        #[help = "The password for authentication."]
        password: Option<Secret> = SECRET,
    }
}

impl Login {
    pub const KEYS: &[Key] = LoginKeys::KEYS;

    /// Reads the keys `user` and `password`. Returns `None` if both are absent.
    pub fn read(table: &Table<'_>) -> Result<Option<Self>, ConfigError> {
        table.require_together("user", "password")?;
        let LoginKeys { user, password } = LoginKeys::read(table)?;
        Ok(user.zip(password).map(|(user, password)| Self { user, password }))
    }
}
