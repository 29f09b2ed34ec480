//! What probes and contacts need of their node: secret files, root certificates, command policy.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;
use std::{fs, io};

use quorate_config::settings::command_policy::CommandPolicy;
use quorate_config::settings::node::NodeSettings;
use quorate_node::probes::command::CommandRunner;
use quorate_node::probes::files::{read_text, system_file};
use quorate_protocol::time::WallTime;
use quorate_supervisor::child_limits::ChildLimits;
use quorate_system::clock;
use quorate_system::poll::Deadline;
use quorate_system::thread::lock;

use super::ClientError;
use super::known_addresses::KnownAddresses;
use super::known_files::KnownFiles;
use super::rdap::RdapCache;
use super::trust::{KnownSignatures, Roots};
use crate::settings::secret::Secret;

/// How long root certificates are kept before their file is read again.
const ROOTS_KEPT_FOR: Duration = Duration::from_secs(60);
/// Most probes that hold a large body, or a decoder with a large window, at one time.
const LARGE_BODIES_MAX: usize = 4;
/// The bundles of Debian, Alpine, Arch and Void; of Fedora and RHEL; and of SUSE.
const BUNDLES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
];

type KeptRoots = Mutex<Option<(Deadline, Arc<Roots>)>>;

/// What alerts use in place of a name server or a file system that is down.
#[derive(Debug, Default)]
pub struct DeliveryFallbacks {
    pub addresses: KnownAddresses,
    pub files: KnownFiles,
}

/// Shared by all probes of a node, or by all its contacts. It reads nothing until that is needed.
#[derive(Debug)]
pub struct ProbeContext {
    /// The directories whose files the document may name.
    pub secret_directories: Vec<PathBuf>,
    /// The files in which root certificates are looked for.
    pub bundles: Vec<PathBuf>,
    /// None for probes, which have to see such failures.
    pub fallbacks: Option<Arc<DeliveryFallbacks>>,
    pub(super) policy: CommandPolicy,
    pub(crate) commands: CommandRunner,
    pub(super) rdap: RdapCache,
    roots: Arc<KeptRoots>,
    pub(super) signatures: Arc<KnownSignatures>,
    /// The number of [`LargeBodyPermit`]s, and the signal that one was returned.
    large_bodies: (Mutex<usize>, Condvar),
    /// Cluster time minus this machine's time of day, in milliseconds.
    clock_correction_ms: Arc<AtomicI64>,
}

impl ProbeContext {
    /// The context of a node with these settings.
    pub fn new(settings: &NodeSettings, limits: ChildLimits) -> Self {
        let named = std::env::var_os("SSL_CERT_FILE").filter(|path| !path.is_empty());
        Self {
            secret_directories: settings.secret_directories(),
            bundles: named.map_or_else(|| BUNDLES.map(PathBuf::from).into(), |it| vec![it.into()]),
            fallbacks: None,
            policy: settings.checks.clone(),
            commands: CommandRunner::new(limits),
            rdap: RdapCache::default(),
            roots: Arc::default(),
            signatures: Arc::default(),
            large_bodies: Default::default(),
            clock_correction_ms: Arc::default(),
        }
    }

    /// Makes this the context of contacts. It shares the time and the root certificates with that
    /// of the `probes`, but nothing that a probe holds while it waits for its target.
    pub fn for_delivery(self, probes: &Self, fallbacks: Arc<DeliveryFallbacks>) -> Self {
        Self {
            fallbacks: Some(fallbacks),
            roots: Arc::clone(&probes.roots),
            clock_correction_ms: Arc::clone(&probes.clock_correction_ms),
            ..self
        }
    }

    /// Cluster time, by which certificates are judged and messages are dated (M14).
    pub fn now(&self) -> WallTime {
        let machine_ms = clock::read().wall_ns / 1_000_000;
        WallTime(machine_ms.saturating_add_signed(self.clock_correction_ms.load(Relaxed)))
    }

