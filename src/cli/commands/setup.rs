//! The commands `init`, `join` and `serve`. This module mainly parses their arguments. The
//! `quorate_node` crate does the work and prints the result.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use quorate_node::serve::{self, ServeOptions};
use quorate_settings::address::Address;
use quorate_settings::main_service::MainDefinition;
use quorate_setup::init::{self, InitOptions};
use quorate_setup::join::{self, JoinOptions};
use quorate_setup::serve_flags::ServeFlags;
use quorate_setup::{founder, recovery};
use quorate_system::failure::Exit;
use quorate_wire::token::TokenFrom;

use crate::args::{Args, UsageError};
use crate::command::CommandGroup::Run;
use crate::command::{Access, CommandSpec, Flag, Operand, Parsed, action, option, spec, switch};
use crate::start::{daemon_service, start};

pub(super) const INIT: CommandSpec = CommandSpec {
    flags: &[
        option("cluster", "NAME", "the new cluster; without --start, print its file"),
        switch("start", "create the cluster, and start the daemon"),
        option("name", "ID", "this node's name (default: the host name)"),
        option("advertise", "HOST:PORT", "where the other nodes connect (default port 9901)"),
        option("from", "FILE", "initialize the state from this cluster.yaml (- stdin)"),
        switch("renew", "replace a state that is lost, copied or suspect"),
    ],
    about: "With --cluster and --start, creates a cluster of this one machine. systemd,\n\
            OpenRC or runit starts the daemon now and at boot, and the command waits until\n\
            this node is master. The other nodes connect to the address on this machine's\n\
            default route, or to --advertise. You can safely repeat the command.\n\n\
            Without --start, the command creates the node's key, and prints the node's\n\
            entry for cluster.yaml. With --cluster, it prints a whole cluster.yaml. --from\n\
            creates the node's state from such a file, ready for `quorate serve`.\n\n\
            With --renew, this disk gets a new storage id, and the old state is kept under\n\
            another name: see disaster.md.",
    exits: &[
        (65, "cluster.yaml is not valid; see the message"),
        (66, "the file given by --from does not exist"),
        (69, "--start found no init system, or no init file"),
        (73, "existing data would be overwritten, or the port is in use"),
        (74, "the disk failed"),
        (75, "a daemon uses the state directory; or --start did not finish"),
        (77, "permission denied"),
        (78, "node.yaml or its line in cluster.yaml is invalid"),
    ],
    access: Access::Files,
    examples: "quorate init --cluster shop --start\n\
               quorate init --cluster shop --start --advertise 10.0.0.1",
    ..spec("init", Run, "create a cluster on this machine", initialize)
};

fn initialize(args: &mut Args) -> Parsed {
    let name = args.text("name")?;
    let advertise = args.address("advertise")?;
    let cluster = args.text("cluster")?;
    let from = args.path("from")?;
    let renew = args.has("renew");

    if renew && (cluster.is_some() || from.is_some()) {
        let message =
            "--renew gives this disk a new storage id: use it without --cluster and --from";
        return Err(args.error(message));
    }
    if cluster.is_some() && from.is_some() {
        let message = "--cluster prints a new cluster.yaml, --from reads one: use only one of them";
        return Err(args.error(message));
    }

    let starts = args.has("start");
    if starts && cluster.is_none() {
        return Err(args.error("--start creates a cluster: name it with --cluster NAME"));
    }

    action(move |paths, console| {
        let options = InitOptions { paths: paths.clone(), name, advertise, cluster, from };
        if starts && let Some(cluster) = options.cluster.as_deref() {
            // `by_hand` is the command that the error message suggests if `--start` cannot be used.
            let by_hand = format!("quorate init --cluster {cluster} | quorate init --from -");
            let service = daemon_service(paths, &by_hand)?;
            let create_cluster = || founder::found_to_start(&options, cluster);
            return start(service, paths, cluster, &create_cluster, console).map(Exit::code);
        }

        Ok(if renew { init::conclude(recovery::renew(&options)) } else { init::init(&options) })
    })
}

