//! The interface through which the full build of quorate extends the settings files.
//!
//! quorate comes in two builds. The full build has monitoring, the web interface and additional
//! probes for services. Its `main` installs the [`Extension`] once for the whole process, as it
//! would a logger.
//!
//! The small build installs no extension, and cannot parse the sections of cluster.yaml for
//! monitoring and the web interface. It only stores them, masks all their text values, and refuses
//! to change them. While either feature is enabled, a node with the small build does not become
//! master (R44).

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::path::Path;
use std::sync::OnceLock;

use quorate_protocol::membership::Membership;

use super::YamlText;
use super::cluster::ClusterDocument;
use super::edited::Omissions;
use super::error::ConfigError;
use super::keys::{File, Key, Secrecy, TEXT};
use super::reader::Table;
use super::review::Rename;
use super::service_probe::ServiceTest;
use super::spans::Step;
use super::yaml::YamlNode;

/// The common ending of the error messages with which the small build rejects a feature that it
/// lacks.
pub const NEEDS_FULL_BUILD: &str = "needs the full build of quorate, and this is the small build";

/// The keys and parsers that only the full build has.
#[derive(Debug)]
pub struct Extension {
    /// The declaration of cluster.yaml with all keys of the full build.
    pub cluster_file: &'static File,
    /// The top-level keys of the monitoring sections. Unlike the rest of cluster.yaml, these
    /// sections accept alternative spellings. And if one of them has an error, the nodes can still
    /// use the rest of a committed file.
    pub monitoring_keys: &'static [Key],
    /// Parses the sections for monitoring and the web interface.
    pub read_sections: ReadSections,
    /// Returns whether a text consists only of monitoring sections.
    pub is_fragment: fn(&str) -> bool,
    /// Compares the monitoring sections of an old and a new cluster.yaml.
    pub review: fn(&ClusterDocument, &ClusterDocument, Omissions) -> SectionsReview,
    /// The declaration of a service file with all kinds of probes.
    pub service_file: &'static File,
    /// Parses the kind and the target of a probe in a service file.
    pub read_service_test: fn(&Table<'_>) -> Result<ServiceTest, ConfigError>,
    /// Converts an international domain name to ASCII.
    pub international_name: fn(&str) -> Option<String>,
    /// Implements [`merge_uptime`].
    pub merge_uptime: fn(&Path, &UptimeFiles) -> Result<(), String>,
}

/// The contents of the files of an uptime history, by name. The names come from a backup, and must
/// never be used as paths.
pub type UptimeFiles = BTreeMap<String, Vec<u8>>;

type ReadSections = fn(&Table<'_>, &SectionContext<'_>) -> Result<Box<dyn Sections>, ConfigError>;

/// The information from the rest of cluster.yaml that is needed to parse the sections for
/// monitoring and the web interface.
pub struct SectionContext<'a> {
    /// The name of the cluster.
    pub cluster: &'a str,
    pub members: &'a Membership,
    /// The size of the whole file, in bytes.
    pub bytes: usize,
}

/// The monitoring and web interface sections of one cluster.yaml, as parsed by the [`Extension`].
pub trait Sections: Any + Debug + Send + Sync {
    /// Returns whether checks, contacts or a heartbeat are configured.
    fn is_monitoring(&self) -> bool;

    /// Returns whether monitoring or the web interface is configured. If so, only a node that runs
    /// the full build can be master.
    fn needs_full_build(&self) -> bool;

    /// Returns the names of all checks, groups, contacts or pages, as selected by `kind`, in file
    /// order.
    fn names(&self, kind: NameKind) -> Vec<&str>;

    /// Returns a one-line summary of the sections for `quorate config check`.
    fn note(&self) -> Option<String>;

    /// Returns a warning about a setting that is valid but probably unintended.
    fn warning(&self) -> Option<String>;

    /// Returns the warnings that depend on the current time. `now_ms` is in milliseconds since the
    /// Unix epoch.
    fn warnings_at(&self, now_ms: u64) -> Vec<String>;
}

/// The part of the [review](super::review) of an edit that only the full build can make.
#[derive(Default)]
pub struct SectionsReview {
    /// The checks and contacts that keep their history under another name.
    pub renames: Vec<Rename>,
    /// Warnings about entries that the user may have meant to rename.
    pub missed_renames: Vec<String>,
    pub pages: PagesReview,
}

/// What an edit does to the public pages.
#[derive(Default)]
pub struct PagesReview {
    /// One sentence for each page that gains checks, and for each that loses checks, although the
    /// edit does not say so.
    pub side_effects: Vec<String>,
    /// A sentence about the badges that get another URL.
    pub renamed_badges: Option<String>,
}

/// The kinds of named entries in the monitoring sections.
#[derive(Clone, Copy, Debug)]
pub enum NameKind {
    Check,
    Group,
    Contact,
    Page,
}

static INSTALLED: OnceLock<&'static Extension> = OnceLock::new();

/// Installs the extension, which enables the full build's settings in this process. Must be called
/// before any file is parsed.
pub fn install(extension: &'static Extension) {
    let installed = INSTALLED.get_or_init(|| extension);
    assert!(std::ptr::eq(*installed, extension), "a process has one extension");
}

/// Returns whether this process is the full build.
pub fn is_full() -> bool {
    installed().is_some()
}

pub(super) fn installed() -> Option<&'static Extension> {
    INSTALLED.get().copied()
}