    /// It is `cluster` time when this machine's clock shows `machine`.
    pub fn correct_clock(&self, machine: WallTime, cluster: WallTime) {
        self.clock_correction_ms.store(cluster.0.wrapping_sub(machine.0).cast_signed(), Relaxed);
    }

    /// The value of a secret; of a file, without a byte-order mark and the last line end.
    pub fn reveal(&self, secret: &Secret) -> Result<String, String> {
        let text = self.contents(secret)?;
        let Secret::File(path) = secret else { return Ok(text) };
        match text.trim_end_matches(['\r', '\n']) {
            "" => Err(format!("{} is empty; write the secret into it", path.display())),
            value => Ok(value.to_owned()),
        }
    }

    /// The value, or the whole text of the file.
    pub(crate) fn contents(&self, secret: &Secret) -> Result<String, String> {
        let path = match secret {
            Secret::Value(value) => return Ok(value.clone()),
            Secret::File(path) => path,
        };
        let shown = path.display();
        let unreadable = |error| format!("cannot read {shown}: {error}; each node needs this file");
        let own = path.clone();
        let allowed = self.secret_directories.clone();
        let read = move || within(&own, &allowed).map(|real| read_text(&real?)).transpose();
        let text = match &self.fallbacks {
            Some(fallbacks) => fallbacks.files.read(path, read),
            None => read(),
        };
        match text.map_err(unreadable)? {
            Some(text) => Ok(text),
            None => Err(format!(
                "{shown} is not in a directory for secrets; move it, or add its directory to \
                 `secrets` in node.yaml"
            )),
        }
    }

    /// The root certificates of this machine.
    pub(super) fn roots(&self) -> Result<Arc<Roots>, ClientError> {
        let mut kept = lock(&self.roots);
        if let Some((_, roots)) = kept.as_ref().filter(|(until, _)| !until.has_passed()) {
            return Ok(roots.clone());
        }
        for bundle in &self.bundles {
            if let Some(roots) = Roots::parse(&system_file(bundle)?) {
                return Ok(kept.insert((Deadline::after(ROOTS_KEPT_FOR), roots.into())).1.clone());
            }
        }
        Err(ClientError::local(
            "the node has no root certificates; install the package ca-certificates, or set \
             SSL_CERT_FILE",
        ))
    }

    /// Waits until this probe may use much memory for a body; `None` at the deadline.
    pub(super) fn large_body_permit(&self, deadline: Deadline) -> Option<LargeBodyPermit<'_>> {
        let (count, returned) = &self.large_bodies;
        let mut count = lock(count);
        while *count == LARGE_BODIES_MAX {
            let left = Some(deadline.left()).filter(|left| !left.is_zero())?;
            count = returned.wait_timeout(count, left).unwrap_or_else(PoisonError::into_inner).0;
        }
        *count += 1;
        Some(LargeBodyPermit(self))
    }
}

/// One of the few places for a large body. They limit the memory of all probes together.
pub(crate) struct LargeBodyPermit<'a>(&'a ProbeContext);

impl Drop for LargeBodyPermit<'_> {
    fn drop(&mut self) {
        let (count, returned) = &self.0.large_bodies;
        *lock(count) -= 1;
        returned.notify_one();
    }
}

/// `path` without symbolic links, if it lies in one of `allowed`. The result does not show whether
/// a file exists elsewhere.
pub(super) fn within(path: &Path, allowed: &[PathBuf]) -> Option<io::Result<PathBuf>> {
    if path.iter().any(|part| part == "..") {
        return None;
    }
    match fs::canonicalize(path) {
        Ok(real) => {
            // Its own directory comes first, since another one may be on a mount that hangs.
            let own = allowed.iter().filter(|it| path.starts_with(it));
            let mut allowed = own.chain(allowed).filter_map(|it| fs::canonicalize(it).ok());
            allowed.any(|it| real.starts_with(it)).then_some(Ok(real))
        }
        Err(error) => allowed.iter().any(|it| path.starts_with(it)).then_some(Err(error)),
    }
}
