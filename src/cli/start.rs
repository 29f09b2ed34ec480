//! The `--start` option of `init` and `join`. It sets up the node, starts the daemon through the
//! init system, and waits until the node has its role in the cluster.
//!
//! Anything that would prevent the init system from starting the daemon is checked first, so that a
//! join token is not used up by an attempt that cannot succeed.

use core::time::Duration;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use quorate_client::client::{self, ANSWER_LIMIT};
use quorate_protocol::status::CurrentRole;
use quorate_settings::cluster::parse_agreed;
use quorate_settings::names;
use quorate_settings::paths::{Paths, SYSTEM_CONFIG, SYSTEM_SOCKET, SYSTEM_STATE_DIR};
use quorate_setup::init::own_address;
use quorate_system::clock::{Stopwatch, pause};
use quorate_system::failure::{Exit, Failure};
use quorate_wire::codes::Code;
use quorate_wire::control::StatusReport;
use quorate_wire::findings::Finding;
use quorate_wire::services::ServiceProblem;

use crate::daemon_init::{DaemonInit, OwnService};
use crate::init_service::{self, DAEMON, InitService};
use crate::terminal::console::{Console, Outcome};

/// How long to wait for the daemon's first status reply. If the daemon has failed before, the init
/// system may delay its start. runit does so for 30 s.
const ANSWERS_WITHIN: Duration = Duration::from_secs(40);
/// How long to wait for the running daemon to find a master and take its role.
const SETTLES_WITHIN: Duration = Duration::from_mins(1);
const POLL_EVERY: Duration = Duration::from_millis(100);
/// The recommended minimum number of voters. Three voters tolerate the loss of one.
const VOTERS_WANTED: usize = 3;

/// Returns the init system's service for the daemon, after checking that the service can run the
/// node at `paths`.
///
/// `set_up` is the command that sets up the node without `--start`. Error messages suggest it.
pub(super) fn daemon_service(paths: &Paths, set_up: &str) -> Result<InitService, Failure> {
    let refuse = |exit, why: String| Failure::new(exit, format!("nothing was changed: {why}"));
    let by_hand =
        format!("Without --start: run `{set_up}`, then keep `quorate serve` running yourself");

    if !rustix::process::geteuid().is_root() {
        return Err(refuse(Exit::Permission, format!("--start needs root: use sudo.\n{by_hand}")));
    }

    // The init system always starts the daemon with the system-wide paths. Fail if the user has
    // specified any other path.
    let places = [
        (&paths.config, SYSTEM_CONFIG),
        (&paths.state_dir, SYSTEM_STATE_DIR),
        (&paths.socket, SYSTEM_SOCKET),
    ];
    let overridden = places.iter().find(|(given, system)| given.path != Path::new(system));
    if let Some((given, system)) = overridden {
        let why = format!("the service uses {system}: leave out {}.\n{by_hand}", given.origin);
        return Err(refuse(Exit::Config, why));
    }

    if let DaemonInit::Own(OwnService { name, .. }) = DaemonInit::find() {
        let why = format!(
            "the service {name} runs the daemon on this machine, and --start would enable the \
             service {DAEMON} beside it.\nRun `{set_up}` without --start, then start {name}"
        );
        return Err(refuse(Exit::Config, why));
    }

    if let Some(service) = InitService::find(DAEMON) {
        return Ok(service);
    }

    let Some(init) = init_service::running_init() else {
        let why = format!("neither systemd, OpenRC nor runit is running.\n{by_hand}");
        return Err(refuse(Exit::Unreachable, why));
    };

    let init = init.word();
    let program = std::env::current_exe().unwrap_or("PROGRAM".into());
    let why = format!(
        "{init} has no service {DAEMON}. Install it, then repeat this command:\n  quorate \
         init-files {init} --root / --binary {}",
        program.display()
    );
    Err(refuse(Exit::Unreachable, why))
}

/// Runs `set_up`, starts the daemon, and waits until the node has its role. Fails if the daemon
/// does not belong to `cluster`, which is a cluster name or id.
pub(super) fn start(
    service: InitService,
    paths: &Paths,
    cluster: &str,
    set_up: &dyn Fn() -> Result<(), Failure>,
    console: &mut Console<'_>,
) -> Outcome {
    let unfinished = |why: String| {
        let message = format!(
            "this node is set up, but {why}\nSee {}, then repeat this command",
            service.log()
        );
        Failure::new(Exit::TryAgain, message)
    };

    // If an earlier attempt has already set up the node and started the daemon, the state file
    // belongs to the daemon's user. Skip `set_up` in that case, because root must not open the file
    // once another user owns it.
    let state = Path::new(SYSTEM_STATE_DIR).join("state").metadata();
    let is_owned_by_daemon = state.is_ok_and(|state| state.uid() != 0);
    if !is_owned_by_daemon {
        set_up()?;
    }

    // Start the daemon, and wait for any status reply.
    service.enable().map_err(unfinished)?;
    let report = await_status(paths, ANSWERS_WITHIN, &|_| true).map_err(unfinished)?;

    let StatusReport { cluster: name, cluster_id: id, .. } = &report;
    if cluster != name && cluster != id {
        let message = format!("this node belongs to cluster {name} ({id}), not to {cluster}");
        return Err(Failure::new(Exit::CannotCreate, message));
    }
    console.note("the daemon is running, and will start at boot");

    let report = await_role(paths, console).map_err(unfinished)?;
    print_outcome(paths, &report, console)
}

