//! The commands `quorate web` and `quorate operator password`. They manage the web interface, and
//! create the one-time links with which operators set their passwords.
//!
//! The secret of a link is generated in this process. It is printed only after the cluster has
//! committed its hash.

use std::time::Duration;

use quorate_cli::args::Args;
use quorate_cli::command::CommandGroup::Nodes;
use quorate_cli::command::{
    CommandSpec, DENIED, EDITING, JSON, Operand, Parsed, UNREACHABLE, action, option, spec,
};
use quorate_cli::commands::operator;
use quorate_cli::commands::{Capability, Group};
use quorate_cli::edit::current::CurrentDocument;
use quorate_cli::edit::propose::{conclude, edited};
use quorate_cli::terminal::console::{Console, Format};
use quorate_client::client::{self, ANSWER_LIMIT};
use quorate_monitor::settings::FullSections;
use quorate_monitor::settings::web::{PORT_DEFAULT, WebSettings};
use quorate_protocol::types::{Hash, NodeId};
use quorate_settings::names;
use quorate_settings::operators::{Operator, Permission};
use quorate_settings::paths::ResolvedPath;
use quorate_settings::yaml_edit::{YamlEdit, YamlValue};
use quorate_setup::identity;
use quorate_system::clock::{self, Stopwatch, pause};
use quorate_system::failure::{Exit, Failure};
use quorate_wire::control::Request;
use quorate_wire::web::WebReport;

/// The commands and the daemon extension that this crate adds to the program.
pub const CAPABILITY: Capability = Capability {
    commands: &[PASSWORD, ENABLE, DISABLE, STATUS],
    listed_before: "serve",
    groups: &[Group { name: "web", summary: "open and close the web interface" }],
    daemon: Some(crate::extension::EXTENSION),
};

/// How long a one-time link for setting a password is valid.
const LINK_TTL: Duration = Duration::from_hours(24);
/// How long a command waits for the nodes to apply an edit of cluster.yaml.
const APPLIED_WITHIN: Duration = Duration::from_secs(5);
/// The interval between status queries while waiting for the nodes to apply an edit.
const POLL_EVERY: Duration = Duration::from_millis(100);

pub(crate) const ENABLE: CommandSpec = CommandSpec {
    flags: &[
        option("operator", "NAME", "the first operator (default admin)"),
        option("url", "URL", "the address that people use, if it is not a node's"),
        option("port", "PORT", "the port on all nodes (default 9943)"),
    ],
    about: "Every voter then serves the web interface over HTTPS, unless its node.yaml has\n\
            `web: off`. The command prints the addresses. It also prints a link for\n\
            setting a password, if no administrator has a password yet, or if the operator\n\
            named by --operator has no password. See web.md.",
    exits: EDITING,
    examples: "quorate web enable\n\
               quorate web enable --url https://quorate.example.net",
    ..spec("web enable", Nodes, "open the web interface on all nodes", enable)
};

fn enable(args: &mut Args) -> Parsed {
    let named = args.text("operator")?.map(|word| operator::named(args, &word)).transpose()?;
    let url = args.text("url")?;
    let port = args.number("port")?;

    action(move |paths, console| {
        let first_operator = named.clone().or(NodeId::new("admin")).expect("that is a name");
        let token = new_token(&first_operator)?;

        // `has_link` says whether the committed edit includes a one-time link for setting a
        // password. The closure below sets it, and does so anew if the edit is retried.
        let mut has_link = false;
        let report = edited(&paths.socket, |current| {
            // Without --port, keep the current port if the web interface is already enabled.
            let was_enabled = settings(current).is_some();
            let port = if was_enabled { port } else { Some(port.unwrap_or(PORT_DEFAULT)) };

            let mut edits = Vec::new();
            if let Some(port) = port {
                edits.push(YamlEdit::at(&["web", "port"], Some(YamlValue::Whole(port))));
            }
            if let Some(url) = url.clone() {
                edits.push(YamlEdit::at(&["web", "url"], Some(YamlValue::Text(url))));
            }

            // Decide whether to create a one-time link for setting the password of
            // `first_operator`. With `--operator`, a link is needed if that operator has no
            // password. Without the flag, it is needed only if no administrator has a password
            // either.
            let all = &current.document.operators;
            let is_relevant = |candidate: &&Operator| {
                candidate.name == first_operator
                    || named.is_none() && candidate.permission == Permission::Admin
            };
            has_link = all.iter().filter(is_relevant).all(|it| it.password.is_none());
            if has_link {
                // A new operator becomes an administrator. An existing operator's permission stays.
                let is_new = all.iter().all(|it| it.name != first_operator);
                let permission = is_new.then_some(Permission::Admin);
                edits.extend(link_edits(all, &first_operator, permission, &token));
            }
            Ok(edits)
        })?;

        let revision = report.revision;
        conclude(report, Format::Text, console)?;
        let web = await_listeners(&paths.socket, revision)?;
        console.print(&listing(&web))?;
        warn_of_links(&paths.socket, &web, console)?;

        if url.is_some() {
            console.note("quorate doctor on each node checks that it listens where the URL leads");
        } else if web.url.is_none() && web.nodes.iter().filter(|it| it.url.is_some()).count() > 1 {
            console.note(
                "note: a browser signs in at each of these addresses separately, and an alert links \
                 to the node that sends it; for one login, give a shared address with --url",
            );
        }

        if has_link {
            print_link(&web, &first_operator, &token, console)?;
        }
        Ok(Exit::Done)
    })
}

