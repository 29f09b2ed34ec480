//! Replaces a PBKDF2 hash with an Argon2id hash after a sign-in, once every node can verify that.
//!
//! The signature of a cookie covers the hash, so the operator's other sessions need the former one
//! until they are renewed. The master records it first, for as long as a session may be idle. It
//! counts only beside its own successor, so a new password or a reset still ends every session.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use log::Level;
use quorate_config::settings::cluster::hash;
use quorate_config::settings::operators::Operator;
use quorate_config::settings::password::{HashScheme, PasswordHash};
use quorate_config::settings::yaml_edit;
use quorate_config::wire::attachment;
use quorate_config::wire::control::Response;
use quorate_config::wire::hello::FeatureLevel;
use quorate_config::wire::peer_link::PeerAnswer;
use quorate_node::control::Control;
use quorate_node::events::logger::repeated;
use quorate_protocol::durable::Document;
use quorate_system::thread::{lock, spawn};
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

use super::SALT_BYTES;
use crate::WebRouter;
use crate::extension::{WebAnswer, WebInterface, WebRequest};
use crate::login::SignIn;
use crate::login::named_operator;
use crate::session::CookieKind;

const RECORD: &str = "former-passwords";

/// The hash that an upgrade has replaced.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct FormerHash {
    hash: PasswordHash,
    /// The SHA-256 of the hash that has replaced it.
    successor: String,
    until_ms: u64,
}

/// By the name of the operator.
pub(crate) type FormerHashes = BTreeMap<String, FormerHash>;

/// The descriptions of the work that is running in the background.
pub(crate) type RunningUpkeep = Mutex<BTreeSet<String>>;

/// The hash that the password of `operator` had before its upgrade, while sessions may need it.
pub(crate) fn former_hash(
    document: &Document,
    operator: &Operator,
    now_ms: u64,
) -> Option<PasswordHash> {
    let former = recorded(document).remove(operator.name.as_str())?;
    let present = hash(operator.password.as_ref()?.as_str()).to_string();
    (former.successor == present && now_ms < former.until_ms).then_some(former.hash)
}

fn recorded(document: &Document) -> FormerHashes {
    let record = attachment::named(document, RECORD).unwrap_or_else(|why| {
        repeated(Level::Warn, format!("web: cannot read the former password hashes: {why}"));
        None
    });
    record.unwrap_or_default()
}

impl WebRouter {
    /// Starts the upgrade for an operator who has just entered the right `password`.
    pub(crate) fn upgrade_hash(&self, operator: &Operator, password: &str) {
        let Some(old) = operator.password.clone() else { return };
        let Some((HashScheme::Pbkdf2 { .. }, salt, _)) = old.parts() else { return };
        let name = operator.name.to_string();
        let password = password.to_owned();
        let control = Arc::clone(&self.pages.control);
        self.in_background(format!("upgrade the password hash of {name}"), move |web, sign_in| {
            web.require_argon2()?;
            // Two nodes that upgrade at once arrive at the same successor.
            let salt = digest(&SHA256, &salt);
            let new = sign_in.hashed(HashScheme::ARGON2ID, &password, &salt.as_ref()[..SALT_BYTES]);
            web.replace_hash(&control, &name, &old, new.map_err(|error| error.reason)?)
        });
    }

    /// Has the master delete the former hashes that no session can need any more.
    pub(crate) fn prune_former_hashes(&self, document: &Document) {
        if recorded(document).values().any(|former| former.until_ms <= self.now_ms()) {
            self.in_background("delete the former password hashes".to_owned(), |web, _| {
                web.record(&WebRequest::FormerHashes(FormerHashes::new()))
            });
        }
    }

    /// No sign-in waits for a master. If `work` fails, a later request starts it again.
    fn in_background(
        &self,
        what: String,
        work: impl FnOnce(&WebInterface, &SignIn) -> Result<(), String> + Send + 'static,
    ) {
        if !lock(&self.sign_in.upkeep).insert(what.clone()) {
            return;
        }
        let finish = move |sign_in: &SignIn, outcome: Result<(), String>| {
            lock(&sign_in.upkeep).remove(&what);
            if let Err(why) = outcome {
                repeated(Level::Info, format!("web: cannot {what} yet: {why}"));
            }
        };
        let web = Arc::clone(&self.web);
        let sign_in = Arc::clone(&self.sign_in);
        let theirs = finish.clone();
        if let Err(error) = spawn("password", move || theirs(&sign_in, work(&web, &sign_in))) {
            finish(&self.sign_in, Err(error.to_string()));
        }
    }
}

impl WebInterface {
    /// The best scheme that all nodes are known to verify.
    pub(crate) fn common_scheme(&self) -> HashScheme {
        let Err(why) = self.require_argon2() else { return HashScheme::ARGON2ID };
        log::info!("web: a new password gets a PBKDF2 hash until a later sign-in: {why}");
        HashScheme::PBKDF2
    }

    /// Asks the master, because all members connect to it. A master of 0.9 refuses the question.
    fn require_argon2(&self) -> Result<(), String> {
        let answer: PeerAnswer = self.peers.ask_master(&WebRequest::AllReadArgon2)?;
        if matches!(answer, PeerAnswer::Noted) { Ok(()) } else { Err(answer.into_failure()) }
    }

    /// Observers count too. A node that is away may come back with another release.
    pub(crate) fn answer_all_read_argon2(&self) -> WebAnswer {
        let config = self.driver.committed().config;
        let connections = self.driver.connections();
        for peer in config.members.all().map(|it| &it.id).filter(|it| *it != self.driver.name()) {
            let connection = connections.get(peer).filter(|it| it.is_calling);
            match connection.and_then(|it| it.peer_info.level) {
                Some(level) if level >= FeatureLevel::UPLINK => {}
                Some(_) => return WebAnswer::Unavailable(format!("{peer} runs an older release")),
                None => return WebAnswer::Unavailable(format!("{peer} is not connected")),
            }
        }
        WebAnswer::Noted
    }

    pub(crate) fn answer_former_hashes(&self, added: &FormerHashes) -> WebAnswer {
        let now_ms = self.monitor.now().wall.0;
        self.update_record(RECORD, |record: &mut FormerHashes| {
            record.extend(added.clone());
            record.retain(|_, former| now_ms < former.until_ms);
        })
    }

    fn replace_hash(
        &self,
        control: &Control,
        name: &str,
        old: &PasswordHash,
        new: PasswordHash,
    ) -> Result<(), String> {
        let former = FormerHash {
            hash: old.clone(),
            successor: hash(new.as_str()).to_string(),
            until_ms: self.monitor.now().wall.0 + CookieKind::Remembered.limits_ms().0,
        };
        self.record(&WebRequest::FormerHashes([(name.to_owned(), former)].into()))?;
        // The master accepts the edit only for this revision, so it undoes no reset.
        let document = self.driver.committed();
        let operator =
            named_operator(&document, name).filter(|it| it.password.as_ref() == Some(old));
        let Some(operator) = operator else { return Ok(()) };
        let operator = Operator { password: Some(new), ..operator };
        let body = yaml_edit::write(&document.body, &operator.login_edits());
        let body = body.map_err(|it| it.to_string())?;
        let response = control.edit_as(&operator.name, document.revision, &body);
        if let Response::Error(error) = response {
            return Err(error.message);
        }
        let Response::Edit(report) = response else { unreachable!("it is the answer to an edit") };
        if report.revision.is_none() || report.reason.is_some() {
            return Err(report.message);
        }
        log::info!("web: the password of operator {name} now has an Argon2id hash");
        Ok(())
    }
}
