//! The flags of `quorate serve`. Each flag has an environment variable, which applies if the flag
//! is absent. For example, `--join-file` has `QUORATE_JOIN_FILE`.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use log::LevelFilter;
use quorate_protocol::types::NodeId;
use quorate_settings::node::{self, NodeSettings};
use quorate_settings::peer_list::PeerList;
use quorate_settings::{config_files, http};
use quorate_system::failure::{Exit, Failure};
use quorate_system::trusted_path::volume::SharedTop;
use quorate_wire::environment::SECRET;
use quorate_wire::roll_call::{FoundingSecret, SECRET_MIN};
use quorate_wire::stray_secret;
use quorate_wire::token::TokenFrom;

#[derive(Clone)]
pub struct ServeFlags {
    /// The flags on the command line, by their long names.
    typed: BTreeMap<&'static str, String>,
    /// The secret is read only once, because its file may be a pipe.
    secret: Arc<OnceLock<Result<FoundingSecret, Failure>>>,
}

impl ServeFlags {
    pub fn new(typed: BTreeMap<&'static str, String>) -> Self {
        Self { typed, secret: Arc::default() }
    }

    /// Returns the value of `flag`, or else that of its variable. An empty value counts as unset.
    pub fn value(&self, flag: &str) -> Option<String> {
        match self.typed.get(flag) {
            Some(value) => trimmed(value),
            None => variable(&variable_of(flag)),
        }
    }

    /// Returns the name by which messages refer to `flag`: the flag if it was typed, and otherwise
    /// its variable.
    pub fn name(&self, flag: &str) -> String {
        if self.typed.contains_key(flag) { format!("--{flag}") } else { variable_of(flag) }
    }

    /// Returns the error for an invalid value of `flag`.
    pub fn invalid(&self, flag: &str, why: &str) -> Failure {
        Failure::new(Exit::Config, format!("{}: {why}", self.name(flag)))
    }

    /// Like `invalid`, for a reason that quotes the value. If the value may contain a secret, the
    /// error says what is `expected` instead.
    pub fn invalid_value(&self, flag: &str, why: &str, expected: &str) -> Failure {
        if !self.value(flag).is_some_and(|value| stray_secret::is_possible_in(&value)) {
            return self.invalid(flag, why);
        }
        let why = format!(
            "the value is invalid, and is not shown because it may contain a secret. Write \
             {expected}, and nothing else on that line"
        );
        self.invalid(flag, &why)
    }

    /// Returns `message` without the paths of the secret and the token, if they may contain a secret.
    pub fn without_paths(&self, mut message: String) -> String {
        for flag in ["secret-file", "join-file"] {
            if let Some(path) = self.value(flag)
                && stray_secret::is_possible_in(&path)
            {
                message =
                    message.replace(&path, &format!("the file that {} names", self.name(flag)));
            }
        }
        message
    }

    pub fn apply(&self, flag: &str, key: &str, settings: &mut NodeSettings) -> Result<(), Failure> {
        let Some(value) = self.value(flag) else { return Ok(()) };
        node::set(settings, key, &value, &self.name(flag)).map_err(|error| {
            let expected = match flag {
                "may-move" => "true or false",
                "http" => "HOST:PORT or off",
                _ => "HOST[:PORT]",
            };
            let hint = error.hint.map(|hint| format!("; {hint}")).unwrap_or_default();
            self.invalid_value(flag, &format!("{}{hint}", error.message), expected)
        })
    }

    /// Returns where the join token comes from, if there is a source.
    pub fn token(&self) -> Option<TokenFrom> {
        let word = self.value("join").map(TokenFrom::Word);
        let file = self.value("join-file").map(|path| TokenFrom::File(path.into()));
        if self.typed.contains_key("join-file") { file.or(word) } else { word.or(file) }
    }

    pub fn peers(&self) -> Result<Option<PeerList>, Failure> {
        let peers = self.value("peers").as_deref().map(PeerList::parse);
        peers.transpose().map_err(|why| self.invalid("peers", &why))
    }

