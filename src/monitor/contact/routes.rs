//! The servers that a message needs. They are found by preparing a message without sending it, so
//! no provider has to declare them, and all its secret files are read on the way.

use std::path::Path;

use quorate_alerting::message::{ContactMessage, Notice};
use quorate_alerting::record::{Incident, NoticeKind, Subject};
use quorate_config::settings::host_port::HostPort;

use super::attempt::Attempt;
use super::{SendContext, request_heartbeat, send_in};
use crate::settings::contacts::{Contact, Heartbeat, TIMEOUT_DEFAULT};

/// One way to a contact. Any of its routes is enough to deliver.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ContactRoute {
    pub server: HostPort,
    pub proxy: Option<HostPort>,
}

impl ContactRoute {
    /// The host that this node resolves and connects to.
    pub(crate) fn first_hop(&self) -> &str {
        &self.proxy.as_ref().unwrap_or(&self.server).host
    }
}

/// The routes of such a notice to `contact`; none for a command.
///
/// # Errors
/// A secret is missing.
pub fn of_contact(
    contact: &Contact,
    kind: NoticeKind,
    context: &SendContext<'_>,
) -> Result<Vec<ContactRoute>, String> {
    let attempt = Attempt::new(context, &contact.transport, contact.timeout);
    let attempt = attempt.hiding(&contact.secrets).only_routes();
    match send_in(&attempt, contact, &placeholder(contact, kind, context)).failure() {
        Some(failure) => Err(failure.reason.clone()),
        None => Ok(attempt.into_routes()),
    }
}

/// The same for the heartbeat.
pub fn of_heartbeat(
    heartbeat: &Heartbeat,
    context: &SendContext<'_>,
) -> Result<Vec<ContactRoute>, String> {
    let attempt = Attempt::new(context, &heartbeat.transport, TIMEOUT_DEFAULT).only_routes();
    request_heartbeat(&attempt, heartbeat)?;
    Ok(attempt.into_routes())
}

/// A provider derives its address from a message, even if none is sent.
pub fn placeholder(
    contact: &Contact,
    kind: NoticeKind,
    context: &SendContext<'_>,
) -> ContactMessage {
    let subject = Subject::Contact(contact.name.clone());
    let incident = Incident::new(0, subject, "".into(), context.probes.now());
    ContactMessage::new(contact.name.clone(), vec![Notice { kind, reminders: 0, incident }])
}

/// The file server from which `program` is mounted, by the text of /proc/self/mounts. Linux shows it
/// as the option `addr` (`nfs_show_options`). Any other file system with that option is taken for SMB.
pub fn of_program(program: &Path, mounts: &str) -> Option<ContactRoute> {
    let mounts = mounts.lines().filter_map(|line| {
        let [_, place, kind, options, ..] = line.split(' ').collect::<Vec<_>>()[..] else {
            return None;
        };
        program.starts_with(place.replace("\\040", " ")).then_some((place.len(), kind, options))
    });
    let (_, kind, options) = mounts.max_by_key(|it| it.0)?;
    let host = options.split(',').find_map(|option| option.strip_prefix("addr="))?.to_owned();
    let port = if kind.starts_with("nfs") { 2049 } else { 445 };
    Some(ContactRoute { server: HostPort { host, port }, proxy: None })
}
