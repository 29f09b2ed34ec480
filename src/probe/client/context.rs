//! The node's resources for probes and alert deliveries: secret files, root certificates, and the
//! policy for commands.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

use quorate_health::command::CommandRunner;
use quorate_health::files::{read_open_text, system_file};
use quorate_protocol::time::WallTime;
use quorate_settings::command_policy::CommandPolicy;
use quorate_settings::node::NodeSettings;
use quorate_supervisor::child_limits::ChildLimits;
use quorate_system::clock;
use quorate_system::poll::Deadline;
use quorate_system::thread::lock;
use quorate_system::trusted_path::Owners;
use quorate_system::trusted_path::volume::secret_path::SecretPath;

use super::ClientError;
use super::key_shares::KnownKeyShares;
use super::known_addresses::KnownAddresses;
use super::known_files::KnownFiles;
use super::rdap::RdapCache;
use super::trust::{KnownSignatures, Roots};
use crate::settings::secret::Secret;

/// How long root certificates are cached before their file is read again.
const ROOTS_KEPT_FOR: Duration = Duration::from_mins(1);
/// The paths of the system's root certificates on common distributions: Debian, Alpine, Arch and
/// Void first, then Fedora and RHEL, then SUSE.
const BUNDLES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
];

/// The cached root certificates, with the time at which the cache expires.
type KeptRoots = Mutex<Option<(Deadline, Arc<Roots>)>>;

/// Cached addresses and secret files, with which alerts can still be sent while a name server or a
/// file system is down.
#[derive(Debug, Default)]
pub struct DeliveryFallbacks {
    pub addresses: KnownAddresses,
    pub files: KnownFiles,
}

/// The resources that all probes of a node share. Alert deliveries use a separate `ProbeContext`.
/// Files are read only when they are needed.
#[derive(Debug)]
pub struct ProbeContext {
    /// The directories in which cluster.yaml may refer to secret files.
    pub secret_directories: Vec<PathBuf>,
    /// The accounts that may own a secret file on a volume that others can write.
    pub secret_owners: Owners,
    /// The files that are searched for root certificates, in order.
    pub bundles: Vec<PathBuf>,
    /// The cached addresses and secret files that alert deliveries use during an outage. `None` for
    /// probes, which must notice a failing name server or file system.
    pub fallbacks: Option<Arc<DeliveryFallbacks>>,
    /// The policy from node.yaml on which commands a check may run.
    pub(super) policy: CommandPolicy,
    pub(crate) commands: CommandRunner,
    /// The cached answers of RDAP, the protocol for domain registration data.
    pub(super) rdap: RdapCache,
    roots: Arc<KeptRoots>,
    pub(super) signatures: Arc<KnownSignatures>,
    pub(super) key_shares: KnownKeyShares,
    /// Whether the [`LargeBodyPermit`] is in use.
    has_large_body: Mutex<bool>,
    /// Notified when the permit is returned.
    permit_returned: Condvar,
    /// Cluster time minus this machine's time of day, in milliseconds.
    clock_correction_ms: Arc<AtomicI64>,
}

impl ProbeContext {
    /// Creates the context for the probes of a node with these settings.
    pub fn new(settings: &NodeSettings, limits: ChildLimits) -> Self {
        let bundles = match std::env::var_os("SSL_CERT_FILE") {
            Some(path) if !path.is_empty() => vec![PathBuf::from(path)],
            Some(_) | None => BUNDLES.map(PathBuf::from).to_vec(),
        };

        Self {
            secret_directories: settings.secret_directories(),
            secret_owners: Owners::of_this_process(),
            bundles,
            fallbacks: None,
            policy: settings.checks.clone(),
            commands: CommandRunner::new(limits),
            rdap: RdapCache::default(),
            roots: Arc::default(),
            signatures: Arc::default(),
            key_shares: KnownKeyShares::default(),
            has_large_body: Mutex::default(),
            permit_returned: Condvar::new(),
            clock_correction_ms: Arc::default(),
        }
    }

    /// Turns this context into one for alert deliveries. It shares only the clock correction and
    /// the root certificates with `probes`, the context of the probes. An alert therefore never
    /// waits for a resource that a slow probe holds.
    pub fn for_delivery(self, probes: &Self, fallbacks: Arc<DeliveryFallbacks>) -> Self {
        Self {
            fallbacks: Some(fallbacks),
            roots: Arc::clone(&probes.roots),
            clock_correction_ms: Arc::clone(&probes.clock_correction_ms),
            ..self
        }
    }

    /// Returns the cluster time, by which certificates are validated and messages are dated (M14).
    pub fn now(&self) -> WallTime {
        let machine_ms = clock::read().wall_ns / 1_000_000;
        WallTime(machine_ms.saturating_add_signed(self.clock_correction_ms.load(Relaxed)))
    }

    /// Sets the clock correction from a pair of simultaneous readings: the cluster time `cluster`,
    /// and the time `machine` on this machine's clock.
    pub fn correct_clock(&self, machine: WallTime, cluster: WallTime) {
        self.clock_correction_ms.store(cluster.0.wrapping_sub(machine.0).cast_signed(), Relaxed);
    }

