//! `quorate invite` and `quorate approve` edit cluster.yaml to admit a new node or to let it vote.
//!
//! The secret of an invitation token is generated here, and the cluster receives only its hash
//! (H38). The token is printed only after the cluster has committed the invitation.

use std::time::Duration;

use aws_lc_rs::rand::{SecureRandom, SystemRandom};
use quorate_client::client::{self, ANSWER_LIMIT};
use quorate_protocol::membership::{ClusterConfig, MemberRole};
use quorate_protocol::types::{NodeId, Pin};
use quorate_settings::address::Address;
use quorate_settings::paths::ResolvedPath;
use quorate_settings::pending_members::{INVITE_TTL, INVITES_MAX, Invite, parse_names};
use quorate_settings::suggest::nearest;
use quorate_settings::yaml_edit::YamlEdit;
use quorate_settings::{duration, names};
use quorate_supervisor::wall_seconds;
use quorate_system::failure::{Exit, Failure};
use quorate_wire::control::{InviteReport, SCHEMA};
use quorate_wire::proof::kept;
use quorate_wire::services::ServiceReport;
use quorate_wire::token::{InviteId, Token};
use quorate_wire::words::EditVerdict;

use crate::args::{Args, UsageError};
use crate::command::CommandGroup::{Control, Run};
use crate::command::{
    Access, CommandSpec, EDITING, Flag, JSON, Operand, Parsed, action, option, spec, switch,
};
use crate::edit::current::CurrentDocument;
use crate::edit::propose::{conclude, edited};
use crate::terminal::console::{Console, Format, Outcome};

/// The maximum validity period of an invitation: 30 days.
const TTL_MAX: Duration = Duration::from_hours(30 * 24);

pub(super) const INVITE: CommandSpec = CommandSpec {
    flags: &[
        option("ttl", "TIME", "how long it is valid (default 1h, at most 30d)"),
        option("role", "ROLE", "voter (default), witness or observer"),
        option("name", "ID", "the name that the node must use; a,b,c for several"),
        option("address", "HOST:PORT", "the members dial the node there, through their NAT"),
        switch("manual", "require approval of the node's key before it votes"),
        switch("list", "list the open invitations instead"),
        option("revoke", "INVITE", "revoke this invitation instead"),
        Flag { about: "with --list: print JSON with a documented schema", ..JSON },
    ],
    about: "Prints a token with which one node can join this cluster. Keep the token\n\
            secret, and pass it to `quorate join` on the new machine. You can run this\n\
            command on any node, and any member accepts the token. cluster.yaml stores\n\
            only a hash of the token's secret.\n\n\
            The new node starts as an observer, which has no vote. Once the node is up to\n\
            date, it gets the role that you invited it for. With --manual, the node also\n\
            waits for `quorate approve`.",
    exits: EDITING,
    access: Access::Remote,
    examples: "quorate invite\n\
               quorate invite --role witness --name pi\n\
               quorate invite --list",
    ..spec("invite", Run, "print a token with which one node can join", parse)
};

