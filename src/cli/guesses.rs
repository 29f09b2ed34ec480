//! Hints for commands that quorate does not have, but that users are likely to try, mostly because
//! other tools have them.
//!
//! A hint is only ever appended to an error message, so this table cannot change what a command
//! line does. For example, `service push` still means "show the service named `push`". The hint
//! appears only if that command fails.

use std::ffi::OsString;

use quorate_system::init::Init;

use crate::alias::{self, Outline};
use crate::daemon_init::{DaemonInit, OwnService};
use crate::help;
use crate::init_service::{self, DAEMON, RUNNER};

/// A set of command lines with the same intent, and the hint to print for them.
pub struct Guess {
    /// The command lines that get this hint, as comma-separated patterns such as `history
    /// --since|--until`. A pattern has to match the start of the command line. In a pattern, `a|b`
    /// matches either word, and `*` matches any word. A flag may appear anywhere before `--`,
    /// with or without `=VALUE`.
    pub typed: &'static str,
    /// The hint to print. `{}` is replaced with the first word of the command line. The other
    /// placeholders depend on the init system: see `fill_in`.
    pub advice: &'static str,
}

const fn guess(typed: &'static str, advice: &'static str) -> Guess {
    Guess { typed, advice }
}

/// All known guesses. The entry that matches earliest on the command line is used, and among
/// several such entries the first one.
pub static GUESSES: &[Guess] = &[
    // The daemon
    guess(
        "start|stop|restart",
        "To {} a service: quorate service {} NAME\n\
         To {} the daemon: {control}",
    ),
    guess(
        "service reload|hup|kill",
        "To reload the program of a service: quorate service signal NAME HUP\n\
         To reload a unit such as nginx, on the master: {reload unit}\n\
         To restart the programs of a service: quorate service restart NAME\n\
         After you have edited a service file: {reload}",
    ),
    guess(
        "service systemd|openrc|runit|run",
        "To write the files for an init system: quorate init-files",
    ),
    guess("reload, config reload", "To reload the daemon: {reload}"),
    guess(
        "serve --secret|--initial-cluster-token|--encrypt|-encrypt",
        "Put the secret into QUORATE_SECRET, or use --secret-file",
    ),
    guess(
        "serve --data-dir|-data-dir|--datadir|--data|--config-dir|-config-dir",
        "For one directory with all files of this node: quorate serve --home DIR",
    ),
    guess(
        "serve --initial-cluster|--initial-cluster-state|--retry-join|-retry-join|-join, \
         serve --bootstrap|-bootstrap|--bootstrap-expect|-bootstrap-expect",
        "To found a cluster, with one QUORATE_SECRET on all nodes: \
         quorate serve --peers a=HOST,b=HOST,c=HOST\n\
         To join a running one, with a token from `quorate invite`: quorate serve --join TOKEN",
    ),
    guess(
        "serve --initial-advertise-peer-urls|--advertise-addr|--advertise-address|-advertise",
        "For the address at which the other nodes connect: quorate serve --advertise HOST:PORT",
    ),
    guess(
        "serve --listen-peer-urls|--bind|-bind|--bind-addr|--raft-addr|--port",
        "For the address on which this node listens: quorate serve --listen HOST:PORT",
    ),
    guess(
        "serve --listen-client-urls|--advertise-client-urls|--client|-client|--http-addr",
        "For the address of the HTTP server: quorate serve --http HOST:PORT",
    ),
    guess(
        "serve --address|--addr|--ip|--vip",
        "For a floating address that follows CMD: quorate serve address=IP -- CMD\n\
         For this node's own address: quorate serve --advertise HOST:PORT",
    ),
    guess(
        "serve --stop|--user|--dir|--env|--env-file|--check|--health",
        "The settings of CMD are keys, see configuration.md: \
         quorate serve stop=2m run.user=NAME -- CMD",
    ),
    guess(
        "serve --exec|--command|--cmd|--run",
        "The program comes last, after `--`: quorate serve -- CMD",
    ),
    guess("daemon|agent|server", "To run the daemon: quorate serve"),
    guess(
        "log|logs|tail|journal|audit, service|node log|logs|tail",
        "For recent events: quorate events\n\
         For the daemon's log: {log}\n\
         For the output of services: {runner log}",
    ),
    guess(
        "events --since|--until|--tail|--last, history --since|--until",
        "For all stored events, with their times: quorate history --all",
    ),
    guess(
        "status|doctor|events|history|incidents|report|master -o|--output|--format, \
         * list|show -o|--output|--format",
        "For output that programs read: --json",
    ),
    guess(
        "status *",
        "For one service: quorate service show NAME\nFor one node: quorate node show NAME",
    ),
    guess(
        "get|describe|inspect node|nodes|service|services|check|checks|contact|contacts|job|jobs",
        "The noun comes first, as in: quorate node list\nFor one entry: quorate service show NAME",
    ),
    guess(
        "node|service|check|contact|job describe|inspect|info|get|cat",
        "To show one: quorate {} show NAME",
    ),
    guess(
        "upgrade|update|self-update|uninstall",
        "Use the package manager, or contrib/install of the archive: see upgrade.md and install.md",
    ),
    // The cluster
    guess(
        "setup|bootstrap|create|install, cluster init|create|setup",
        "To create a cluster: quorate init --cluster NAME --start",
    ),
    guess(
        "token|add-node|add-member|add-peer, node|cluster invite|join|token, \
         member|members|peer|peers add",
        "For a token: quorate invite\nThen, on the new machine: quorate join TOKEN --start",
    ),
    guess("invite --witness|--observer|--voter", "To name the role: quorate invite --role ROLE"),
    guess("witness", "To add a witness: quorate invite --role witness"),
    guess(
        "leave|evict|kick|decommission|force-leave|remove-node|remove-member|remove-peer, \
         node|cluster leave, member|members|peer|peers remove|rm|delete, operator raft remove-peer",
        "To take a machine out of the cluster for good: quorate node remove NAME",
    ),
    guess(
        "reset|wipe|destroy|purge, node|cluster reset|wipe|destroy",
        "To discard a node or a cluster, see \"How do I start over?\" in faq.md",
    ),
    guess("leader|primary|who|whoami", "For the master's name: quorate master"),
    guess(
        "wait --leader|--master|--primary, wait leader|master|primary",
        "To wait until there is a master: quorate wait --for master",
    ),
    guess(
        "is-leader|is-primary|is-active|isleader|am-i-leader|am-i-master",
        "To test whether this node is the leader: quorate is-master",
    ),
    guess(
        "term|epoch|fencing-token",
        "For the current term, in the field `term`: quorate status --json\n\
         A program gets the term in QUORATE_TERM: see leader-election.md",
    ),
    guess(
        "cluster|info|state|health|ps|top|watch|quorum|overview|endpoint, operator autopilot",
        "For the state of the cluster: quorate status",
    ),
    guess(
        "diagnose|debug|ping|alarm, node test|ping|check",
        "To examine a node, run this on that node: quorate doctor",
    ),
    guess(
        "failover|switchover|failback|handover|takeover|move|migrate|switch|elect|move-leader, \
         service|resource move|migrate|failover|relocate|ban, node master, \
         operator raft transfer-leader",
        "To move mastership, and all services with it: quorate transfer [NODE]",
    ),
    guess(
        "promote, member promote",
        "To make a node master: quorate transfer NODE\nTo give a node a vote: quorate node promote NAME",
    ),
    guess("member update", "To change a node's entry: quorate node set NAME KEY=VALUE"),
    guess(
        "member|members|peer|peers|hosts, operator raft",
        "To list the machines: quorate node list",
    ),
    guess("stepdown|resign", "To give up mastership: quorate step-down"),
    guess(
        "drain|cordon|offline|reboot, node drain|cordon|standby|offline|disable|maintenance",
        "To keep a node from being master: quorate standby NODE",
    ),
    guess(
        "undrain|uncordon|unstandby, node undrain|uncordon|unstandby|online|enable",
        "To end a standby: quorate online NODE",
    ),
    guess("freeze|unfreeze|pin", "To keep mastership where it is: quorate maintenance on|off"),
    guess("lock|flock|semaphore", "To run a program only on the master: quorate run -- CMD"),
    guess(
        "fence|stonith, node fence",
        "A new master runs the hook `fence` by itself: see fencing.md\n\
         To confirm that a former master is off: quorate fence-confirm NODE",
    ),
    // Settings
    guess(
        "config set|edit|unset|apply, configure|settings",
        "To change a key of cluster.yaml: quorate set KEY=VALUE\nTo use an editor: quorate edit",
    ),
    guess("apply -f|--file|--filename", "The file is an argument: quorate apply FILE"),
    guess(
        "get|export|dump, config get|show|list|view|dump|export",
        "To print cluster.yaml: quorate show",
    ),
    guess(
        "validate|lint|verify, config validate|test|lint",
        "To check a file: quorate config check FILE",
    ),
    guess(
        "diff|undo|rollback|revert|revisions, config diff|history|undo|rollback",
        "For the changes of cluster.yaml: quorate history --documents --patch\n\
         To go back: quorate apply --revision N",
    ),
    guess("priority|prefer", "To prefer a node, see policies.md: quorate node set NAME priority=N"),
    guess("snapshot", "To save the state of the cluster: quorate backup FILE"),
    // Services and jobs
    guess(
        "node|service|page rename",
        "A {} keeps its name. Remove it, and add it under the new name: quorate {} remove NAME",
    ),
    guess(
        "service|check|contact|node|page edit|update|modify|change, check|contact rename",
        "To change keys: quorate {} set NAME KEY=VALUE",
    ),
    guess("service|check|contact|page|operator create|new", "To add one: quorate {} add NAME"),
    guess(
        "push|sync|deploy, service push|sync|deploy|copy|distribute|apply",
        "Root confirms service files on each node. Run this on the others: quorate service pull",
    ),
    guess(
        "service enable|disable|pause|resume",
        "For the whole cluster: quorate service stop|start NAME",
    ),
    guess(
        "cleanup|reset-failed, resource|service cleanup|clear|reset|reset-failed|refresh",
        "To clear a failure after a repair, on that node: quorate service test --steps NAME",
    ),
    guess("resource|resources", "A resource is a service: see quorate service --help"),
    guess("vip|ip|address", "A floating address is a service: quorate service add NAME address=IP"),
    guess(
        "cron|crontab|schedule|exec, job add|create|new|run|start|set|edit|pause|stop|disable",
        "A job is a line in the crontab of every node, see jobs.md: quorate run --once NAME -- CMD\n\
         For the jobs that have run: quorate job list",
    ),
    guess("job log|logs|history|output", "For the runs of a job: quorate job show NAME"),
    // Monitoring
    guess(
        "monitor|monitors|probe|probes",
        "To watch something: quorate check add NAME http=URL\nFor the results: quorate check list",
    ),
    guess("check run|now|probe, check --now", "To probe at once: quorate check test NAME"),
    guess(
        "check disable|enable|stop|start",
        "To stop and start probing: quorate check pause|resume NAME",
    ),
    guess(
        "mute|snooze|downtime, check|alert|alerts mute|silence|snooze, silence * *",
        "To send no alerts for a while: quorate silence NAME --for 1h",
    ),
    guess(
        "unmute|unsilence, check unmute|unsilence",
        "To end a silence: quorate silence NAME --end",
    ),
    guess(
        "acknowledge|resolve, incident|alert|alerts|check ack|acknowledge",
        "To stop the reminders of an outage: quorate ack NAME",
    ),
    guess("test-alert, alert|alerts test", "To send a test message: quorate contact test NAME"),
    guess("notify|alert test", "To send a test message: quorate contact test NAME"),
    guess(
        "alert|alerts|incident|outages|notification|notifications|notify|channel|channels",
        "For outages: quorate incidents\nTo receive alerts: quorate contact add NAME ntfy=URL --default",
    ),
    guess("heartbeat", "To report that a job has run: quorate beat NAME"),
    guess("uptime|sla|stats, check uptime|history", "For the uptime of each check: quorate report"),
    guess("metrics|prometheus", "Prometheus reads /metrics on port 9902: see load-balancers.md"),
    guess("ui|gui|dashboard, web start|on|open", "To open the web interface: quorate web enable"),
    guess("web stop|off", "To close the web interface: quorate web disable"),
    guess("status-page|statuspage", "To publish a status page, see web.md: quorate page add GROUP"),
    guess(
        "user|users|login|passwd|password|auth",
        "To add a person: quorate operator add NAME\nFor a web login: quorate operator password NAME",
    ),
];

