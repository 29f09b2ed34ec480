//! `quorate invite` and `quorate approve`: edits of the document that admit or promote a node. The
//! secret of a token is generated here, and only its hash leaves this process (H38).
//! A token is printed only after the cluster has committed the invitation.

use std::time::Duration;

use quorate_config::settings::address::Address;
use quorate_config::settings::paths::ResolvedPath;
use quorate_config::settings::pending_members::{INVITE_TTL, INVITES_MAX, Invite, parse_names};
use quorate_config::settings::suggest::nearest;
use quorate_config::settings::yaml_edit::YamlEdit;
use quorate_config::settings::{duration, names};
use quorate_config::wire::control::{EditReport, InviteReport, SCHEMA};
use quorate_config::wire::proof::kept;
use quorate_config::wire::token::{InviteId, Token};
use quorate_config::wire::words::EditVerdict;
use quorate_protocol::membership::{ClusterConfig, MemberRole};
use quorate_protocol::types::{NodeId, Pin};
use quorate_supervisor::wall_seconds;
use quorate_system::failure::{Exit, Failure};
use ring::rand::{SecureRandom, SystemRandom};

use crate::args::{Args, UsageError};
use crate::command::CommandGroup::{Control, Run};
use crate::command::{
    Access, CommandSpec, EDITING, Flag, JSON, Operand, Parsed, action, option, spec, switch,
};
use crate::edit::propose::{CurrentDocument, conclude, edited};
use crate::terminal::console::{Console, Format, Outcome};

/// Longest validity of an invitation.
const TTL_MAX: Duration = Duration::from_secs(30 * 24 * 60 * 60);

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

