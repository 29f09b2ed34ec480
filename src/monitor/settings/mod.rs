//! The monitoring settings in cluster.yaml: checks, contacts, silences and the public page.
//!
//! Only the full build of quorate includes monitoring. It adds these keys to the core configuration
//! parser through `EXTENSION`.

pub mod checks;
mod certificates;
pub(crate) mod definition;
pub(crate) mod place;
pub mod modules;
mod beats;
pub mod cron;
pub mod local_zone;
pub mod silences;
pub(crate) mod window_time;
mod window_spelling;
mod uplink;
mod watch;
mod public;
pub mod pages;
pub mod web;
pub mod review;
pub(crate) mod secret_files;
mod edit_review;
mod publications;
pub mod fragment;
pub mod contacts;
pub mod providers;
pub mod request;
pub mod escape;
pub mod text_template;
pub mod template_variable;
mod template_condition;

use std::any::Any;
use std::net::SocketAddr;
use std::sync::Arc;

use quorate_alerting::config::{MonitorConfig, NAME_BYTES_MAX};
use quorate_probe::settings::{service_probes, transport};
use quorate_protocol::durable::Document;
use quorate_protocol::text::{Name, one_line};
use quorate_settings::cluster::{CORE_KEYS, ClusterDocument, SMALL_FILE};
use quorate_settings::error::ConfigError;
use quorate_settings::extension::{Extension, NameKind, SectionContext, Sections};
use quorate_settings::keys::{File, Key, Mapping, Secrecy, Type, text};
use quorate_settings::reader::{Field, Table};

pub use checks::{CHECK, Check};
pub(crate) use contacts::CONTACT;
pub use contacts::{Contact, Heartbeat};
pub use public::{PublicLink, PublicPage};
pub use quorate_probe::settings::probes::Probe;
pub use quorate_settings::command_policy::CommandPolicy;
pub use silences::Window;
use web::WebSettings;

use crate::history::UptimeHistory;

/// The maximum size of a cluster.yaml that has checks. The limit leaves room for the incident
/// record, which is replicated in the same message.
pub const DOCUMENT_BYTES_MAX: usize = 384 << 10;
/// The number of bytes by which cluster.yaml may exceed `DOCUMENT_BYTES_MAX` after `quorate
/// recover` has edited it.
const RECOVERY_BYTES_MAX: usize = 1024;

/// The keys and parsers that the full build (quorate with monitoring) adds to the configuration
/// files.
pub static EXTENSION: Extension = Extension {
    cluster_file: &File {
        top: &Mapping::new("", &[CORE_KEYS[0], CORE_KEYS[1], CORE_KEYS[2], &[web::KEY], SECTIONS]),
        example: "cluster: shop\n\
                  id: \"6f1e8c0d2b3a49587766554433221100\"\n\
                  election: {policy: priority, failback: 10m}\n\
                  nodes:\n  \
                    - {id: alpha, address: \"10.0.0.1:9901\", priority: 200,\n     \
                       key: \"SHA256:00112233445566778899aabbccddeeff\
                                    00112233445566778899aabbccddeeff\",\n     \
                       storage: \"00112233445566778899aabbccddeeff\"}\n\
                  contacts:\n  \
                    - {name: phone, ntfy: \"https://ntfy.sh/YOUR-TOPIC\"}\n\
                  notify: [phone]\n\
                  checks:\n  \
                    - {name: shop, http: \"https://shop.example.net/health\"}\n",
        ..SMALL_FILE
    },
    monitoring_keys: SECTIONS,
    read_sections: FullSections::read,
    is_fragment: fragment::is_fragment,
    review: edit_review::review,
    service_file: &service_probes::FILE,
    read_service_test: service_probes::read,
    international_name: transport::international_name,
    merge_uptime: |state_dir, files| UptimeHistory::new(state_dir).restore(files),
};

/// The top-level keys of cluster.yaml that configure monitoring.
const SECTIONS: &[Key] = &[
    checks::KEY,
    contacts::KEY,
    contacts::HEARTBEAT,
    contacts::DEFAULT_ZONE,
    transport::DEFAULT_RESOLVERS,
    checks::NOTIFY.without("`[]`").key(
        "notify",
        "The default contacts, which get the alerts about nodes and about every check that names \
         no contacts. `quorate contact add` adds a contact here if there is none, or with \
         `--default`.",
    ),
    checks::DEFAULT_WARNING,
    uplink::KEY,
    silences::KEY,
    watch::KEY,
    public::KEY,
    pages::KEY,
];

