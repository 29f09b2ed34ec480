//! The keys of node.yaml.

use std::path::{Path, PathBuf};

use super::address::{Address, with_default_port};
use super::cluster::{NAME, PEER_ADDRESS};
use super::command::quoted;
use super::error::ConfigError;
use super::http::{self, HttpListen};
use super::keys::{File, Key, Mapping, SWITCH, TEXT, column_of};
use super::node::{LISTEN_DEFAULT, LOG, NodeSettings, PORT_DEFAULT};
use super::reader::Field;
use super::yaml::YamlNode;
use super::{command_policy, hooks, probe, web};

pub(super) static FILE: File = File {
    name: "node.yaml",
    about: "Settings of a single node. It is at /etc/quorate/node.yaml, unless --config or \
            QUORATE_CONFIG gives another path. `quorate init` and `quorate join` create it, with comments, and \
            never change it afterwards. On SIGHUP the daemon reads it again: `log` and `hooks` \
            change at once, everything else needs a restart, and an invalid file changes nothing. \
            Addresses, units and programs that follow the master belong in services/NAME.yaml.",
    example: "id: alpha\n\
              listen: \"[::]:9901\"\n\
              advertise: alpha.example.net:9901\n\
              log: {level: info}\n",
    top: &Mapping::new("", &[&DECLARED]),
};
/// The `key` field of each entry in `KEYS`.
const DECLARED: [Key; KEYS.len()] = column_of!(KEYS, key);