pub(crate) const DISABLE: CommandSpec = CommandSpec {
    about: "Each node closes its listener as soon as it has the new cluster.yaml. Operators\n\
            keep their passwords and sessions. The port and the URL are forgotten.",
    exits: EDITING,
    examples: "quorate web disable",
    ..spec("web disable", Nodes, "close the web interface on all nodes", disable)
};

fn disable(_: &mut Args) -> Parsed {
    action(|paths, console| {
        // Note the settings that this edit removes, so that the user can restore them.
        let mut flags = String::new();
        let report = edited(&paths.socket, |current| {
            flags = settings(current).map(|it| flags_of(&it)).unwrap_or_default();
            Ok(vec![YamlEdit::at(&["web"], None)])
        })?;

        let exit = conclude(report, Format::Text, console)?;
        if !flags.is_empty() {
            console.note(&format!("to open it at the same address: quorate web enable{flags}"));
        }

        Ok(exit)
    })
}

/// Returns the flags with which `quorate web enable` would restore these settings. Default values
/// are omitted, and each flag is preceded by a space.
fn flags_of(WebSettings { port, url }: &WebSettings) -> String {
    let port = (u64::from(*port) != PORT_DEFAULT).then(|| format!(" --port {port}"));
    let url = url.as_ref().map(|url| format!(" --url {}", url.origin()));
    port.unwrap_or_default() + &url.unwrap_or_default()
}

pub(crate) const STATUS: CommandSpec = CommandSpec {
    flags: &[JSON],
    about: "Asks every node where it serves the web interface, or why it does not. The\n\
            fingerprint of a certificate is the one that a browser shows with its warning.",
    exits: &[(1, "no node serves the web interface"), UNREACHABLE, DENIED],
    examples: "quorate web status",
    ..spec("web status", Nodes, "show where the web interface is served", status)
};

fn status(args: &mut Args) -> Parsed {
    let format = args.format();
    action(move |paths, console| {
        let web = await_listeners(&paths.socket, None)?;

        match format {
            Format::Json => console.print_json(&web)?,
            Format::Text if web.enabled => console.print(&listing(&web))?,
            Format::Text => console.note("the web interface is off: quorate web enable opens it"),
        }

        Ok(if web.nodes.iter().any(|it| it.url.is_some()) { Exit::Done } else { Exit::No })
    })
}

pub(crate) const PASSWORD: CommandSpec = CommandSpec {
    operand: Operand::One("OPERATOR"),
    flags: &[option("permission", "LEVEL", "read (default for a new one), operate or admin")],
    about: "Prints a link at which the operator sets a password for the web interface. It\n\
            works once, within a day. The operator is added if necessary. A previous\n\
            password or link is revoked at once, and its sessions end.",
    exits: EDITING,
    examples: "quorate operator password oncall --permission operate",
    ..spec("operator password", Nodes, "print a link to set or reset a password", password)
};

fn password(args: &mut Args) -> Parsed {
    let name = operator::operator(args)?;
    let permission = operator::permission(args)?;

    action(move |paths, console| {
        let token = new_token(&name)?;
        let report = edited(&paths.socket, |current| {
            if settings(current).is_none() {
                let off = "the web interface is off: run quorate web enable first";
                return Err(Failure::new(Exit::No, off));
            }
            Ok(link_edits(&current.document.operators, &name, permission, &token))
        })?;

        let revision = report.revision;
        conclude(report, Format::Text, console)?;
        print_link(&await_listeners(&paths.socket, revision)?, &name, &token, console)?;
        Ok(Exit::Done)
    })
}

/// Returns the `web` section of cluster.yaml, or `None` if the web interface is disabled.
fn settings(current: &CurrentDocument) -> Option<WebSettings> {
    FullSections::of(&current.document).web.clone()
}

/// Generates the secret of a one-time link, in the form `NAME~RANDOM`.
fn new_token(name: &NodeId) -> Result<String, Failure> {
    Ok(format!("{name}~{}", Hash(identity::random()?)))
}