fn parse(args: &mut Args) -> Parsed {
    let revoked = args.text("revoke")?;
    let format = args.format();
    let makes =
        ["ttl", "role", "name", "address", "manual"].into_iter().find(|flag| args.has(flag));
    match (args.has("list"), revoked, makes) {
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
    /// How long it is valid.
    ttl: Duration,
    /// The role that the node gets.
    role: MemberRole,
    /// The nodes that it admits; if none, one of any name.
    names: Vec<NodeId>,
    /// Where the members dial it.
    address: Option<String>,
    /// Whether a person must approve its key first.
    manual: bool,
}

fn options(args: &mut Args) -> Result<InviteOptions, UsageError> {
    let ttl = args.duration("ttl", INVITE_TTL)?;
    if ttl < Duration::from_secs(1) || ttl > TTL_MAX {
        return Err(args.error("--ttl must be 1s to 30d"));
    }
    let word = args.text("role")?;
    let role = word.as_deref().map_or(Some(MemberRole::Voter), names::role).ok_or_else(|| {
        let other = word.as_deref().unwrap_or_default();
        let meant = nearest(other, names::ROLES.map(names::of_role)).map(str::to_owned);
        let error = args.error(format!("--role {other}: must be voter, witness or observer"));
        error.suggesting(meant)
    })?;
    let manual = args.has("manual");
    if manual && role == MemberRole::Observer {
        let message = "--manual controls when a node votes, but an observer never does: omit it";
        return Err(args.error(message));
    }
    let names = args.text("name")?.map_or(Ok(Vec::new()), |text| parse_names(&text));
    let names = names.map_err(|why| args.error(format!("--name {why}")))?;
    let address = args.address("address")?;
    if let Some(text) = &address {
        let problem = match Address::parse(text) {
            Err(error) => Some(error.to_string()),
            Ok(it) if !it.is_for_others() => Some("must be the address of one machine".to_owned()),
            Ok(_) if names.len() > 1 => Some("is for one node: invite each by itself".to_owned()),
            Ok(_) => None,
        };
        if let Some(problem) = problem {
            return Err(args.error(format!("--address {}: {problem}", text.escape_debug())));
        }
    }
    Ok(InviteOptions { ttl, role, names, address, manual })
}

fn invite(socket: &ResolvedPath, options: &InviteOptions, console: &mut Console<'_>) -> Outcome {
    let current = CurrentDocument::of(socket)?;
    let token = token(&current.config, options)?;
    let now = wall_seconds(Duration::ZERO);
    let InviteOptions { ttl, role, names, address, manual } = options;
    let invite = Invite {
        id: token.invite.to_string(),
        role: *role,
        until: wall_seconds(*ttl),
        secret: kept(token.cluster, token.invite, &token.secret),
        name: None,
        address: address.clone(),
        is_manual: *manual,
    };
    let additions = invite.additions(names);
    let report = edited(socket, |current| {
        let open = current.pending.invites.iter().filter(|invite| !invite.is_over(&now)).count();
        if open + additions.len() > INVITES_MAX {
            let message = format!(
                "{open} invitations are open, and the limit is {INVITES_MAX}: revoke one that is \
                 not needed (quorate invite --list, quorate invite --revoke INVITE)"
            );
            return Err(Failure::new(Exit::No, message));
        }
        let removals = current.pending.removals("", &now).into_iter();
        Ok(removals.chain(additions.iter().cloned()).collect())
    })?;
    if report.outcome != EditVerdict::Committed {
        return conclude(report, Format::Text, console);
    }
    console.print(&format!("{}\n", token.spell()))?;
    let (who, once) = match &names.iter().map(NodeId::as_str).collect::<Vec<_>>()[..] {
        [] => ("one node".to_owned(), "once"),
        [name] => (format!("node {name}"), "once"),
        several => (format!("each of {}", several.join(", ")), "once for each name"),
    };
    let then = match (role, manual) {
        (MemberRole::Observer, _) => "joins as an observer".to_owned(),
        (role, false) => format!("becomes a {} when it is up to date", names::of_role(*role)),
        (role, true) => {
            format!("becomes a {} after quorate approve of its key", names::of_role(*role))
        }
    };
    console.note(&format!(
        "invitation {}: {who} {then}. It can be used {once}, within {}\n\
         next, on that machine: quorate join TOKEN --start",
        token.invite,
        duration::show(*ttl)
    ));
    Ok(Exit::Done)
}

fn token(config: &ClusterConfig, options: &InviteOptions) -> Result<Token, Failure> {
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

fn list(socket: &ResolvedPath, format: Format, console: &mut Console<'_>) -> Outcome {
    let current = CurrentDocument::of(socket)?;
    let now = wall_seconds(Duration::ZERO);
    for invite in &current.pending.invites {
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
        let who = name.unwrap_or_else(|| "any node".to_owned());
        let who = address.as_ref().map(|address| format!("{who} at {address}")).unwrap_or(who);
        console
            .print(&format!("{id}  {who}, {}{manual}, {end} {until}\n", names::of_role(*role)))?;
    }
    if current.pending.invites.is_empty() && format == Format::Text {
        console.note("no invitation is open");
    }
    Ok(Exit::Done)
}

/// `quorate invite --revoke INVITE`.
fn revoke(socket: &ResolvedPath, id: InviteId, console: &mut Console<'_>) -> Outcome {
    let id = id.to_string();
    let now = wall_seconds(Duration::ZERO);
    let mut is_open = true;
    let report = edited(socket, |current| {
        is_open = current.pending.invites.iter().any(|invite| invite.id == id);
        Ok(if is_open { current.pending.removals(&id, &now) } else { Vec::new() })
    })?;
    let message = match is_open || report.outcome != EditVerdict::Unchanged {
        true => report.message,
        false => format!("no invitation {id} is open: it was used, or is gone. Nothing to do"),
    };
    conclude(EditReport { message, ..report }, Format::Text, console)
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
            let member = current.config.members.all().find(|member| member.pin == pin);
            let waits = current.pending.newcomers.iter().find(|newcomer| {
                !newcomer.is_approved && member.is_some_and(|member| member.id == newcomer.id)
            });
            match (member, waits) {
                (Some(_), Some(newcomer)) => {
                    Ok(vec![YamlEdit::of_node(&newcomer.id, "approval", None)])
                }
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

fn fingerprint(args: &mut Args) -> Result<Pin, UsageError> {
    let Some(word) = args.operands.pop() else {
        return Err(args.error("KEY is missing: the one that quorate join printed on that node"));
    };
    let word = word.to_string_lossy();
    let digits = word.strip_prefix("SHA256:").unwrap_or(&word);
    Pin::from_hex(digits).ok_or_else(|| {
        let word = word.escape_debug();
        args.error(format!("`{word}` is not a key: use SHA256: and all 64 digits of 0-9 a-f"))
    })
}
