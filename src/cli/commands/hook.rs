//! `quorate hook test NAME` shows exactly how a hook would be run, and then runs it once in the
//! foreground.
//!
//! The command never runs a program that the daemon would refuse to run. Running a hook that does
//! not match this node's current role, such as `master` on a follower, requires `--force`.

use std::ffi::OsString;
use std::path::Path;

use quorate_client::client::{self, ANSWER_LIMIT, Client, ClientError};
use quorate_client::input;
use quorate_node::hooks::context::{HookContext, HookRole};
use quorate_protocol::signal::killed_by;
use quorate_protocol::status::CurrentRole;
use quorate_settings::duration;
use quorate_settings::hooks::{HookName, Hooks};
use quorate_settings::node::{self, NodeSettings};
use quorate_settings::paths::Paths;
use quorate_settings::suggest::nearest;
use quorate_supervisor::child_limits::ChildLimits;
use quorate_supervisor::oneshot::{self, ExitStatus, OneShot, Output};
use quorate_system::failure::{Exit, Failure};
use quorate_system::installation::with_paths;
use quorate_system::{sandbox, trusted_path};
use quorate_wire::control::StatusReport;

use crate::args::{Args, UsageError};
use crate::command::CommandGroup::{Configure, Internal};
use crate::command::{CommandSpec, OUTPUT_FAILED, Operand, Parsed, action, spec, switch};
use crate::terminal::console::{Console, Outcome};

/// The example event that is passed to the `event` hook in a test.
const EXAMPLE_EVENT: &str = "elected";

/// The internal command that the daemon starts as its hook supervisor.
pub(super) const GUARD: CommandSpec = CommandSpec {
    operand: Operand::Trailing("LOCK"),
    ..spec("guard", Internal, "supervise the hooks of a daemon", guard)
};

fn guard(args: &mut Args) -> Parsed {
    let argv = std::mem::take(&mut args.operands);
    action(move |_, _| Ok(quorate_supervisor::hooks::run(&argv)))
}

pub(super) const TEST: CommandSpec = CommandSpec {
    operand: Operand::One("NAME"),
    flags: &[
        switch("dry-run", "only show how it would be run"),
        switch("force", "run it although this node has another role"),
    ],
    about: "NAME is a hook, such as master or fence. The command shows the program, its\n\
            checks, arguments, environment, standard input and timeout. Then it really\n\
            runs the hook once, in the foreground.\n\n\
            If the daemon is running, the values come from the daemon. If you are root,\n\
            the hook then also gets the daemon's user, capabilities and view of the files.\n\
            Without --force, `master` runs only on the master, `backup` and `no_quorum`\n\
            only on the other nodes, and `fence` does not run.",
    exits: &[
        (1, "the hook failed, or would be refused; see the message"),
        (66, "node.yaml does not exist"),
        OUTPUT_FAILED,
        (78, "node.yaml is invalid, or has no such hook"),
        (107, "this node has another role, or an unknown one: see --force"),
        (124, "the hook exceeded its timeout, and was killed"),
    ],
    examples: "quorate hook test master --dry-run",
    ..spec(
        "hook test",
        Configure,
        "print a hook's exact command and environment, then run it",
        parse,
    )
};

fn parse(args: &mut Args) -> Parsed {
    let (name, mode) = options(args)?;
    action(move |paths, console| test(name, mode, paths, console))
}

/// The mode of `quorate hook test`, as selected by its flags.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HookTest {
    /// Only shows how the hook would be run (`--dry-run`).
    Show,
    /// Runs the hook only if it matches this node's current role.
    Run,
    /// Runs the hook regardless of this node's role (`--force`).
    Force,
}

/// Parses the name of the hook and the test mode from the command line.
pub fn options(args: &mut Args) -> Result<(HookName, HookTest), UsageError> {
    let names = HookName::ALL.map(HookName::word);
    let Some(word) = args.operands.pop() else {
        return Err(args.error(format!("NAME is missing: {}", names.join(", "))));
    };
    let word = word.to_string_lossy();

    let mode = match (args.has("dry-run"), args.has("force")) {
        (true, _) => HookTest::Show,
        (false, true) => HookTest::Force,
        (false, false) => HookTest::Run,
    };

    match HookName::parse(&word) {
        Some(name) => Ok((name, mode)),
        None => {
            let suggestion = nearest(&word, names).map(|name| format!("quorate hook test {name}"));
            Err(args.error(format!("unknown hook {word}")).suggesting(suggestion))
        }
    }
}