/// Returns the edits of cluster.yaml that replace the password of the operator `name` with a
/// one-time link. They also add the operator if necessary, and set `permission` if it is given.
fn link_edits(
    all: &[Operator],
    name: &NodeId,
    permission: Option<Permission>,
    token: &str,
) -> Vec<YamlEdit> {
    let present = all.iter().find(|it| it.name == *name);
    let operator = present.cloned().unwrap_or_else(|| Operator::without_key(name.clone()));

    let mut edits = Vec::new();
    if present.is_none() {
        edits.push(operator.addition());
    }
    if let Some(permission) = permission {
        edits.push(operator.edit("permission", Some(YamlValue::Word(permission.word().into()))));
    }
    edits.extend(operator.with_link(token, clock::wall_seconds(LINK_TTL)).login_edits());
    edits
}

/// Returns the state of all nodes' web listeners. If `revision` is given, waits up to
/// `APPLIED_WITHIN` until every responding node has applied that revision of cluster.yaml.
fn await_listeners(socket: &ResolvedPath, revision: Option<u64>) -> Result<WebReport, Failure> {
    let stopwatch = Stopwatch::start();
    loop {
        let web: WebReport = client::ask(socket, &Request::Web {}, ANSWER_LIMIT + APPLIED_WITHIN)?;

        // A node lags if it reports an older revision. A node that has not answered reports `None`,
        // and is not waited for.
        let lags = |applied: Option<u64>| applied.is_some() && applied < revision;
        // If `revision` is given, it is the revision that enables the web interface. So if the
        // local node still reports the interface as disabled, that node has not received the
        // revision yet.
        let is_local_node_behind = revision.is_some() && !web.enabled;
        let is_behind = is_local_node_behind || web.nodes.iter().any(|it| lags(it.revision));
        if !is_behind || stopwatch.left_of(APPLIED_WITHIN).is_zero() {
            return Ok(web);
        }

        pause(POLL_EVERY);
    }
}

/// Formats the shared URL, if there is one, and each node's URL and certificate fingerprint.
fn listing(web: &WebReport) -> String {
    let width = web.nodes.iter().map(|it| it.node.len()).max().unwrap_or(0);
    let mut text = web.url.as_ref().map(|url| format!("{url}/\n")).unwrap_or_default();

    for node in &web.nodes {
        let reason = || format!("off: {}", node.reason.as_deref().unwrap_or("it is starting"));
        text += &format!("{:width$}  {}\n", node.node, node.url.clone().unwrap_or_else(reason));
        if let Some(fingerprint) = &node.certificate {
            text += &format!("{:width$}  SHA-256 {fingerprint}\n", "");
        }
    }

    text
}

/// Prints a warning if the links in some node's alerts would not work.
///
/// If the web interface has no `url` configured, an alert links to the cluster address of the node
/// that sends it. The link is broken if that node serves the web interface on another address, or
/// not at all.
fn warn_of_links(
    socket: &ResolvedPath,
    web: &WebReport,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let current = CurrentDocument::of(socket)?;
    let Some(settings) = settings(&current).filter(|it| it.url.is_none()) else { return Ok(()) };

    // Collect the nodes whose alerts would link to a URL at which they do not listen. Skip the
    // nodes that have not answered or cannot become master.
    let mut mismatched: Vec<&str> = Vec::new();
    for node in web.nodes.iter().filter(|node| node.revision.is_some()) {
        let member = current.document.config.members.all().find(|it| it.id.as_str() == node.node);
        if let Some(member) = member
            && member.may_lead()
            && node.url != Some(settings.base_url(member) + "/")
        {
            mismatched.push(node.node.as_str());
        }
    }

    if !mismatched.is_empty() {
        console.note(&format!(
            "warning: links in alerts from {} will not work; give the address that people use \
             with --url",
            names::listed(&mismatched)
        ));
    }
    Ok(())
}

/// Prints the one-time link at which the operator `name` sets a password. The secret is in the URL
/// fragment, which a browser never sends to a server or proxy.
fn print_link(
    web: &WebReport,
    name: &NodeId,
    token: &str,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    // Base the link on the cluster's configured `url`, or else on the first node that serves HTTPS.
    // A node that serves plain HTTP is of no use here, because it accepts connections only from its
    // reverse proxy.
    let mut node_urls = web.nodes.iter().filter_map(|it| it.url.as_deref());
    let base = web.url.as_deref().or_else(|| node_urls.find(|url| url.starts_with("https:")));
    if base.is_none() {
        console.note("replace ADDRESS with that of your proxy, or of a node once it listens");
    }

    let base = base.unwrap_or("https://ADDRESS");
    console.note(&format!("{name} sets a password at this link, which works once, within a day:"));
    console.print(&format!("{}/setup#{token}\n", base.trim_end_matches('/')))?;
    Ok(())
}