/// Returns a hint on what to type instead of `arguments`, if they match a known guess or name a
/// subcommand without its group.
pub fn advice(arguments: &[OsString]) -> Option<String> {
    let mut words = Outline::of(arguments).words;
    let first = words.first_mut()?;
    *first = alias::singular(first).to_owned();

    // The parser reports only the first unknown flag, so the hint has to be about that one. Add
    // one flag at a time, until a guess matches.
    let first = &words[0];
    let flags = flag_names(arguments);
    for count in 0..=flags.len() {
        let is_match = |pattern| matches_pattern(pattern, &words, &flags[..count]);
        if let Some(guess) = GUESSES.iter().find(|guess| guess.typed.split(',').any(is_match)) {
            return Some(fill_in(guess.advice, first, &DaemonInit::find()));
        }
    }
    commands_with_verb(first)
}

/// Returns the flags in `arguments`, without their values. Those after `--` belong to another
/// program, and are left out.
fn flag_names(arguments: &[OsString]) -> Vec<&str> {
    let own = arguments.iter().take_while(|word| *word != "--").filter_map(|word| word.to_str());
    let flags = own.filter(|word| word.starts_with('-'));
    flags.map(|flag| flag.split_once('=').map_or(flag, |(name, _)| name)).collect()
}

/// Replaces the placeholders in `advice`. `verb` is the first word of the command line.
pub fn fill_in(advice: &str, verb: &str, daemon: &DaemonInit) -> String {
    let (control, reload) = match daemon {
        DaemonInit::Supplied(init) => {
            (command(Some(*init), verb, DAEMON), command(Some(*init), "reload", DAEMON))
        }
        DaemonInit::Own(own) => (command(Some(own.init), verb, &own.name), own_reload(own)),
        DaemonInit::Unknown(_) => (command(None, verb, DAEMON), command(None, "reload", DAEMON)),
    };
    let log = |name| match daemon {
        DaemonInit::Supplied(init) => init_service::log(*init, name),
        DaemonInit::Own(own) if name == DAEMON || own.has_child_runner() => own.unit().log_advice(),
        DaemonInit::Own(own) => init_service::log(own.init, name),
        DaemonInit::Unknown(_) => "the standard error of `quorate serve`".to_owned(),
    };

    advice
        .replace("{control}", &control)
        .replace("{reload}", &reload)
        .replace("{reload unit}", &command(daemon.init(), "reload", "UNIT"))
        .replace("{log}", &log(DAEMON))
        .replace("{runner log}", &log(RUNNER))
        .replace("{}", verb)
}

