//! Finds the servers that are needed to reach a contact. This is done by preparing a message
//! without sending it, so providers do not have to declare their servers. The dry run also reads
//! all secret files of the contact.

use std::path::Path;

use quorate_alerting::message::{ContactMessage, Notice};
use quorate_alerting::record::{Incident, NoticeKind, Subject};
use quorate_settings::host_port::HostPort;

use super::attempt::Attempt;
use super::{SendContext, request_heartbeat, send_in};
use crate::settings::contacts::{Contact, Heartbeat, TIMEOUT_DEFAULT};

/// One network path to a contact. A message can be delivered if any one of the contact's routes
/// works.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ContactRoute {
    pub server: HostPort,
    pub proxy: Option<HostPort>,
}

impl ContactRoute {
    /// Returns the host that this node resolves and connects to: the proxy, if any, or else the
    /// server.
    pub(crate) fn first_hop(&self) -> &str {
        &self.proxy.as_ref().unwrap_or(&self.server).host
    }
}

/// Returns the routes that a notice of the given `kind` would take to `contact`. A `command`
/// contact has none.
///
/// # Errors
/// Fails if a secret is missing.
pub fn of_contact(
    contact: &Contact,
    kind: NoticeKind,
    context: &SendContext<'_>,
) -> Result<Vec<ContactRoute>, String> {
    let attempt = Attempt::new(context, &contact.transport, contact.timeout);
    let attempt = attempt.with_hidden_secrets(&contact.secrets).only_routes();
    match send_in(&attempt, contact, &placeholder(contact, kind, context)).failure() {
        Some(failure) => Err(failure.reason.clone()),
        None => Ok(attempt.into_routes()),
    }
}

/// Returns the routes to the receiver of the heartbeat.
pub fn of_heartbeat(
    heartbeat: &Heartbeat,
    context: &SendContext<'_>,
) -> Result<Vec<ContactRoute>, String> {
    let attempt = Attempt::new(context, &heartbeat.transport, TIMEOUT_DEFAULT).only_routes();
    request_heartbeat(&attempt, heartbeat)?;
    Ok(attempt.into_routes())
}

/// Returns a dummy message for a dry run or a connection test. Nothing is sent in these cases, but
/// a provider needs a message to build its request, and thus to know which server to contact.
pub fn placeholder(
    contact: &Contact,
    kind: NoticeKind,
    context: &SendContext<'_>,
) -> ContactMessage {
    let subject = Subject::Contact(contact.name.clone());
    let incident = Incident::new(0, subject, "".into(), context.probes.now());
    ContactMessage::new(contact.name.clone(), vec![Notice { kind, reminders: 0, incident }])
}

/// Returns the file server that holds `program`, if `program` is on a network mount. `mounts` is
/// the text of /proc/self/mounts.
///
/// Linux shows the server as the mount option `addr` (`nfs_show_options`). A mount that has this
/// option and is not NFS is assumed to be SMB.
pub fn of_program(program: &Path, mounts: &str) -> Option<ContactRoute> {
    let mut candidates = Vec::new();
    for line in mounts.lines() {
        let fields: Vec<&str> = line.split(' ').collect();
        let [_, mount_point, kind, options, ..] = fields[..] else { continue };
        // /proc/self/mounts writes a space in a path as `\040`.
        if program.starts_with(mount_point.replace("\\040", " ")) {
            candidates.push((mount_point, kind, options));
        }
    }

    // The longest matching mount point is the one that contains the program.
    let (_, kind, options) =
        candidates.into_iter().max_by_key(|(mount_point, ..)| mount_point.len())?;
    let host = options.split(',').find_map(|option| option.strip_prefix("addr="))?.to_owned();
    // These are the standard ports of NFS and SMB.
    let port = if kind.starts_with("nfs") { 2049 } else { 445 };
    Some(ContactRoute { server: HostPort { host, port }, proxy: None })
}