/// Fails if `text` is only a fragment of cluster.yaml, that is, it has monitoring sections and
/// nothing else. Call this where a complete settings file is expected.
pub fn refuse_fragment(text: &str, file: &str) -> Result<(), ConfigError> {
    if !installed().is_some_and(|extension| (extension.is_fragment)(text)) {
        return Ok(());
    }
    let problem = ConfigError::new(file, "the file has only a part of cluster.yaml");
    Err(problem.hint("`quorate import FILE --apply` adds it to the cluster; --dry-run checks it"))
}

/// Returns what the edit from `old` to `new` means for monitoring. In the small build, the result is
/// empty.
pub(super) fn review(
    old: &ClusterDocument,
    new: &ClusterDocument,
    omissions: Omissions,
) -> SectionsReview {
    installed()
        .map_or_else(SectionsReview::default, |extension| (extension.review)(old, new, omissions))
}

/// Merges `files` into the uptime history in `state_dir`, which no daemon may be using.
pub fn merge_uptime(state_dir: &Path, files: &UptimeFiles) -> Result<(), String> {
    let extension = installed().ok_or_else(|| format!("it {NEEDS_FULL_BUILD}"))?;
    (extension.merge_uptime)(state_dir, files)
}

/// Returns the declaration of the top-level monitoring key `name`. Always returns `None` in a build
/// without monitoring (the small build).
pub(super) fn monitoring_key(name: &str) -> Option<&'static Key> {
    installed()?.monitoring_keys.iter().find(|key| key.name == name)
}

/// Declares the top-level keys for monitoring and the web interface in the small build, which lacks
/// those features. That build cannot tell which values under these keys are secret, so it treats
/// all of them as secret.
pub(super) const UNREAD_KEYS: &[Key] = &[
    unread("web"),
    unread("checks"),
    unread("contacts"),
    unread("heartbeat"),
    unread("time_zone"),
    unread("resolvers"),
    unread("notify"),
    unread("warning"),
    unread("uplink"),
    unread("silences"),
    unread("watch"),
    unread("public"),
    unread("pages"),
];

const fn unread(name: &'static str) -> Key {
    let value = TEXT.format("any value").secrecy(Secrecy::Whole);
    value.key(name, "Only the full build of quorate reads it.")
}

/// The small build's record of which unparsed sections are present.
#[derive(Debug)]
struct UnreadSections {
    /// Whether checks, contacts, a heartbeat or pages are configured.
    is_monitoring: bool,
    /// Whether the key `web` is present.
    has_web: bool,
    /// Whether cluster.yaml has any key of `UNREAD_KEYS`, even with an empty value.
    has_any: bool,
}

impl Sections for UnreadSections {
    fn is_monitoring(&self) -> bool {
        self.is_monitoring
    }

    fn needs_full_build(&self) -> bool {
        self.is_monitoring || self.has_web
    }

    fn names(&self, _: NameKind) -> Vec<&str> {
        Vec::new()
    }

    fn note(&self) -> Option<String> {
        self.needs_full_build().then(|| {
            "monitoring and the web interface: not checked. They need the full build of quorate, \
             so this small build does not become master with this file"
                .to_owned()
        })
    }

    fn warning(&self) -> Option<String> {
        None
    }

    fn warnings_at(&self, _: u64) -> Vec<String> {
        Vec::new()
    }
}

/// Parses the sections for monitoring and the web interface. The small build only records which of
/// these sections are present.
pub(super) fn read_sections(
    table: &Table<'_>,
    context: &SectionContext<'_>,
) -> Result<Box<dyn Sections>, ConfigError> {
    if let Some(extension) = installed() {
        return (extension.read_sections)(table, context);
    }

    // Monitoring is enabled if one of these four sections is set. Other sections, such as `notify`,
    // only adjust how it works.
    let is_monitoring =
        ["checks", "contacts", "heartbeat", "pages"].into_iter().any(|name| is_set(table, name));

    // The small build cannot interpret the value of `web`, so any value counts as enabled.
    let has_web = has_key(table, "web");
    let has_any = UNREAD_KEYS.iter().any(|key| has_key(table, key.name));

    Ok(Box::new(UnreadSections { is_monitoring, has_web, has_any }))
}

/// Returns whether `table` has the key `name`, with a value other than null or an empty list.
fn is_set(table: &Table<'_>, name: &str) -> bool {
    let empty = [YamlNode::Nothing, YamlNode::List(Vec::new())];
    table.entries().iter().any(|(key, value)| key == name && !empty.contains(value))
}

fn has_key(table: &Table<'_>, name: &str) -> bool {
    table.entries().iter().any(|(key, _)| key == name)
}

/// Returns whether `document` has a section that this build cannot parse. That happens only in the
/// small build, which lacks monitoring and the web interface.
pub fn has_unread_sections(document: &ClusterDocument) -> bool {
    let unread = (&*document.sections as &dyn Any).downcast_ref::<UnreadSections>();
    unread.is_some_and(|sections| sections.has_any)
}

/// Fails if `text` changes a section for monitoring or the web interface, and this binary is the
/// small build, which cannot parse those sections. `before` is the current cluster.yaml.
///
/// No node would catch a mistake in such a change. Even nodes with the full build do not reject
/// errors in a file that they receive from a peer.
pub fn refuse_unread_changes(
    before: &YamlText,
    text: &YamlText,
    file: &str,
) -> Result<(), ConfigError> {
    if is_full() {
        return Ok(());
    }

    for key in UNREAD_KEYS {
        if before.tree().get(key.name) != text.tree().get(key.name) {
            let message = format!("setting or changing `{}` {NEEDS_FULL_BUILD}", key.name);
            return Err(text.problem_at(&[Step::Key(key.name.into())], file, &message).hint(
                "make this change on a node that has the full build; a small node can then join \
                 that cluster, or stay in it",
            ));
        }
    }

    Ok(())
}
