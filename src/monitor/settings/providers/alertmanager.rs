//! The keys of an Alertmanager contact.

use quorate_probe::settings::secret::Login;
use quorate_settings::error::ConfigError;
use quorate_settings::keys::{Mapping, Shape, Spelling, keys, text};
use quorate_settings::reader::Field;

use super::{ContactChannel, Provider, SEE_MANUAL};
use crate::settings::request::{BEARER, HttpReceiver, SERVER};

pub(super) const PROVIDER: Provider = Provider::new(
    "alertmanager",
    "Posts alerts to Alertmanager.",
    SERVER
        .format("a URL, a list of them, or a mapping")
        .spelled(Spelling::Url)
        .or_mapping(&MAPPING)
        .parsed_by(read),
)
.label("Alertmanager");
const MAPPING: Mapping =
    Mapping::new("contacts.alertmanager", &[Alertmanager::KEYS, BEARER, Login::KEYS])
        .or_only("url");

/// The maximum number of members of an Alertmanager cluster.
const MEMBERS_MAX: usize = 5;
/// The labels by which quorate identifies an alert. Users cannot set them.
const OWN_LABELS: [&str; 6] = ["alertname", "cluster", "check", "contact", "incident", "purpose"];

keys! {
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct Alertmanager {
        /// The URL of each member of the Alertmanager cluster.
        #[label = "URLs"]
        pub members as "url": Vec<HttpReceiver> = SERVER
            .format("a URL, or a list of them").spelled(Spelling::Url)
            .shape(Shape::OneOrMore)
            .parsed_by(members)
            .required(SEE_MANUAL),
        /// Further labels of each alert.
        #[label = "Extra labels"]
        pub labels: Vec<(String, String)> =
            text("a mapping of texts", labels).shape(Shape::Pairs).or_empty(),
    }
}

fn read(field: &Field<'_>) -> Result<ContactChannel, ConfigError> {
    let table = field.table(&MAPPING)?;
    let Alertmanager { members, labels } = Alertmanager::read(&table)?;
    let members =
        members.into_iter().map(|it| it.authenticated(&table)).collect::<Result<_, _>>()?;
    Ok(ContactChannel::Alertmanager(Alertmanager { members, labels }))
}

fn members(list: &Field<'_>) -> Result<Vec<HttpReceiver>, ConfigError> {
    let urls = list.one_or_more();
    if !(1..=MEMBERS_MAX).contains(&urls.len()) {
        return Err(list.problem(format!("{} must have 1 to {MEMBERS_MAX} URLs", list.name())));
    }
    urls.iter().map(|url| SERVER.parse(url)).collect()
}

fn labels(field: &Field<'_>) -> Result<Vec<(String, String)>, ConfigError> {
    let mut labels = Vec::new();
    for (name, value) in field.entries()? {
        let is_name = name.starts_with(|c: char| !c.is_ascii_digit())
            && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        if !is_name || OWN_LABELS.contains(&name) {
            let hint = format!("use letters, digits and _, and none of {}", OWN_LABELS.join(", "));
            return Err(value.problem(format!("{} cannot be a label", value.name())).hint(hint));
        }
        labels.push((name.to_owned(), value.text()?.to_owned()));
    }
    Ok(labels)
}