pub(super) const JOIN: CommandSpec = CommandSpec {
    operand: Operand::Optional("TOKEN"),
    flags: &[
        switch("start", "also start the service, and wait until it votes"),
        option("token-file", "FILE", "read the token from this file (- stdin)"),
        option("name", "ID", "its name (default: the token's, or the host name)"),
        option("advertise", "HOST:PORT", "where the other nodes connect (default port 9901)"),
        option("at", "HOST:PORT", "contact this member, not those in the token"),
        option("wait", "TIME", "how long to retry without a master (default 30s)"),
    ],
    about: "TOKEN is what `quorate invite` printed on a member; with `-` or a file, other\n\
            users of this machine cannot see it. With --start, systemd, OpenRC or runit\n\
            starts the daemon now and at boot; without it, run `quorate serve` afterwards.\n\
            Without --advertise, the other nodes use the address that the connection comes\n\
            from. If the command is interrupted, repeat it to continue.",
    exits: &[
        (1, "refused; see the message, or the log of the node that was asked"),
        (65, "the token is damaged, or a file has the wrong contents"),
        (66, "the file given by --token-file does not exist"),
        (69, "no member can be reached; or --start found no init system or file"),
        (73, "this node belongs to another cluster, or the port is in use"),
        (74, "the disk failed"),
        (75, "no decision in time, or --start did not finish: try again"),
        (77, "permission denied"),
        (78, "node.yaml is invalid, or contradicts a flag or the token"),
    ],
    access: Access::Files,
    examples: "quorate join TOKEN --start\n\
               quorate join - --start  # paste the token",
    ..spec("join", Run, "join a running cluster", join)
};

fn join(args: &mut Args) -> Parsed {
    let file = args.path("token-file")?;
    let token = match (args.operands.pop(), file) {
        (Some(_), Some(_)) => {
            let message = "use either TOKEN or --token-file";
            return Err(args.error(message));
        }
        (Some(word), None) if word == "-" => TokenFrom::File(PathBuf::from("-")),
        (Some(word), None) => TokenFrom::Word(word.to_string_lossy().into_owned()),
        (None, Some(file)) => TokenFrom::File(file),
        (None, None) => {
            let message = "TOKEN is missing: the token that quorate invite printed on a member, \
                           or - to read it from standard input";
            return Err(args.error(message));
        }
    };

    let at = args.address("at")?;
    if let Some(at) = &at
        && let Err(error) = Address::parse(at)
    {
        return Err(args.error(format!("--at {}: {error}", at.escape_debug())));
    }

    let name = args.text("name")?;
    let advertise = args.address("advertise")?;
    let timeout = args.duration("wait", Duration::from_secs(30))?;
    let starts = args.has("start");

    action(move |paths, console| {
        let options = JoinOptions { paths: paths.clone(), token, name, at, advertise, timeout };
        if !starts {
            return Ok(join::join(&options));
        }

        let service = daemon_service(paths, "quorate join TOKEN")?;
        let token = join::read_token(&options.token)?;
        let join = || join::join_to_start(&options, token.clone());
        start(service, paths, &token.cluster.to_string(), &join, console).map(Exit::code)
    })
}