/// Shows how the hook `name` would be run, and then runs it if `mode` allows that.
fn test(name: HookName, mode: HookTest, paths: &Paths, console: &mut Console<'_>) -> Outcome {
    let config = &paths.config.path;
    let (settings, hooks) = read_settings(config)?;
    let Some(command) = hooks.command(name) else {
        let message = format!("{} names no program for hooks.{}", config.display(), name.word());
        return Err(Failure::new(Exit::Config, message));
    };

    let status = client::status(&paths.socket, ANSWER_LIMIT);
    let context = context(name, status.as_ref().ok(), &settings, &paths.socket.path);
    let argv = context.argv(command, hooks.argv);
    let check = trusted_path::check(Path::new(&command[0]));

    let preview = Preview { name, config, hooks: &hooks, status: &status, context: &context };
    console.print(&preview.text(&argv, check.as_ref().err()))?;
    if let Err(why) = check {
        return Err(Failure::new(Exit::No, format!("it would not be run: {why}")));
    }

    match mode {
        HookTest::Show => return Ok(Exit::Done),
        HookTest::Run => check_role(name, &status)?,
        HookTest::Force => {}
    }

    copy_daemon_sandbox(paths, console)?;
    run(&argv, &context, &hooks, console)
}

/// Applies the daemon's sandbox to this process, so that a hook that would fail under the daemon
/// also fails in the test.
fn copy_daemon_sandbox(paths: &Paths, console: &mut Console<'_>) -> Result<(), Failure> {
    let daemon =
        Client::connect(&paths.socket, ANSWER_LIMIT).ok().and_then(|client| client.daemon_pid());
    let Some(pid) = daemon.filter(|pid| sandbox::may_copy(*pid)) else {
        console
            .note("the daemon's restrictions do not apply: that takes root and a running daemon");
        return Ok(());
    };

    sandbox::copy(pid).map_err(|error| {
        Failure::new(Exit::No, format!("cannot take on the daemon's restrictions: {error}"))
    })
}

fn read_settings(config: &Path) -> Result<(NodeSettings, Hooks), Failure> {
    let text = input::read(config)?;
    let settings = node::parse(&text, &config.display().to_string())
        .map_err(|problem| Failure::new(Exit::Config, problem.to_string()))?;
    let hooks = settings.hooks.clone().unwrap_or_default();
    Ok((settings, hooks))
}

/// Builds the context that is passed to the hook. It uses the daemon's `status` if there is one,
/// and example values otherwise.
fn context(
    name: HookName,
    status: Option<&StatusReport>,
    settings: &NodeSettings,
    socket: &Path,
) -> HookContext {
    let role = match name {
        HookName::Master | HookName::Check => HookRole::Master,
        HookName::Backup => HookRole::Backup,
        HookName::NoQuorum => HookRole::NoQuorum,
        HookName::Fence => HookRole::Backup,
        HookName::Event => status.map_or(HookRole::Master, role_of),
    };
    let event = if name == HookName::Event { EXAMPLE_EVENT } else { name.word() };
    let master = status.and_then(|report| report.master.as_ref());
    let is_master = role == HookRole::Master;

    HookContext {
        event: event.to_owned(),
        role,
        prev_role: None,
        node: settings.id.to_string(),
        cluster: status.map_or_else(|| "example".to_owned(), |report| report.cluster.clone()),
        cluster_id: status.map(|report| report.cluster_id.clone()).unwrap_or_default(),
        master: if is_master {
            Some(settings.id.to_string())
        } else {
            master.map(|master| master.id.clone())
        },
        master_address: master.map(|master| master.address.clone()),
        prev_master: None,
        term: status.map_or(1, |report| report.term),
        seq: 0,
        reason: None,
        lease_ms: status.and_then(|report| report.lease_left_ms),
        timestamp: quorate_supervisor::wall_text(),
        socket: std::path::absolute(socket).unwrap_or_else(|_| socket.to_owned()),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        // Only the `event` hook is told how many events were lost. In a test run, that number is 0.
        lost: (name == HookName::Event).then_some(0),
    }
}

/// Returns the role that hooks would see on the node that sent `report`.
fn role_of(report: &StatusReport) -> HookRole {
    match report.role.known() {
        Some(CurrentRole::Master) => HookRole::Master,
        _ if !report.quorum.ok => HookRole::NoQuorum,
        _ => HookRole::Backup,
    }
}