/// A free-form name, which may contain spaces and letters of any language.
const NAME: Type<Name> = text("text of at most 100 bytes", free_name);
/// The name of a check or contact.
const ENTRY_NAME: Type<Name> = NAME.secrecy(Secrecy::Shown);

/// The sections of cluster.yaml that only the full build parses.
#[derive(Clone, PartialEq, Debug)]
pub struct FullSections {
    /// The settings of the web interface, or `None` if it is disabled.
    pub web: Option<WebSettings>,
    /// The monitoring settings, or `None` if there are no checks, contacts or pages, and no
    /// heartbeat.
    pub monitoring: Option<Arc<Monitoring>>,
}

impl FullSections {
    /// Returns the web and monitoring sections of a parsed cluster.yaml.
    pub fn of(document: &ClusterDocument) -> &Self {
        (&*document.sections as &dyn Any).downcast_ref().expect(INSTALLED)
    }

    /// Returns the web and monitoring sections of a revision of cluster.yaml that this node stores.
    pub fn of_revision(document: &Document) -> &Self {
        Self::of(ClusterDocument::of(document))
    }

    fn read(
        table: &Table<'_>,
        context: &SectionContext<'_>,
    ) -> Result<Box<dyn Sections>, ConfigError> {
        let web = web::read(table)?;
        let mut monitoring = read(table, context)?;
        if let (Some(monitoring), Some(web)) = (&mut monitoring, &web) {
            monitoring.web_urls = web.base_urls(context.members);
        }
        Ok(Box::new(Self { web, monitoring: monitoring.map(Arc::new) }))
    }
}

/// The panic message for the case that cluster.yaml was parsed before `EXTENSION` was installed.
const INSTALLED: &str = "the full build installs its extension before it parses anything";

impl Sections for FullSections {
    fn is_monitoring(&self) -> bool {
        self.monitoring.is_some()
    }

    fn needs_full_build(&self) -> bool {
        self.monitoring.is_some() || self.web.is_some()
    }

    fn names(&self, kind: NameKind) -> Vec<&str> {
        let names = match kind {
            NameKind::Check => review::check_names,
            NameKind::Group => review::group_names,
            NameKind::Contact => review::contact_names,
            NameKind::Page => pages::names,
        };
        names(self.monitoring.as_deref())
    }

    fn note(&self) -> Option<String> {
        self.monitoring.as_deref().map(review::note)
    }

    fn warning(&self) -> Option<String> {
        self.monitoring.as_deref().and_then(review::warning)
    }

    fn warnings_at(&self, now_ms: u64) -> Vec<String> {
        review::warnings(self.monitoring.as_deref(), now_ms)
    }
}

/// The monitoring settings of cluster.yaml.
#[derive(Clone, PartialEq, Debug)]
pub struct Monitoring {
    pub cluster: Name,
    /// The policies of the checks and contacts, on which the alerting logic bases its decisions.
    pub config: MonitorConfig,
    /// The checks, in the order in which cluster.yaml lists them.
    pub checks: Vec<Arc<Check>>,
    /// The contacts, in the order in which cluster.yaml lists them.
    pub contacts: Vec<Arc<Contact>>,
    /// The default DNS servers for probes, from the top-level `resolvers` key.
    pub resolvers: Vec<SocketAddr>,
    /// The maintenance windows.
    pub silences: Vec<Window>,
    /// Pairs of a node's name and the base URL of its web interface. See [`Self::web_url`].
    pub web_urls: Vec<(String, String)>,
    /// The external service that raises an alarm when the cluster stops reporting to it (N6).
    pub heartbeat: Option<Heartbeat>,
    pub public: PublicPage,
    pub pages: Vec<pages::GroupPage>,
    secret_files: Vec<secret_files::SecretFile>,
}

impl Monitoring {
    pub fn check(&self, name: &str) -> Option<&Arc<Check>> {
        self.checks.iter().find(|check| *check.name == *name)
    }

    /// Returns the base URL of the web interface, without a trailing slash, for links in the alerts
    /// that `node` sends. A witness (a node that votes but cannot become master) has no URL of its
    /// own, and uses that of the first voter. Returns `None` if the web interface is disabled.
    pub fn web_url(&self, node: &str) -> Option<String> {
        let own = self.web_urls.iter().find(|(name, _)| name == node);
        own.or(self.web_urls.first()).map(|(_, url)| url.clone())
    }

