//! `--start` of `init` and `join`: sets the node up, has the init start it, and waits until it has
//! its place in the cluster. What would keep the init from starting it is found out first, so that
//! no token is spent in vain.

use core::time::Duration;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use quorate_config::settings::cluster::parse_agreed;
use quorate_config::settings::names;
use quorate_config::settings::paths::{Paths, SYSTEM_CONFIG, SYSTEM_SOCKET, SYSTEM_STATE_DIR};
use quorate_config::wire::control::StatusReport;
use quorate_config::wire::services::ServiceProblem;
use quorate_node::setup::init::own_address;
use quorate_protocol::status::CurrentRole;
use quorate_system::clock::{Stopwatch, pause};
use quorate_system::failure::{Exit, Failure};

use crate::client::{self, ANSWER_LIMIT};
use crate::init_service::{self, DAEMON, InitService};
use crate::terminal::console::{Console, Outcome};

/// The init may be in its pause after an earlier failure, which is 30 s under runit.
const ANSWERS_WITHIN: Duration = Duration::from_secs(40);
const SETTLES_WITHIN: Duration = Duration::from_secs(60);
const POLL_EVERY: Duration = Duration::from_millis(100);
/// So many voters survive the loss of one.
const VOTERS_WANTED: usize = 3;

/// The service that will run the node at `paths`. `by_hand` sets the node up without an init.
pub(super) fn daemon_service(paths: &Paths, by_hand: &str) -> Result<InitService, Failure> {
    let refuse = |exit, why: String| Failure::new(exit, format!("nothing was changed: {why}"));
    let by_hand =
        format!("Without --start: run `{by_hand}`, then keep `quorate serve` running yourself");
    if !rustix::process::geteuid().is_root() {
        return Err(refuse(Exit::Permission, format!("--start needs root: use sudo.\n{by_hand}")));
    }
    let places = [
        (&paths.config, SYSTEM_CONFIG),
        (&paths.state_dir, SYSTEM_STATE_DIR),
        (&paths.socket, SYSTEM_SOCKET),
    ];
    if let Some((ours, its)) = places.iter().find(|(ours, its)| ours.path != Path::new(its)) {
        let why = format!("the service uses {its}: leave out {}.\n{by_hand}", ours.origin);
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

/// Runs `set_up`, starts the daemon and waits for it. `cluster` is the name or the id of the
/// cluster that it has to be in.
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
    // The service may have given the state to another user; then root does not open it.
    let state = Path::new(SYSTEM_STATE_DIR).join("state").metadata();
    if !state.is_ok_and(|state| state.uid() != 0) {
        set_up()?;
    }
    service.enable().map_err(unfinished)?;
    let report = await_status(paths, ANSWERS_WITHIN, &|_| true).map_err(unfinished)?;
    let StatusReport { cluster: name, cluster_id: id, .. } = &report;
    if cluster != name && cluster != id {
        let message = format!("this node belongs to cluster {name} ({id}), not to {cluster}");
        return Err(Failure::new(Exit::CannotCreate, message));
    }
    console.note("the daemon is running, and will start at boot");
    let report = await_status(paths, SETTLES_WITHIN, &is_settled).map_err(unfinished)?;
    print_outcome(paths, &report, console)
}

/// The first status that is wanted, or the reason why there was none in time.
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

/// Whether the node has a master and its role, or needs a person for that.
fn is_settled(report: &StatusReport) -> bool {
    match report.newcomers.iter().find(|it| it.id == report.node) {
        Some(newcomer) => !newcomer.approved,
        None => {
            let has_master = report.master.is_some() && report.role != CurrentRole::Winner;
            has_master && report.quiet_left_ms.is_none() && report.accepted == report.committed
        }
    }
}

/// What the node is now, and what to type next.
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
    let mut placements = report.services.iter().flat_map(|it| &it.nodes);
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
