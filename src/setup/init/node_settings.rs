//! Determines a new node's settings and address, from node.yaml, the command line and the host
//! name. Nothing is created here.

use std::path::Path;

use quorate_protocol::types::NodeId;
use quorate_settings::address::Address;
use quorate_settings::config_files;
use quorate_settings::node::{self, NAME_RULE, NodeSettings};
use quorate_system::failure::{Exit, Failure};

use super::InitOptions;
use super::own_address::{self, OwnAddress};

/// The planned identity of this node, before anything is created.
pub struct InitPlan {
    pub settings: NodeSettings,
    /// The text of the node.yaml to create, or `None` if the file already exists.
    pub(crate) node_yaml: Option<String>,
    /// The address at which peers reach this node, or the reason why it is unknown, such as a
    /// missing host name. The error is kept for later, because not every use of the plan needs the
    /// address. For example, a state can be created without it.
    pub address: Result<String, Failure>,
}

/// A function that modifies the settings before a new node.yaml is written.
pub(crate) type Adjust<'a> = &'a dyn Fn(&mut NodeSettings) -> Result<(), Failure>;

/// Determines this node's settings. They come from node.yaml if that file exists, and from
/// `options` otherwise.
pub(crate) fn plan(options: &InitOptions) -> Result<InitPlan, Failure> {
    adjusted_plan(options, &|_| Ok(()))
}

/// Like `plan`, but applies `adjust` to the settings if node.yaml does not exist yet.
pub fn adjusted_plan(options: &InitOptions, adjust: Adjust<'_>) -> Result<InitPlan, Failure> {
    let path = &options.paths.config.path;
    let shown = path.display().to_string();

    if let Some(text) = config_files::read_if_there(path)? {
        let settings = parse(&text, &shown)?;
        check_same(&shown, "id", options.name.as_deref(), Some(settings.id.as_str()))?;
        // Check that `--advertise` matches `advertise` in node.yaml. A match with `listen` is fine
        // too, because `init` stores the option under `listen` if it names an interface, as in
        // `[fe80::1%eth0]:9901`.
        let wanted = options.advertise.as_deref().filter(|wanted| *wanted != settings.listen);
        check_same(&shown, "advertise", wanted, settings.advertise.as_deref())?;
        return Ok(InitPlan { address: address(&settings), settings, node_yaml: None });
    }

    let name = match &options.name {
        Some(name) => name.clone(),
        None => short_host_name()?,
    };
    let id = check_name(&name, "node", "choose one with --name")?;
    let mut settings =
        NodeSettings { advertise: options.advertise.clone(), ..NodeSettings::new(id) };

    match options.advertise.as_deref().map(Address::parse) {
        // The address names an interface, as in `[fe80::1%eth0]:9901`. That name is meaningful only
        // on this machine, so store the address as `listen` instead of advertising it.
        Some(Ok(address)) if address.interface().is_some() => {
            settings.listen = settings.advertise.take().unwrap_or(settings.listen);
        }
        // A node that is reached at a non-default port most likely listens on that port too.
        Some(Ok(address)) => settings.listen = format!("[::]:{}", address.port),
        // An invalid address is rejected below.
        Some(Err(_)) | None => {}
    }
    adjust(&mut settings)?;

    let text = node::render(&settings);
    // Parse the text before it is written, so that an invalid `--advertise` is rejected early.
    let settings = parse(&text, &shown)?;
    // Check in advance that node.yaml can be created. A joining node writes the file only after the
    // cluster has admitted it. A failure at that point would come after the join token has been
    // used up.
    config_files::check_creatable(path, &text)?;
    Ok(InitPlan { address: address(&settings), settings, node_yaml: Some(text) })
}

/// Handles a host name that resolves to a loopback address, which other nodes cannot use. Replaces
/// the planned address with the address on the default route, and returns a note for the user.
/// Without a default route, the plan is unchanged and only a note is returned.
///
/// An address that the operator has chosen is always kept, and gets no note.
pub fn leave_loopback(plan: &mut InitPlan) -> Option<String> {
    let InitPlan { settings, address: Ok(named), .. } = &*plan else { return None };
    // Keep the address if the operator has chosen it, through `advertise` or a specific `listen`
    // address.
    let listens_everywhere =
        Address::parse(&settings.listen).is_ok_and(|listen| !listen.is_specific());
    if settings.advertise.is_some() || !listens_everywhere {
        return None;
    }

    let advice = "if the others cannot use that, name an address with --advertise";
    match own_address::of(named) {
        OwnAddress::Named => None,
        OwnAddress::Routed(address) => {
            let note = format!(
                "{named} resolves to this machine's loopback address: its line has {address}, the \
                 address on its default route; {advice}"
            );
            plan.address = Ok(address);
            Some(note)
        }
        OwnAddress::Unknown => Some(format!(
            "{named} resolves to this machine's loopback address, and there is no default route to \
             take another address from: {advice}"
        )),
    }
}

/// Returns the address at which peers reach this node, in the format of cluster.yaml.
fn address(settings: &NodeSettings) -> Result<String, Failure> {
    let address = settings.advertise_address(host_name)?;
    match Address::parse(&address) {
        Ok(_) => Ok(address),
        Err(error) => {
            let message = format!(
                "peers cannot reach this node at {address:?}, made from this host's name: {error}; \
                 name its address with --advertise"
            );
            Err(Failure::new(Exit::Config, message))
        }
    }
}

/// Validates the name of a node or a cluster, which follow the same rule. `what` and `advice` go
/// into the error message.
pub fn check_name(name: &str, what: &str, advice: &str) -> Result<NodeId, Failure> {
    NodeId::new(name).ok_or_else(|| {
        let message = format!("{name:?} is not a valid {what} name ({NAME_RULE}): {advice}");
        Failure::new(Exit::Config, message)
    })
}

fn parse(text: &str, shown: &str) -> Result<NodeSettings, Failure> {
    node::parse(text, shown).map_err(|problem| Failure::new(Exit::Config, problem.to_string()))
}

/// Returns an error if a command-line option (`wanted`) contradicts the value of `key` in node.yaml
/// (`found`). The file is never changed here, because it belongs to the administrator.
fn check_same(
    shown: &str,
    key: &str,
    wanted: Option<&str>,
    found: Option<&str>,
) -> Result<(), Failure> {
    if wanted.is_none() || wanted == found {
        return Ok(());
    }
    let message = format!(
        "{shown} exists and has {}: edit `{key}` in it, or leave the option out",
        found.map_or_else(|| format!("no `{key}`"), |found| format!("`{key}: {found}`"))
    );
    Err(Failure::new(Exit::Config, message))
}

/// Returns the host name as the kernel reports it.
fn host_name() -> Result<String, Failure> {
    let path = Path::new("/proc/sys/kernel/hostname");
    let name = config_files::read_if_there(path)?.unwrap_or_default().trim().to_owned();
    if name.is_empty() {
        let message = "this host has no name: give the node one with --name and --advertise";
        return Err(Failure::new(Exit::Config, message));
    }
    Ok(name)
}

/// Returns the part of the host name before the first dot.
fn short_host_name() -> Result<String, Failure> {
    let name = host_name()?;
    Ok(name.split('.').next().unwrap_or(&name).to_owned())
}