    /// Returns the contacts that are not paused.
    pub fn active_contacts(&self) -> impl Iterator<Item = &Contact> {
        self.contacts.iter().map(|it| &**it).filter(|it| !self.config.contacts[&it.name].is_paused)
    }

    pub fn contact(&self, name: &str) -> Option<&Arc<Contact>> {
        self.contacts.iter().find(|contact| *contact.name == *name)
    }
}

/// Returns the monitoring settings of `document`, or `None` if it has no checks, contacts or pages,
/// and no heartbeat.
pub fn of(document: &ClusterDocument) -> Option<&Monitoring> {
    FullSections::of(document).monitoring.as_deref()
}

/// Parses the monitoring settings of a committed cluster.yaml. Returns `None` if there are no
/// checks, contacts or pages, and no heartbeat.
///
/// A check or silence that uses a key or value from a later release is left out (R44).
pub fn parse(body: &str) -> Result<Option<Monitoring>, ConfigError> {
    let sections: Box<dyn Any> = ClusterDocument::committed(body)?.sections;
    let sections: FullSections = *sections.downcast().expect(INSTALLED);
    Ok(sections.monitoring.map(Arc::unwrap_or_clone))
}

pub(crate) fn is_section(name: &str) -> bool {
    SECTIONS.iter().any(|key| key.name == name)
}

/// Parses the monitoring keys of the top-level `table`.
///
/// A committed cluster.yaml may come from a later release, and have a section that this release
/// cannot parse. Each section is therefore wrapped in `tolerate`, which substitutes the section's
/// default in that case (R44).
fn read(
    table: &Table<'_>,
    &SectionContext { cluster, members, bytes }: &SectionContext<'_>,
) -> Result<Option<Monitoring>, ConfigError> {
    table.tolerate(refuse_size(table, bytes))?;

    // Parse the contacts first, because the checks refer to them.
    let mut config = MonitorConfig::default();
    let mut contacts = Vec::new();
    for (contact, policy) in
        table.tolerate(contacts::read(table, &mut config.definitions.contacts))?
    {
        config.contacts.insert(contact.name.clone(), policy);
        contacts.push(Arc::new(contact));
    }

    let resolvers = table.tolerate(transport::default_resolvers(table))?;
    let checks = table.tolerate(checks::read(table, members, &resolvers, &mut config))?;
    table.tolerate(uplink::read(table, &checks, &mut config))?;
    config.watch = table.tolerate(watch::read(table, members, &config))?;
    let silences = table.tolerate(silences::read(table, &config))?;
    let heartbeat = table.tolerate(contacts::heartbeat(table))?;
    let public = table.tolerate(public::read(table))?;
    let pages = table.tolerate(pages::read(table))?;

    if checks.is_empty() && contacts.is_empty() && heartbeat.is_none() && pages.is_empty() {
        return Ok(None);
    }

    let mut monitoring = Monitoring {
        cluster: cluster.into(),
        config,
        checks,
        contacts,
        resolvers,
        silences,
        web_urls: Vec::new(),
        heartbeat,
        public,
        pages,
        secret_files: secret_files::read(table.tree()),
    };
    monitoring.config.pages = monitoring.page_scopes();
    Ok(Some(monitoring))
}

/// Rejects a cluster.yaml that has checks and exceeds the size limit.
fn refuse_size(table: &Table<'_>, bytes: usize) -> Result<(), ConfigError> {
    // The key `forced` means that `quorate recover` has edited the file. That edit may have made it
    // slightly larger, so allow some extra bytes.
    let limit = DOCUMENT_BYTES_MAX + table.find("forced").map_or(0, |_| RECOVERY_BYTES_MAX);
    if bytes <= limit {
        return Ok(());
    }

    let Some(checks) = table.find("checks") else { return Ok(()) };
    let message =
        format!("the file has {bytes} bytes, but with checks at most {limit} are allowed");
    Err(checks.problem(message).hint("move certificates and long bodies to files: {file: PATH}"))
}

fn free_name(field: &Field<'_>) -> Result<Name, ConfigError> {
    let text = field.text()?;
    // `one_line` alters a text that is too long or has control characters, so the name is valid if
    // it comes back unchanged.
    if !text.is_empty() && one_line(text.trim(), NAME_BYTES_MAX) == text {
        return Ok(text.into());
    }
    Err(field.invalid(
        "a short line of text",
        "it must have 1 to 100 bytes, no control characters, and no space at either end",
    ))
}