/// Waits until the node has its role, and returns its status. If the master delays the promotion
/// until an earlier lease has ended (R304), says so, and does not count that time.
fn await_role(paths: &Paths, console: &mut Console<'_>) -> Result<StatusReport, String> {
    let is_settled_or_delayed = |it: &StatusReport| is_settled(it) || lease_notice(it).is_some();
    let mut has_explained = false;
    loop {
        let report = await_status(paths, SETTLES_WITHIN, &is_settled_or_delayed)?;
        if is_settled(&report) {
            return Ok(report);
        }

        if !has_explained && let Some(notice) = lease_notice(&report) {
            console.note(&notice.message);
            has_explained = true;
        }
        pause(POLL_EVERY);
    }
}

/// Returns the master's notice that new nodes get no vote until an earlier lease has ended.
fn lease_notice(report: &StatusReport) -> Option<&Finding> {
    report.findings.iter().find(|finding| finding.is_about(Code::NodeJoining, "lease"))
}

/// Polls the daemon until its status satisfies `is_wanted`, and returns that status. If `limit`
/// expires first, returns the reason why the last attempt failed.
fn await_status(
    paths: &Paths,
    limit: Duration,
    is_wanted: &dyn Fn(&StatusReport) -> bool,
) -> Result<StatusReport, String> {
    let began = Stopwatch::start();
    loop {
        let why = match client::status(&paths.socket, ANSWER_LIMIT) {
            Ok(report) if is_wanted(&report) => return Ok(report),
            Ok(report) => {
                format!("not ready: {}", report.summary.map_or(report.reason, |it| it.text))
            }
            Err(error) => format!("not running: {error}"),
        };

        if began.left_of(limit).is_zero() {
            return Err(why);
        }
        pause(POLL_EVERY);
    }
}

/// Returns whether the command can stop waiting after it has started the daemon. It can stop in two
/// cases: the node knows a master and has its final role, or the node is waiting for an operator's
/// approval.
fn is_settled(report: &StatusReport) -> bool {
    match report.newcomers.iter().find(|it| it.id == report.node) {
        // This node has joined, but does not have its final role yet. If it is approved, it will be
        // promoted soon, so keep waiting. Otherwise it needs an operator's approval first, so stop
        // waiting.
        Some(newcomer) => !newcomer.approved,
        None => {
            // The role `Winner` means that this node has been elected, but does not act as master
            // yet.
            let has_master = report.master.is_some() && report.role != CurrentRole::Winner;
            // Also wait for the end of the quiet period: the time after the daemon's start in which
            // the node does not vote.
            let is_quiet = report.quiet_left_ms.is_some();
            let has_pending_edit = report.accepted != report.committed;
            has_master && !is_quiet && !has_pending_edit
        }
    }
}

/// Prints the node's role in the cluster, and suggests the next command to run.
fn print_outcome(paths: &Paths, report: &StatusReport, console: &mut Console<'_>) -> Outcome {
    let StatusReport { node, cluster, .. } = report;
    let config = parse_agreed(&client::committed(&paths.socket)?.body, "cluster.yaml")
        .map_err(|problem| Failure::new(Exit::BadData, problem.to_string()))?;
    let own = config.members.all().find(|member| member.id.as_str() == node);
    let own = own.ok_or_else(|| {
        let message = format!("{node} was removed from {cluster}: run `quorate init --renew`");
        Failure::new(Exit::CannotCreate, message)
    })?;

    let role = if report.role == CurrentRole::Master { "master" } else { names::of_role(own.role) };
    let voters = config.members.voters().count();

    // Suggest the most urgent next step. If this node is still in `newcomers`, it needs an
    // operator's approval: the caller has waited long enough for an approved node to be promoted.
    let with_files = report.services.iter().filter(|it| !it.is_from_command_line());
    let mut placements = with_files.flat_map(|it| &it.nodes);
    let lacks_services =
        placements.any(|it| it.node == *node && it.problem == Some(ServiceProblem::Missing));
    let next = match report.newcomers.iter().find(|it| it.id == *node) {
        Some(_) => format!("on another node: quorate approve SHA256:{}", own.pin),
        None if lacks_services => {
            "`quorate service pull`, to copy the services to this node".to_owned()
        }
        None if voters < VOTERS_WANTED => {
            "`quorate invite` for one more machine; three survive the loss of one".to_owned()
        }
        None => "`quorate service add`, `quorate contact add`, `quorate check add`".to_owned(),
    };

    let voters = names::count(voters, "voter");
    let address = own.address.to_string();
    if own_address::is_foreign(&address) {
        console.note(&format!(
            "warning: {address} is not an address of this machine. Unless it is forwarded here, \
             correct `advertise` in {SYSTEM_CONFIG}, restart the daemon, and run `quorate node set \
             {node} address=ADDRESS:PORT`"
        ));
    }

    console.print(&format!(
        "{node} at {address}: {role} of {cluster}, which has {voters}\nnext: {next}\n"
    ))?;
    Ok(Exit::Done)
}