pub(super) const SERVE: CommandSpec = CommandSpec {
    operand: Operand::ManyThenProgram("KEY=VALUE", "CMD"),
    flags: &[
        option("name", "ID", "this node's name (default: the host name)"),
        option("id", "ID", "the same as --name"),
        option("peers", "LIST", "all nodes of a new cluster: NAME=HOST[:PORT],..."),
        Flag { is_repeatable: true, ..option("peer", "ENTRY", "one entry of --peers; repeat it") },
        option("secret-file", "FILE", "the secret for --peers (default: $QUORATE_SECRET)"),
        option("cluster", "NAME", "the cluster to create (with --peers: quorate)"),
        option("join", "TOKEN", "join with this token"),
        option("join-file", "FILE", "wait for a token in this file, and join"),
        option("founder", "ID", "the only node that acts on --cluster"),
        option("invite", "NAMES", "write a token for these nodes to --join-file"),
        option("advertise", "HOST:PORT", "where the other nodes connect (default port 9901)"),
        option("listen", "HOST:PORT", "where this node listens for them"),
        option("http", "HOST:PORT", "the address of the HTTP server, or off"),
        option("http-hosts", "NAMES", "further names for the Host header: NAME,..."),
        switch("may-move", "let the state move to another machine or path"),
        option("log-level", "SEVERITY", "error, warn, info, debug or trace"),
    ],
    about: "Runs the daemon in the foreground, and logs to standard error.\n\n\
            CMD runs only on the master, as the service `main`, with the daemon's user,\n\
            directory, variables and output. The keys are those of `service add`, such as\n\
            stop=2m. To change either, restart each daemon. See leader-election.md.\n\n\
            - SIGTERM hands mastership over and exits. A second SIGTERM exits sooner.\n\
            - SIGINT does the same, and is meant for a restart.\n\
            - SIGHUP reloads node.yaml.\n\
            - SIGUSR1 logs the status.\n\n\
            If the master has CMD or has to clean up, and would lose its majority without\n\
            this node, SIGTERM first waits for the master to stop.\n\
            SIGINT waits only on a node with CMD.\n\n\
            The HTTP server listens on 127.0.0.1:9902, or on `http` of node.yaml. /master\n\
            returns 200 on the master and 503 on other nodes, and / lists all paths. With\n\
            `acting_log: FILE` in node.yaml, the daemon records in FILE when it acts as\n\
            master, for audits.\n\n\
            A node without a state founds a cluster with --peers, creates one alone with\n\
            --cluster and no secret, or joins with a token. All nodes of --peers need the\n\
            same list and the same secret, and wait for each other. Once node.yaml exists,\n\
            only --log-level overrides it, and --http-hosts adds to it. Each flag has a\n\
            variable, such as $QUORATE_JOIN_FILE for --join-file. See from-flags.md.",
    exits: &[
        (65, "the state file is damaged, or not quorate's"),
        (66, "CMD is missing; or there is no state yet: run `quorate init` or `join`"),
        (73, "the port is in use, or the socket cannot be created"),
        (74, "the disk failed"),
        (75, "another quorate uses this directory or this socket"),
        (77, "permission denied"),
        (78, "the configuration is invalid"),
    ],
    access: Access::Daemon,
    examples: "quorate serve\n\
               quorate serve --name a --peers a=10.0.0.1,b=10.0.0.2,c=10.0.0.3 -- ./worker",
    ..spec("serve", Run, "run this node's daemon", serve)
};

fn serve(args: &mut Args) -> Parsed {
    let mut typed = BTreeMap::new();
    for flag in SERVE.flags {
        let Some(text) = args.text(flag.long)? else { continue };
        let value = if flag.value.is_some() { text } else { "true".to_owned() };
        let long = match flag.long {
            "id" => "name",
            "peer" => "peers",
            long => long,
        };
        if typed.insert(long, value).is_some() {
            return Err(args.error(format!("use either --{long} or --{}", flag.long)));
        }
    }

    let main = main_definition(args)?;
    let has_empty_program = args.has_separator && main.is_none();
    action(move |paths, _| {
        Ok(serve::serve(&ServeOptions {
            paths: paths.clone(),
            flags: ServeFlags::new(typed),
            main,
            has_empty_program,
            extensions: super::daemon_extensions(),
        }))
    })
}

/// Parses the `[KEY=VALUE...] -- CMD` of `serve`.
fn main_definition(args: &mut Args) -> Result<Option<MainDefinition>, UsageError> {
    let mut keys = Vec::new();
    while let Some(key) = args.operand()? {
        keys.push(key);
    }

    if args.program.is_empty() {
        if keys.is_empty() {
            return Ok(None);
        }
        if args.has_separator {
            let message = "nothing follows `--`: set the variable that names the program, or leave \
                           out the keys and the `--`";
            return Err(args.error(message));
        }
        // The words are not quoted, because one may be a secret that has lost its flag.
        let message = "unexpected argument: a program comes after `--`, and its keys before that, \
                       as in quorate serve stop=2m -- ./worker";
        return Err(args.error(message));
    }

    let words = std::mem::take(&mut args.program).into_iter().map(OsString::into_string);
    let command = words.collect::<Result<_, _>>();
    let command = command.map_err(|_| args.error("an argument of CMD is not valid UTF-8"))?;
    MainDefinition::parse(&keys, command).map(Some).map_err(|why| args.error(why))
}