/// The declaration of a top-level key of node.yaml.
///
/// The parser, the file that `quorate init` writes, the manual and the reload logic are all derived
/// from this declaration. To add a key, add a field to [`NodeSettings`] and an entry to [`KEYS`].
#[derive(Debug)]
pub(super) struct NodeKey {
    /// The key's name, accepted values, default and description.
    pub(super) key: Key,
    /// Parses the key's value and stores it in the settings.
    pub(super) read: fn(&Field<'_>, &mut NodeSettings) -> Result<(), ConfigError>,
    /// Renders the key's lines for node.yaml. Returns `None` if the key is not set.
    pub(super) write: fn(&NodeSettings) -> Option<String>,
    /// An example that is written to node.yaml as a comment if the key is not set.
    pub(super) sample: &'static str,
    /// Whether a change takes effect on a reload, without a restart of the daemon.
    pub(super) reloads: bool,
}

/// All keys of node.yaml, in the order of the file. They are read in this order too, so `advertise`
/// can use the port of `listen`. The first key must be `id`.
pub(super) const KEYS: [NodeKey; 17] = [
    NodeKey {
        key: NAME.required("give this node a name: `id: alpha`").key(
            "id",
            "This node's name, as listed in cluster.yaml.",
        ),
        read: |field, node| NAME.parse(field).map(|id| node.id = id),
        write: |node| Some(format!("id: \"{}\"", node.id)),
        sample: "",
        reloads: false,
    },
    NodeKey {
        key: TEXT.format("an address, such as `0.0.0.0:9901` or `\"[::]:9901\"`").or(LISTEN_DEFAULT).key(
            "listen",
            "The address for connections from other nodes; a name means all its addresses. [::] \
             stands for all addresses of the machine, 0.0.0.0 for those of IPv4. A link-local \
             address needs its interface: `\"[fe80::1%eth0]:9901\"`. The default port is 9901.",
        ),
        read: |field, node| {
            // Add the default port, and then validate the completed address.
            let complete = with_default_port(field.text()?, PORT_DEFAULT);
            field.with_value(&YamlNode::Text(complete.clone())).address()?;
            node.listen = complete;
            Ok(())
        },
        write: |node| Some(format!("listen: \"{}\"", node.listen)),
        sample: "",
        reloads: false,
    },
    NodeKey {
        key: PEER_ADDRESS.without("the value of `listen`; if that is every address, the host name with the same port").key(
            "advertise",
            "The address that the other nodes connect to, if it differs from `listen`. Without a \
             port, it has the port of `listen`.",
        ),
        read: |field, node| {
            let port = Address::parse(&node.listen).map_or(PORT_DEFAULT, |it| it.port);
            let complete = YamlNode::Text(with_default_port(field.text()?, port));
            PEER_ADDRESS.parse(&field.with_value(&complete)).map(|it| node.advertise = Some(it))
        },
        write: |node| Some(format!("advertise: \"{}\"", node.advertise.as_ref()?)),
        sample: "advertise: \"alpha.example.net:9901\"",
        reloads: false,
    },
    NodeKey {
        key: LOG.or("{}").key(
            "log",
            "What is logged, to standard error: `level` is error, warn, info, debug or trace, and \
             `format` is text or json.",
        ),
        read: |field, node| LOG.parse(field).map(|log| node.log = log),
        write: |node| {
            let level = node.log.level.as_str();
            let format = node.log.format.word();
            Some(format!("log: {{level: {}, format: {format}}}", level.to_lowercase()))
        },
        sample: "",
        reloads: true,
    },
    NodeKey {
        key: TEXT.format("an absolute path").without("nothing is written").key(
            "acting_log",
            "A file that records each start, extension and end of acting as master, for audits.",
        ),
        read: |field, node| field.absolute_path().map(|file| node.acting_log = Some(file)),
        write: |node| Some(format!("acting_log: {}", path(node.acting_log.as_ref()?))),
        sample: "acting_log: /var/lib/quorate/acting.log",
        reloads: false,
    },
    NodeKey {
        key: hooks::TYPE.key(
            "hooks",
            "Programs that run when this node's role changes. For an address, a unit or a program \
             on the master, use a service instead. For alerts, use a contact. Use hooks for other \
             work, such as fencing; see hooks.md.",
        ),
        read: |field, node| hooks::TYPE.parse(field).map(|hooks| node.hooks = Some(hooks)),
        write: |node| node.hooks.as_ref().map(hooks::render),
        sample: "hooks:
  master: [/etc/quorate/hooks/master]        # when this node has become master
  backup: [/etc/quorate/hooks/backup]        # when it has stopped being master, and at start
  no_quorum: [/etc/quorate/hooks/no_quorum]  # when it is not master and has no quorum
  event: [/etc/quorate/hooks/event]          # for every event
  check: [/etc/quorate/hooks/check]          # every few seconds on the master
  fence: [/etc/quorate/hooks/fence]          # before this node replaces a lost master
  timeout: 30s                               # for one run, 1s to 10m
  retries: 2                                 # after a failure, 0 to 10
  on_fail: step-down                         # or retry, ignore: if `master` failed for good
  argv: quorate                              # or keepalived",
        reloads: true,
    },
    NodeKey {
        key: probe::HEALTH.without("the node counts as healthy").key(
            "health",
            "A program that checks whether this node is eligible to be master: exit code 0 means \
             healthy. If you have a service, use the `health` key of the service instead.",
        ),
        read: |field, node| probe::HEALTH.parse(field).map(|health| node.health = Some(health)),
        write: |node| node.health.as_ref().map(probe::render_health),
        sample: "health: {command: [/usr/local/bin/db-ok], interval: 5s, timeout: 2s, rise: 2, \
                 fall: 3}",
        reloads: false,
    },
    NodeKey {
        key: probe::POSITION.without("unknown, unless set with `quorate set-position`").key(
            "position",
            "A program that reports how fresh this node's data is: it prints an integer, and \
             higher means fresher.",
        ),
        read: |field, node| probe::POSITION.parse(field).map(|probe| node.position = Some(probe)),
        write: |node| node.position.as_ref().map(probe::render_position),
        sample: "position: {command: [/usr/local/bin/db-lsn], interval: 5s, timeout: 2s}",
        reloads: false,
    },
    NodeKey {
        key: TEXT.format("an address, or `off`").words(&["off"]).without("127.0.0.1:9902, unless that is in use").key(
            "http",
            "The address of the HTTP server: master, status, metrics, web page. It is read-only \
             except for beats, and open to any client that can reach the address.",
        ),
        read: |field, node| http::listen(field).map(|listen| node.http.listen = listen),
        write: |node| match &node.http.listen {
            HttpListen::Usual => None,
            HttpListen::Off => Some("http: \"off\"".to_owned()),
            HttpListen::At(address) => Some(format!("http: \"{address}\"")),
        },
        sample: "http: \"127.0.0.1:9902\"",
        reloads: false,
    },
    NodeKey {
        key: TEXT.format("a list of names without ports, such as `[shop.example.net]`").list().without("`[]`").key(
            "http_hosts",
            "Further names that are accepted in the Host header, besides its own name and any \
             address.",
        ),
        read: |field, node| http::hosts(field).map(|hosts| node.http.hosts = hosts),
        write: |node| {
            let hosts: Vec<String> = node.http.hosts.iter().map(|host| quoted(host)).collect();
            (!hosts.is_empty()).then(|| format!("http_hosts: [{}]", hosts.join(", ")))
        },
        sample: "http_hosts: [shop.example.net]",
        reloads: false,
    },
    NodeKey {
        key: TEXT.format("a list of IP addresses or networks, such as `[10.0.0.0/24]`").list().without("`[]`").key(
            "probe_clients",
            "The clients that may request a probe of any target with `/probe`, like blackbox \
             exporter.",
        ),
        read: |field, node| http::networks(field).map(|all| node.http.probe_clients = all),
        write: |node| {
            let all: Vec<_> =
                node.http.probe_clients.iter().map(|it| format!("\"{it}\"")).collect();
            (!all.is_empty()).then(|| format!("probe_clients: [{}]", all.join(", ")))
        },
        sample: "probe_clients: [127.0.0.1]",
        reloads: false,
    },
    NodeKey {
        key: TEXT.format("an address, or `off`").words(&["off"]).without("`off`").key(
            "agent",
            "The address at which HAProxy's agent-check can query whether this node is master.",
        ),
        read: |field, node| http::agent(field).map(|agent| node.http.agent = agent),
        write: |node| Some(format!("agent: \"{}\"", node.http.agent.as_ref()?)),
        sample: "agent: \"10.0.0.1:9903\"",
        reloads: false,
    },
    NodeKey {
        key: web::OF_NODE.key(
            "web",
            "Whether and how this node serves the web interface, once `quorate web enable` has \
             opened it for the cluster.",
        ),
        read: |field, node| web::OF_NODE.parse(field).map(|web| node.http.web = web),
        write: |node| node.http.web.render(),
        sample: "web: {certificate: /etc/quorate/web.crt, key: /etc/quorate/web.key}",
        reloads: false,
    },
    NodeKey {
        key: TEXT.format("a list of absolute paths").list().without("/etc/quorate/secrets, and secrets beside node.yaml").key(
            "secrets",
            "The directories whose files checks and contacts may use as secrets.",
        ),
        read: |field, node| {
            let paths: Result<_, _> = field.items()?.iter().map(Field::absolute_path).collect();
            paths.map(|paths| node.secrets = Some(paths))
        },
        write: |node| {
            let paths: Vec<_> = node.secrets.as_ref()?.iter().map(|it| path(it)).collect();
            Some(format!("secrets: [{}]", paths.join(", ")))
        },
        sample: "secrets: [/etc/quorate/secrets]",
        reloads: false,
    },
    NodeKey {
        key: command_policy::TYPE.or("{}").key(
            "checks",
            "The programs that checks and contacts of cluster.yaml may run on this node.",
        ),
        read: |field, node| command_policy::TYPE.parse(field).map(|policy| node.checks = policy),
        write: |node| node.checks.render(),
        sample: "checks: {commands: [/usr/lib/nagios/plugins], user: nobody}",
        reloads: false,
    },
    NodeKey {
        key: TEXT.format("an absolute path, such as `/dev/watchdog`, or `off`").words(&["off"]).without("`off`").key(
            "watchdog",
            "A device that resets the machine if the node can no longer stop what it runs.",
        ),
        read: |field, node| {
            node.watchdog = if field.is_off() { None } else { Some(device(field)?) };
            Ok(())
        },
        write: |node| Some(format!("watchdog: {}", path(node.watchdog.as_ref()?))),
        sample: "watchdog: /dev/watchdog",
        reloads: false,
    },
    NodeKey {
        key: SWITCH.or("false").key(
            "may_move",
            "With `true` the state directory may move between machines, for example as the volume \
             of a container; it must never be in use in two places. Otherwise a node whose machine \
             has changed does not start. The top of that volume may then be writable by others.",
        ),
        read: |field, node| field.switch().map(|may_move| node.may_move = may_move),
        write: |node| Some(format!("may_move: {}", node.may_move)),
        sample: "",
        reloads: false,
    },
];

/// Quotes `path` for YAML.
fn path(path: &Path) -> String {
    quoted(&path.to_string_lossy())
}

/// Parses the path of the watchdog device.
fn device(field: &Field<'_>) -> Result<PathBuf, ConfigError> {
    field.absolute_path().map_err(|problem| problem.hint("write `off`, or `/dev/watchdog`"))
}
