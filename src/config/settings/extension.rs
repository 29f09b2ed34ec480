//! What the full build adds to the settings files: the sections of cluster.yaml about monitoring
//! and the web interface, and further probes for services.
//!
//! Which build is running is a constant of the process, so `main` installs the [`Extension`] once,
//! as it would a logger. The small build installs none. It then keeps those sections unread: it
//! stores them, masks all their texts, refuses to change them, and is not master while they ask for
//! anything (R44).

use std::any::Any;
use std::fmt::Debug;
use std::sync::OnceLock;

use quorate_protocol::membership::Membership;

use super::cluster::ClusterDocument;
use super::error::ConfigError;
use super::keys::{File, Key, Secrecy, TEXT};
use super::masks;
use super::reader::{Table, located};
use super::service_probe::ServiceTest;
use super::spans::Step;
use super::yaml::{self, YamlNode};

/// The end of each message by which the small build refuses what it lacks.
pub const NEEDS_FULL_BUILD: &str = "needs the full build of quorate, and this is the small build";

/// The keys and parsers that only the full build has.
#[derive(Debug)]
pub struct Extension {
    /// cluster.yaml with all its keys.
    pub cluster_file: &'static File,
    /// The top-level keys about monitoring. They have other spellings, and an error in one of them
    /// leaves a committed document usable.
    pub monitoring_keys: &'static [Key],
    pub read_sections: ReadSections,
    /// Whether a text has only sections about monitoring.
    pub is_fragment: fn(&str) -> bool,
    /// See [`unrecognized_renames`].
    pub unrecognized_renames: fn(&str, &str) -> Vec<String>,
    /// See [`new_warning`].
    pub new_warning: fn(&str, &str, u64) -> Option<String>,
    /// A service file with all kinds of probes.
    pub service_file: &'static File,
    /// Reads the kind and the target of one of its probes.
    pub read_service_test: fn(&Table<'_>) -> Result<ServiceTest, ConfigError>,
    /// Converts an international domain name to ASCII.
    pub international_name: fn(&str) -> Option<String>,
}

type ReadSections = fn(&Table<'_>, &SectionContext<'_>) -> Result<Box<dyn Sections>, ConfigError>;

/// What the sections depend on in the rest of the document.
pub struct SectionContext<'a> {
    pub cluster: &'a str,
    pub members: &'a Membership,
    /// The length of the whole text.
    pub bytes: usize,
}

/// The sections of one document that the [`Extension`] has read.
pub trait Sections: Any + Debug + Send + Sync {
    /// Whether there are checks, contacts or a heartbeat.
    fn is_monitoring(&self) -> bool;

    /// Whether there is monitoring or a web interface, so that a master has to be the full build.
    fn needs_full_build(&self) -> bool;

    /// The names that the sections define, in the order of the document.
    fn names(&self, kind: NameKind) -> Vec<&str>;

    /// What the sections ask for, as a line of `quorate config check`.
    fn note(&self) -> Option<String>;

    /// What is valid but probably not meant.
    fn warning(&self) -> Option<String>;

    /// Warnings that depend on the time of day, which is given in milliseconds since 1970.
    fn warnings_at(&self, now_ms: u64) -> Vec<String>;
}

/// What a name in those sections stands for.
#[derive(Clone, Copy, Debug)]
pub enum NameKind {
    Check,
    Group,
    Contact,
    Page,
}

static INSTALLED: OnceLock<&'static Extension> = OnceLock::new();

/// Makes this process the full build. It has to be called before any file is parsed.
pub fn install(extension: &'static Extension) {
    let installed = INSTALLED.get_or_init(|| extension);
    assert!(std::ptr::eq(*installed, extension), "a process has one extension");
}

/// Whether this is the full build.
pub fn is_full() -> bool {
    installed().is_some()
}

pub(super) fn installed() -> Option<&'static Extension> {
    INSTALLED.get().copied()
}

/// Fails if `text`, which should be a whole settings file, has only sections about monitoring.
pub fn refuse_fragment(text: &str, file: &str) -> Result<(), ConfigError> {
    if !installed().is_some_and(|extension| (extension.is_fragment)(text)) {
        return Ok(());
    }
    let problem = ConfigError::new(file, "the file has only a part of cluster.yaml");
    Err(problem.hint("`quorate import FILE --apply` adds it to the cluster; --dry-run checks it"))
}

/// Warnings about an edit that removes some checks or contacts and adds others.
pub fn unrecognized_renames(before: &str, after: &str) -> Vec<String> {
    installed().map_or_else(Vec::new, |extension| (extension.unrecognized_renames)(before, after))
}

/// A warning of [`Sections::warnings_at`] that an edit would add.
pub fn new_warning(before: &str, after: &str, now_ms: u64) -> Option<String> {
    (installed()?.new_warning)(before, after, now_ms)
}

/// The declaration of a top-level key about monitoring; none in the small build.
pub(super) fn monitoring_key(name: &str) -> Option<&'static Key> {
    installed()?.monitoring_keys.iter().find(|key| key.name == name)
}

/// The sections of the full build, as the small build declares them. It cannot tell which of their
/// texts are secret.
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

/// Those sections of a document, in the small build.
#[derive(Debug)]
struct UnreadSections {
    is_monitoring: bool,
    has_web: bool,
    /// Whether the document has any of the keys, even an empty one.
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

/// Reads the sections of the full build.
pub(super) fn read_sections(
    table: &Table<'_>,
    context: &SectionContext<'_>,
) -> Result<Box<dyn Sections>, ConfigError> {
    if let Some(extension) = installed() {
        return (extension.read_sections)(table, context);
    }
    let is_set = |name: &str| {
        let is_empty = |it: &YamlNode| [YamlNode::Nothing, YamlNode::List(Vec::new())].contains(it);
        table.entries().iter().any(|(key, value)| key == name && !is_empty(value))
    };
    // The other sections only say how these are carried out.
    let is_monitoring = ["checks", "contacts", "heartbeat", "pages"].into_iter().any(is_set);
    let has = |name: &str| table.entries().iter().any(|(key, _)| key == name);
    let has_any = UNREAD_KEYS.iter().any(|key| has(key.name));
    // Only the full build can tell what the value of `web` means.
    Ok(Box::new(UnreadSections { is_monitoring, has_web: has("web"), has_any }))
}

/// Whether this is the small build, and `document` has a section that it does not read.
pub fn has_unread_sections(document: &ClusterDocument) -> bool {
    let unread = (&*document.sections as &dyn Any).downcast_ref::<UnreadSections>();
    unread.is_some_and(|sections| sections.has_any)
}

/// In the small build, refuses a `text` whose unread sections are not those of the document
/// `before`: nothing else would check them, since other nodes tolerate errors in what they receive.
pub(super) fn refuse_unread_changes(
    before: &str,
    text: &str,
    file: &str,
) -> Result<(), ConfigError> {
    // Without a document before, nothing is committed: the file is only checked, or all nodes of a
    // new cluster get it.
    if is_full() || before.is_empty() {
        return Ok(());
    }
    let old = yaml::read(before, file)?;
    let new = yaml::read(&masks::restored(text, before), file)?;
    for key in UNREAD_KEYS {
        let path = [Step::Key(key.name.into())];
        if old.at(&path) != new.at(&path) {
            let message = format!("setting or changing `{}` {NEEDS_FULL_BUILD}", key.name);
            return Err(located(&message, text, file, &path).hint(
                "make this change on a node that has the full build; a small node can then join \
                 that cluster, or stay in it",
            ));
        }
    }
    Ok(())
}