/// Parses `quorate invite`. The command lists the invitations (`--list`), revokes an invitation
/// (`--revoke`), or creates a new invitation (neither flag).
fn parse(args: &mut Args) -> Parsed {
    let revoked = args.text("revoke")?;
    let format = args.format();

    // These flags are valid only for a new invitation.
    let creation_flag =
        ["ttl", "role", "name", "address", "manual"].into_iter().find(|flag| args.has(flag));

    match (args.has("list"), revoked, creation_flag) {
        (true, Some(_), _) => Err(args.error("use either --list or --revoke")),
        (true, None, Some(flag)) | (false, Some(_), Some(flag)) => {
            Err(args.error(format!("--{flag} is for a new invitation: omit it")))
        }
        (true, None, None) => action(move |paths, console| list(&paths.socket, format, console)),
        (false, _, _) if args.has("json") => {
            Err(args.error("--json needs --list: a token is a single word"))
        }
        (false, Some(text), None) => match InviteId::from_hex(&text) {
            Some(id) => action(move |paths, console| revoke(&paths.socket, id, console)),
            None => Err(args.error(format!(
                "--revoke {text}: must be 8 digits of 0-9 a-f, as quorate invite --list shows"
            ))),
        },
        (false, None, _) => {
            let options = options(args)?;
            action(move |paths, console| invite(&paths.socket, &options, console))
        }
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct InviteOptions {
    /// How long the invitation is valid.
    ttl: Duration,
    /// The role that the invited node will get.
    role: MemberRole,
    /// The names of the nodes that may join. If empty, one node with any name may join.
    names: Vec<NodeId>,
    /// The address at which the members connect to the new node.
    address: Option<String>,
    /// Whether an operator must approve the node's key before the node can vote.
    manual: bool,
}

/// Parses the flags that describe a new invitation.
fn options(args: &mut Args) -> Result<InviteOptions, UsageError> {
    let ttl = args.duration("ttl", INVITE_TTL)?;
    if ttl < Duration::from_secs(1) || ttl > TTL_MAX {
        return Err(args.error("--ttl must be 1s to 30d"));
    }

    let role = match args.text("role")? {
        Some(word) => parse_role(args, &word)?,
        None => MemberRole::Voter,
    };

    let manual = args.has("manual");
    if manual && role == MemberRole::Observer {
        let message = "--manual controls when a node votes, but an observer never does: omit it";
        return Err(args.error(message));
    }

    let names = match args.text("name")? {
        Some(text) => parse_names(&text).map_err(|why| args.error(format!("--name {why}")))?,
        None => Vec::new(),
    };

    let address = args.address("address")?;
    if let Some(text) = &address {
        let problem = match Address::parse(text) {
            Err(error) => Some(error.to_string()),
            Ok(parsed) if !parsed.is_for_others() => {
                Some("must be the address of one machine".to_owned())
            }
            Ok(_) if names.len() > 1 => Some("is for one node: invite each by itself".to_owned()),
            Ok(_) => None,
        };
        if let Some(problem) = problem {
            return Err(args.error(format!("--address {}: {problem}", text.escape_debug())));
        }
    }

    Ok(InviteOptions { ttl, role, names, address, manual })
}

/// Parses the value of `--role`. For an unknown role, the error suggests the most similar one.
fn parse_role(args: &Args, word: &str) -> Result<MemberRole, UsageError> {
    names::role(word).ok_or_else(|| {
        let suggestion = nearest(word, names::ROLES.map(names::of_role)).map(str::to_owned);
        let error = args.error(format!("--role {word}: must be voter, witness or observer"));
        error.suggesting(suggestion)
    })
}

/// Adds a new invitation to cluster.yaml, and prints its token once the edit is committed.
fn invite(socket: &ResolvedPath, options: &InviteOptions, console: &mut Console<'_>) -> Outcome {
    let current = CurrentDocument::of(socket)?;
    let token = generate_token(&current.document.config, options)?;
    let next = how_to_join(socket, options.role)?;
    let now = wall_seconds(Duration::ZERO);

    let InviteOptions { ttl, role, names, address, manual } = options;
    let invite = Invite {
        id: token.invite.to_string(),
        role: *role,
        until: wall_seconds(*ttl),
        // The secret itself is not stored. `kept` returns a hash that is derived from it.
        secret: kept(token.cluster, token.invite, &token.secret),
        name: None,
        address: address.clone(),
        is_manual: *manual,
    };
    // Add one copy of the invitation to cluster.yaml for each invited node name. If no names were
    // given, add a single invitation that any node can use.
    let additions = invite.additions(names);

    let report = edited(socket, |current| {
        let open =
            current.document.pending.invites.iter().filter(|invite| !invite.is_over(&now)).count();
        if open + additions.len() > INVITES_MAX {
            let message = format!(
                "{open} invitations are open, and the limit is {INVITES_MAX}: revoke one that is \
                 not needed (quorate invite --list, quorate invite --revoke INVITE)"
            );
            return Err(Failure::new(Exit::No, message));
        }

        // Remove the expired invitations in the same edit. The first argument of `removals` is the
        // id of an additional invitation to revoke, and the empty id means none.
        let removals = current.document.pending.removals("", &now).into_iter();
        Ok(removals.chain(additions.iter().cloned()).collect())
    })?;
    if report.outcome != EditVerdict::Committed {
        return conclude(report, Format::Text, console);
    }

    console.print(&format!("{}\n", token.spell()))?;

    // Explain the token on standard error, so that standard output contains only the token.
    let (invitees, usage) = match &names.iter().map(NodeId::as_str).collect::<Vec<_>>()[..] {
        [] => ("one node".to_owned(), "once"),
        [name] => (format!("node {name}"), "once"),
        several => (format!("each of {}", several.join(", ")), "once for each name"),
    };
    let effect = match (role, manual) {
        (MemberRole::Observer, _) => "joins as an observer".to_owned(),
        (role, false) => format!("becomes a {} when it is up to date", names::of_role(*role)),
        (role, true) => {
            format!("becomes a {} after quorate approve of its key", names::of_role(*role))
        }
    };

    console.note(&format!(
        "invitation {}: {invitees} {effect}. It can be used {usage}, within {}\n\
         next, on that machine: {next}",
        token.invite,
        duration::show(*ttl)
    ));
    Ok(Exit::Done)
}

/// Returns the next step on the new machine. `--start` enables the supplied service, which cannot run
/// the program of `quorate serve -- CMD`.
fn how_to_join(socket: &ResolvedPath, role: MemberRole) -> Result<&'static str, Failure> {
    let services = client::status(socket, ANSWER_LIMIT)?.services;
    if role == MemberRole::Voter && services.iter().any(ServiceReport::is_from_command_line) {
        return Ok("quorate join TOKEN, then start `quorate serve -- CMD` as on the other nodes");
    }
    Ok("quorate join TOKEN --start")
}

fn generate_token(config: &ClusterConfig, options: &InviteOptions) -> Result<Token, Failure> {
    // The token takes 4 random bytes for the invitation's id, and 16 for its secret.
    let mut random = [0; 20];
    SystemRandom::new().fill(&mut random).map_err(|_| {
        Failure::new(Exit::InputOutput, "cannot read random numbers from the system".to_owned())
    })?;

    let token = Token::new(config, &options.names, random);
    Ok(match &options.address {
        Some(address) => token.dialed_at(address),
        None => token,
    })
}

/// Prints the invitations in cluster.yaml (`quorate invite --list`).
fn list(socket: &ResolvedPath, format: Format, console: &mut Console<'_>) -> Outcome {
    let current = CurrentDocument::of(socket)?;
    let now = wall_seconds(Duration::ZERO);

    for invite in &current.document.pending.invites {
        let Invite { id, role, until, name, address, is_manual, .. } = invite;
        let name = name.as_ref().map(ToString::to_string);
        if format == Format::Json {
            console.print_json(&InviteReport {
                schema: SCHEMA,
                id: id.clone(),
                role: (*role).into(),
                until: until.clone(),
                name,
                address: address.clone(),
                manual: *is_manual,
                over: invite.is_over(&now),
            })?;
            continue;
        }

        let end = if invite.is_over(&now) { "expired" } else { "until" };
        let manual = if *is_manual { ", after approval" } else { "" };
        let mut who = name.unwrap_or_else(|| "any node".to_owned());
        if let Some(address) = address {
            who = format!("{who} at {address}");
        }
        console
            .print(&format!("{id}  {who}, {}{manual}, {end} {until}\n", names::of_role(*role)))?;
    }

    if current.document.pending.invites.is_empty() && format == Format::Text {
        console.note("no invitation is open");
    }
    Ok(Exit::Done)
}

/// Removes the invitation `id` from cluster.yaml (`quorate invite --revoke INVITE`).
fn revoke(socket: &ResolvedPath, id: InviteId, console: &mut Console<'_>) -> Outcome {
    let id = id.to_string();
    let now = wall_seconds(Duration::ZERO);

    // `edited` calls the closure with the current cluster.yaml, and does so again if another edit
    // is committed first. After the last call, `is_open` says whether the invitation existed.
    let mut is_open = true;
    let mut report = edited(socket, |current| {
        is_open = current.document.pending.invites.iter().any(|invite| invite.id == id);
        Ok(if is_open { current.document.pending.removals(&id, &now) } else { Vec::new() })
    })?;

    if !is_open && report.outcome == EditVerdict::Unchanged {
        report.message =
            format!("no invitation {id} is open: it was used, or is gone. Nothing to do");
    }
    conclude(report, Format::Text, console)
}

pub(super) const APPROVE: CommandSpec = CommandSpec {
    operand: Operand::One("KEY"),
    about: "KEY is the fingerprint that `quorate join` printed on a node that was invited\n\
            with --manual: SHA256: and 64 digits. The node with exactly this key gets the\n\
            role in its invitation when it is up to date.",
    exits: EDITING,
    examples: "quorate approve \\\n  \
         SHA256:4fa30a89e1ece90deaf2ee1fd3999bd194761198c429b8452155951c763baf05",
    ..spec("approve", Control, "approve the key of an invited node", approve)
};

fn approve(args: &mut Args) -> Parsed {
    let pin = fingerprint(args)?;
    action(move |paths, console| {
        let report = edited(&paths.socket, |current| {
            let member = current.document.config.members.all().find(|member| member.pin == pin);
            let awaiting_approval = current.document.pending.newcomers.iter().find(|newcomer| {
                !newcomer.is_approved && member.is_some_and(|member| member.id == newcomer.id)
            });

            match (member, awaiting_approval) {
                // Removing the `approval` key from the node's entry approves the node.
                (Some(_), Some(newcomer)) => {
                    Ok(vec![YamlEdit::of_node(&newcomer.id, "approval", None)])
                }
                // The node already votes, so there is nothing to change.
                (Some(member), None) if member.votes() => Ok(Vec::new()),
                (Some(member), None) => {
                    let message =
                        format!("{} has that key, but does not wait for approval", member.id);
                    Err(Failure::new(Exit::No, message))
                }
                (None, _) => {
                    let message = "no node of this cluster has that key: compare it with the one that \
                               quorate join printed on that machine";
                    Err(Failure::new(Exit::No, message.to_owned()))
                }
            }
        })?;

        conclude(report, Format::Text, console)
    })
}

/// Parses the KEY operand, a key fingerprint with or without the prefix `SHA256:`.
fn fingerprint(args: &mut Args) -> Result<Pin, UsageError> {
    let Some(word) = args.operands.pop() else {
        return Err(args.error("KEY is missing: the one that quorate join printed on that node"));
    };

    let word = word.to_string_lossy();
    let digits = word.trim_prefix("SHA256:");
    Pin::from_hex(digits).ok_or_else(|| {
        let word = word.escape_debug();
        args.error(format!("`{word}` is not a key: use SHA256: and all 64 digits of 0-9 a-f"))
    })
}
