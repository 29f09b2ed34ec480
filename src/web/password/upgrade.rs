//! Upgrades an operator's PBKDF2 password hash to Argon2id after a sign-in.
//!
//! The signature of a session cookie covers the password hash, so the upgrade would invalidate the
//! operator's other sessions. To prevent that, the master first saves the former hash in a
//! replicated record. The hash is kept there for the longest time that a session may stay idle.
//!
//! Cookies that were signed with the former hash are accepted only until the operator's hash
//! changes again. Changing or resetting the password therefore still ends every session.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use aws_lc_rs::digest::{SHA256, digest};
use log::Level;
use quorate_node::control::Control;
use quorate_protocol::durable::Document;
use quorate_settings::cluster::hash;
use quorate_settings::operators::Operator;
use quorate_settings::password::{HashScheme, PasswordHash};
use quorate_settings::yaml_edit;
use quorate_system::logger::repeated;
use quorate_system::thread::{lock, spawn};
use quorate_wire::attachment;
use quorate_wire::control::Response;
use serde::{Deserialize, Serialize};

use super::SALT_BYTES;
use crate::WebRouter;
use crate::extension::{WebAnswer, WebInterface, WebRequest};
use crate::login::{SignIn, named_operator};
use crate::session::CookieKind;

/// The name of the replicated record that holds the `FormerHashes`.
const RECORD: &str = "former-passwords";

/// A password hash that an upgrade has replaced.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct FormerHash {
    hash: PasswordHash,
    /// The SHA-256 of the new password hash that replaced `hash`.
    successor: String,
    /// The time at which this entry expires, in milliseconds since 1970.
    until_ms: u64,
}

/// The replaced password hashes, by operator name.
pub(crate) type FormerHashes = BTreeMap<String, FormerHash>;

/// The descriptions of the running background tasks. They prevent a task from being started twice.
pub(crate) type RunningUpkeep = Mutex<BTreeSet<String>>;

/// Returns the password hash that `operator` had before it was upgraded to Argon2id. Returns `None`
/// if no former hash is recorded, if it has expired, or if the password has changed since.
pub(crate) fn former_hash(
    document: &Document,
    operator: &Operator,
    now_ms: u64,
) -> Option<PasswordHash> {
    let former = recorded(document).remove(operator.name.as_str())?;
    let present = hash(operator.password.as_ref()?.as_str()).to_string();
    (former.successor == present && now_ms < former.until_ms).then_some(former.hash)
}

/// Returns the former password hashes from the replicated record. If the record is unreadable, logs
/// a warning and returns no hashes.
fn recorded(document: &Document) -> FormerHashes {
    let record = attachment::named(document, RECORD).unwrap_or_else(|why| {
        repeated(Level::Warn, format!("web: cannot read the former password hashes: {why}"));
        None
    });
    record.unwrap_or_default()
}

impl WebRouter {
    /// Starts upgrading the hash in the background, if `operator` has a PBKDF2 hash. The caller
    /// must have verified `password`.
    pub(crate) fn upgrade_hash(&self, operator: &Operator, password: &str) {
        let Some(old) = operator.password.clone() else { return };
        let Some((HashScheme::Pbkdf2 { .. }, salt, _)) = old.parts() else { return };

        let name = operator.name.to_string();
        let password = password.to_owned();
        let control = Arc::clone(&self.pages.control);

        self.in_background(format!("upgrade the password hash of {name}"), move |web, sign_in| {
            // Derive the new salt from the old salt, so that two nodes that upgrade at the same
            // time compute the same hash.
            let salt = digest(&SHA256, &salt);
            let new = sign_in.hashed(&password, &salt.as_ref()[..SALT_BYTES]);
            web.replace_hash(&control, &name, &old, new.map_err(|error| error.reason)?)
        });
    }

    /// Asks the master to delete the expired former hashes, if there are any.
    pub(crate) fn prune_former_hashes(&self, document: &Document) {
        if recorded(document).values().any(|former| former.until_ms <= self.now_ms()) {
            self.in_background("delete the former password hashes".to_owned(), |web, _| {
                // Send an empty list of hashes to add. The master deletes the expired hashes
                // whenever it handles a request of this kind.
                web.record(&WebRequest::FormerHashes(FormerHashes::new()))
            });
        }
    }

    /// Runs `work` on a new thread, so that a sign-in never waits for the master. Does nothing if a
    /// task with the same `description` is already running. If `work` fails, a later request starts
    /// it again.
    fn in_background(
        &self,
        description: String,
        work: impl FnOnce(&WebInterface, &SignIn) -> Result<(), String> + Send + 'static,
    ) {
        if !lock(&self.sign_in.upkeep).insert(description.clone()) {
            return;
        }

        // `finish` runs at the end of the new thread, or here if the thread cannot be started.
        let finish = move |sign_in: &SignIn, outcome: Result<(), String>| {
            lock(&sign_in.upkeep).remove(&description);
            if let Err(why) = outcome {
                repeated(Level::Info, format!("web: cannot {description} yet: {why}"));
            }
        };

        let web = Arc::clone(&self.web);
        let sign_in = Arc::clone(&self.sign_in);
        let finish_in_thread = finish.clone();
        if let Err(error) =
            spawn("password", move || finish_in_thread(&sign_in, work(&web, &sign_in)))
        {
            finish(&self.sign_in, Err(error.to_string()));
        }
    }
}

impl WebInterface {
    /// Handles `WebRequest::FormerHashes` on the master: records `added`, and deletes the expired
    /// hashes.
    pub(crate) fn answer_former_hashes(&self, added: &FormerHashes) -> WebAnswer {
        let now_ms = self.monitor.now().wall.0;
        self.update_record(RECORD, |record: &mut FormerHashes| {
            record.extend(added.clone());
            record.retain(|_, former| now_ms < former.until_ms);
        })
    }

    /// Saves `old` in the replicated record of former password hashes. Then replaces the hash of
    /// the operator `name` in cluster.yaml with `new`, unless the password has changed meanwhile.
    fn replace_hash(
        &self,
        control: &Control,
        name: &str,
        old: &PasswordHash,
        new: PasswordHash,
    ) -> Result<(), String> {
        // The signature of a session cookie covers the password hash, so existing sessions need the
        // old hash to stay valid. Keep it for the longest time that a session may stay idle.
        let (idle_ms, _) = CookieKind::Remembered.limits_ms();
        let former = FormerHash {
            hash: old.clone(),
            successor: hash(new.as_str()).to_string(),
            until_ms: self.monitor.now().wall.0 + idle_ms,
        };
        self.record(&WebRequest::FormerHashes([(name.to_owned(), former)].into()))?;

        // Skip the upgrade if the operator's password has changed in the meantime. A change after
        // this check is not overwritten either, because the master rejects the edit if `document`
        // is not the newest revision.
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
        // The edit was rejected, or its outcome is unknown.
        if report.revision.is_none() || report.reason.is_some() {
            return Err(report.message);
        }

        log::info!("web: the password of operator {name} now has an Argon2id hash");
        Ok(())
    }
}