    /// Returns the value of a secret. For a file, that is its text without a byte-order mark and
    /// without trailing line breaks.
    pub fn reveal(&self, secret: &Secret) -> Result<String, String> {
        let text = self.contents(secret)?;
        let Secret::File(path) = secret else { return Ok(text) };
        match text.trim_end_matches(['\r', '\n']) {
            "" => Err(format!("{} is empty; write the secret into it", path.display())),
            value => Ok(value.to_owned()),
        }
    }

    /// Returns the value of a secret. For a file, that is its whole text, including trailing line
    /// breaks.
    pub(crate) fn contents(&self, secret: &Secret) -> Result<String, String> {
        let path = match secret {
            Secret::Value(value) => return Ok(value.clone()),
            Secret::File(path) => path,
        };

        // The closure `read` returns the file's text, or `None` if the path is not allowed. It
        // captures owned copies, because an alert delivery runs it on another thread.
        let owned_path = path.clone();
        let allowed = self.secret_directories.clone();
        let owners = self.secret_owners;
        let read = move || -> io::Result<Option<String>> {
            let resolve = |path: &Path| SecretPath::resolve(path, &allowed, owners);
            let Some(real) = within(&owned_path, &allowed, resolve) else { return Ok(None) };
            read_open_text(real?.open()?).map(Some)
        };
        let text = match &self.fallbacks {
            Some(fallbacks) => fallbacks.files.read(path, read),
            None => read(),
        };

        let shown = path.display();
        let unreadable = |error| format!("cannot read {shown}: {error}; each node needs this file");
        match text.map_err(unreadable)? {
            Some(text) => Ok(text),
            None => Err(format!(
                "{shown} is not in a directory for secrets; move it, or add its directory to \
                 `secrets` in node.yaml"
            )),
        }
    }

    /// Returns the root certificates of this machine.
    pub(super) fn roots(&self) -> Result<Arc<Roots>, ClientError> {
        let mut kept = lock(&self.roots);
        if let Some((_, roots)) = kept.as_ref().filter(|(until, _)| !until.has_passed()) {
            return Ok(roots.clone());
        }

        // Use the first file that contains root certificates.
        for bundle in &self.bundles {
            if let Some(roots) = Roots::parse(&system_file(bundle)?) {
                let roots: Arc<Roots> = roots.into();
                *kept = Some((Deadline::after(ROOTS_KEPT_FOR), Arc::clone(&roots)));
                return Ok(roots);
            }
        }

        Err(ClientError::local(
            "the node has no root certificates; install the package ca-certificates, or set \
             SSL_CERT_FILE",
        ))
    }

    /// Waits for the permit to hold a large body in memory. Returns `None` if the deadline passes
    /// first.
    pub(super) fn large_body_permit(&self, deadline: Deadline) -> Option<LargeBodyPermit<'_>> {
        let is_taken = lock(&self.has_large_body);
        let waited = self.permit_returned.wait_timeout_while(is_taken, deadline.left(), |it| *it);
        let (mut is_taken, _) = waited.unwrap_or_else(PoisonError::into_inner);
        if *is_taken {
            return None;
        }
        *is_taken = true;
        Some(LargeBodyPermit(self))
    }
}

/// The permit to hold a large body, or a decoder with a large window. There is only one, because a
/// body of 8 MiB needs up to 32 MiB while its charset is decoded.
pub(crate) struct LargeBodyPermit<'a>(&'a ProbeContext);

impl Drop for LargeBodyPermit<'_> {
    fn drop(&mut self) {
        *lock(&self.0.has_large_body) = false;
        self.0.permit_returned.notify_one();
    }
}

/// Follows the symbolic links in `path` with `resolve`. Returns `None` unless the result lies within
/// one of the `allowed` paths.
///
/// If resolving fails, the error is returned only for a `path` that begins with an allowed path.
/// Any other path gives `None`, so that the caller cannot learn which files exist elsewhere.
pub(super) fn within<Real: AsRef<Path>>(
    path: &Path,
    allowed: &[PathBuf],
    resolve: impl Fn(&Path) -> io::Result<Real>,
) -> Option<io::Result<Real>> {
    if path.iter().any(|part| part == "..") {
        return None;
    }

    let real = match resolve(path) {
        Ok(real) => real,
        Err(error) if allowed.iter().any(|it| path.starts_with(it)) => return Some(Err(error)),
        Err(_) => return None,
    };

    // First try the allowed directories that are a prefix of `path`, because one of them usually
    // matches. This avoids resolving the other directories, which may be on a mount that hangs.
    let named = allowed.iter().filter(|directory| path.starts_with(directory));
    for directory in named.chain(allowed) {
        if let Ok(real_directory) = resolve(directory)
            && real.as_ref().starts_with(real_directory)
        {
            return Some(Ok(real));
        }
    }
    None
}