/// Returns how to apply `verb` to the service `name` under `init`, or without an init system.
fn command(init: Option<Init>, verb: &str, name: &str) -> String {
    match (init, verb) {
        (Some(Init::Systemd), _) => format!("systemctl {verb} {name}"),
        (Some(Init::OpenRc), _) => format!("rc-service {name} {verb}"),
        (Some(Init::Runit), "reload") => format!("sv hup {name}"),
        (Some(Init::Runit), "start") => format!("sv -w 15 start {name}"),
        // By default `sv` waits for 7 s, and a master may need longer to stop its services.
        (Some(Init::Runit), _) => format!("sv -w 3600 {verb} {name}"),
        (None, "reload") => format!("send SIGHUP to {name}"),
        (None, "start") => "quorate serve".to_owned(),
        (None, "stop") => "send it SIGTERM".to_owned(),
        (None, _) => "send it SIGINT, and run `quorate serve` again".to_owned(),
    }
}

/// Returns how to send SIGHUP to the daemon of `own`, whose init file need not define a reload.
fn own_reload(own: &OwnService) -> String {
    let name = &own.name;
    match own.init {
        Init::Systemd => format!("systemctl kill --kill-who=main --signal=HUP {name}"),
        Init::OpenRc if own.code.contains("supervise-daemon") => {
            format!("RC_SVCNAME={name} supervise-daemon {name} --signal HUP")
        }
        Init::OpenRc => command(None, "reload", DAEMON),
        Init::Runit => command(Some(Init::Runit), "reload", name),
    }
}

/// Returns whether a command line matches one pattern of `Guess::typed`. `words` is the command
/// line without its flags, and `flags` has the names of those.
fn matches_pattern(pattern: &str, words: &[String], flags: &[&str]) -> bool {
    let mut words = words.iter();
    pattern.split_whitespace().all(|part| {
        let mut choices = part.split('|');
        if part.starts_with('-') {
            choices.any(|flag| flags.contains(&flag))
        } else {
            // A part of the pattern that is not a flag has to match the next word.
            words.next().is_some_and(|word| part == "*" || choices.any(|it| it == word))
        }
    })
}

/// Returns a hint for a subcommand that was typed without its group. For `add`, for example, the
/// hint lists `node add`, `check add` and so on.
fn commands_with_verb(verb: &str) -> Option<String> {
    let has_verb = |name: &&str| name.split_once(' ').is_some_and(|(_, second)| second == verb);
    let names: Vec<&str> = help::shown_names().filter(has_verb).collect();

    // A word that is also a command of its own, such as `show`, needs no hint.
    let is_command = help::shown_names().any(|name| name == verb);
    if is_command || names.is_empty() {
        return None;
    }
    Some(format!("Name what it applies to: {}", names.join(", ")))
}