/// Checks that the hook `name` is safe to test, because a test really runs the hook.
///
/// The `master`, `backup` and `no_quorum` hooks may only be tested while this node is known to have
/// the role that they are for. The `fence` hook is always refused.
fn check_role(name: HookName, status: &Result<StatusReport, ClientError>) -> Result<(), Failure> {
    // The role is unknown (`None`) if the daemon does not answer.
    let is_master = status.as_ref().ok().map(|report| report.role == CurrentRole::Master);
    let why = match (name, is_master) {
        (HookName::Event | HookName::Check, _)
        | (HookName::Master, Some(true))
        | (HookName::Backup | HookName::NoQuorum, Some(false)) => return Ok(()),
        (HookName::Master, Some(false)) => "this node is not master",
        (HookName::Master, None) => "it is unknown whether this node is master",
        (HookName::Backup | HookName::NoQuorum, Some(true)) => "this node is master",
        (HookName::Fence, _) => "it would fence a node",
        (HookName::Backup | HookName::NoQuorum, None) => {
            "it is unknown whether this node is master"
        }
    };

    let message = format!(
        "{why}, and the hook would have its real effects: --force runs it anyway, --dry-run only \
         shows it"
    );
    Err(Failure::new(Exit::NeedsForce, message))
}

/// The information that is printed about a hook before it is run.
struct Preview<'a> {
    name: HookName,
    config: &'a Path,
    hooks: &'a Hooks,
    status: &'a Result<StatusReport, ClientError>,
    context: &'a HookContext,
}

impl Preview<'_> {
    /// Renders the preview. `words` is the hook's command line. `untrusted` is set if the daemon
    /// would refuse to run the program, and gives the reason.
    fn text(&self, words: &[OsString], untrusted: Option<&trusted_path::UntrustedPath>) -> String {
        let Self { name, config, hooks, status, context } = self;
        let facts = match status {
            Ok(report) => format!("from the daemon of {}", report.node),
            Err(error) => format!("examples: {error}"),
        };
        let file = untrusted.map_or_else(|| "ok".to_owned(), |why| format!("REFUSED: {why}"));
        let argv: Vec<_> =
            words.iter().map(|word| format!("{:?}", word.to_string_lossy())).collect();
        let stdin = context.stdin();

        let mut text = format!(
            "hook {} of {}\n  facts    {facts}\n  file     {file}\n  argv     {}\n  \
             timeout  {}; {} more tries if it fails\n  cwd      /\n  stdin    {}  environment\n",
            name.word(),
            config.display(),
            argv.join(" "),
            duration::show(hooks.timeout),
            hooks.retries,
            String::from_utf8_lossy(&stdin),
        );

        for (name, value) in context.environment() {
            text += &format!("    {name}={value}\n");
        }
        text
    }
}

/// Runs the hook with the command line `words`, and prints how it ended.
fn run(
    words: &[OsString],
    context: &HookContext,
    hooks: &Hooks,
    console: &mut Console<'_>,
) -> Outcome {
    console.note("running it now; its output follows");

    let environment = context.environment();
    let stdin = context.stdin();
    let output = Output::Shown;
    let task = OneShot {
        account: None,
        words,
        environment: &environment,
        stdin: &stdin,
        timeout: hooks.timeout,
        output,
        limits: ChildLimits::default(),
    };
    let (result, _) = oneshot::run(&task);

    let took = result.took.as_millis();
    let (exit, description) = match result.end {
        ExitStatus::Code(0) => (Exit::Done, "succeeded, with exit code 0".to_owned()),
        ExitStatus::Code(code) => (Exit::No, format!("failed, with exit code {code}")),
        ExitStatus::Signal(number) => (Exit::No, format!("failed, {}", killed_by(number))),
        ExitStatus::TimedOut => {
            let timeout = duration::show(hooks.timeout);
            (Exit::TimedOut, format!("was killed after its timeout of {timeout}"))
        }
        ExitStatus::NotStarted(why) => (Exit::No, format!("did not start: {why}")),
    };

    console.print(&format!("it {description}, after {took} ms\n"))?;
    if exit == Exit::No && sandbox::is_active() {
        console.note(&format!("if it works by hand, {}", with_paths(sandbox::REMEDY)));
    }

    // The message is empty, because the result has already been printed.
    if exit == Exit::Done { Ok(exit) } else { Err(Failure::new(exit, "")) }
}