    /// Returns the evidence that a node without a list of peers was meant to have one, if any.
    pub fn evidence_of_lost_list(&self) -> Option<String> {
        if self.typed.contains_key("peers") {
            return Some("--peers is empty".to_owned());
        }

        let source = if self.value("secret-file").is_some() {
            self.name("secret-file")
        } else if variable(SECRET).is_some() {
            SECRET.to_owned()
        } else {
            return None;
        };
        Some(format!("{source} is set, but there is no list in QUORATE_PEERS or --peers"))
    }

    pub fn secret(&self) -> Result<FoundingSecret, Failure> {
        let secret = self.secret.get_or_init(|| self.read_secret()).clone();
        secret.map_err(|failure| Failure::new(failure.exit, self.without_paths(failure.message)))
    }

    /// Reads the secret from its file, or else from its variable. The secret has no flag, because
    /// every user can read the arguments of a process.
    fn read_secret(&self) -> Result<FoundingSecret, Failure> {
        const ADVICE: &str =
            "Generate one with `openssl rand -hex 16`, and give every node the same secret";

        let (origin, text) = if let Some(file) = self.value("secret-file") {
            let text = config_files::read_if_there(Path::new(&file))?.ok_or_else(|| {
                // The path is not shown, because it may be the secret itself, given by mistake.
                let flag = self.name("secret-file");
                Failure::new(Exit::NoInput, format!("the file that {flag} names does not exist"))
            })?;
            (file, text)
        } else if let Some(text) = variable(SECRET) {
            (SECRET.to_owned(), text)
        } else {
            let why = format!("there is no secret in {SECRET} or --secret-file. {ADVICE}");
            return Err(self.invalid("peers", &why));
        };

        FoundingSecret::new(&text).ok_or_else(|| {
            let why = format!("the secret in {origin} has fewer than {SECRET_MIN} characters");
            Failure::new(Exit::Config, format!("{why}. {ADVICE}"))
        })
    }

    /// Returns the `shared_top` of the node.yaml that a first start would write.
    pub fn shared_top(&self) -> Result<SharedTop, Failure> {
        let mut settings = NodeSettings::new(NodeId::new("new").expect("the name is valid"));
        self.apply("may-move", "may_move", &mut settings)?;
        Ok(settings.shared_top())
    }

    /// Returns the names that the node accepts in addition to `http_hosts` of node.yaml.
    pub fn http_hosts(&self) -> Result<Vec<String>, Failure> {
        const EXPECTED: &str = "names without ports, with commas between them";

        let list = self.value("http-hosts").unwrap_or_default();
        let names: Vec<String> = list.split(',').filter_map(trimmed).collect();
        for name in &names {
            http::check_host(name).map_err(|why| {
                let why = format!("{name:?} is not a host name: {why}. Write {EXPECTED}");
                self.invalid_value("http-hosts", &why, EXPECTED)
            })?;
        }
        Ok(names)
    }

    /// Returns the level that overrides `log.level` of node.yaml, if there is one.
    pub fn log_level(&self) -> Result<Option<LevelFilter>, Failure> {
        let Some(word) = self.value("log-level") else { return Ok(None) };
        let level: log::Level = word.parse().map_err(|_| {
            let levels = "error, warn, info, debug or trace";
            self.invalid_value("log-level", &format!("{word:?} is not {levels}"), levels)
        })?;
        Ok(Some(level.to_level_filter()))
    }
}

fn variable_of(flag: &str) -> String {
    format!("QUORATE_{}", flag.replace('-', "_").to_ascii_uppercase())
}

fn variable(name: &str) -> Option<String> {
    trimmed(&std::env::var_os(name)?.to_string_lossy())
}

fn trimmed(value: &str) -> Option<String> {
    Some(value.trim().to_owned()).filter(|value| !value.is_empty())
}
