//! The `examiner` thread, which periodically checks the services for problems that the runner would
//! not be notified of (R265, R266).
//!
//! | question | checked on |
//! |---|---|
//! | Are the units, programs and users of each service installed? | every node |
//! | Do the service files on disk still match the loaded definitions? | every node |
//! | Which machines answer for the addresses of each service? | followers |
//!
//! A result is reported only after two consecutive examinations have produced it. This avoids false
//! alarms while a package upgrade replaces a program, or while a failover is in progress.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crossbeam_channel::{Sender, bounded};
use quorate_health::schedule;
use quorate_protocol::text::one_line;
use quorate_settings::service::Service;
use quorate_supervisor::child_limits;
use quorate_system::poll::{Deadline, Waker};
use quorate_system::thread::{lock, spawn};
use quorate_wire::services::{
    AddressAnswers, RunnerExamination, RunnerReport, ServiceState, Situation,
};

use crate::examination::{self, InForce};
use crate::files::{self, ServiceSources};
use crate::outside_view;

/// The normal interval between two examinations.
const EXAMINE_EVERY: Duration = Duration::from_secs(15);
/// The shorter interval between examinations. It applies while a result still needs a second
/// examination to confirm it, or while a problem is waiting to be fixed.
const EXAMINE_SOONER: Duration = Duration::from_secs(3);
/// An examination that takes longer than this is reported as stuck, as can happen on a dead network
/// file system.
const FINISH_WITHIN: Duration = Duration::from_mins(1);
/// The maximum length of a message in the results.
pub(super) const TEXT_BYTES_MAX: usize = 250;

/// The input of an examination: the loaded services and this node's role.
#[derive(Clone, PartialEq, Debug, Default)]
struct Subject {
    /// The loaded services, which `define` sets, and the members, which `follow` sets. `is_master`
    /// stays false even on the master, so a changed file is always examined as if the service's
    /// volumes were not mounted.
    in_force: InForce,
    /// The names of the services that are stopped on purpose.
    stopped: BTreeSet<String>,
    /// The current term and the master's name, if this node is a follower.
    follows: Option<(u64, String)>,
    /// The addresses that the master has for the service of the command line.
    main_addresses: Vec<IpAddr>,
    /// The number of times that the runner has read the service files.
    load_count: u64,
}

/// The state that the examiner thread shares with the runner's main thread.
#[derive(Debug, Default)]
struct Shared {
    subject: Subject,
    /// The confirmed results: those that the last two examinations have both produced.
    /// `examine_again` replaces them, and `Examiner::change` drops the outdated ones.
    confirmed: RunnerExamination,
    /// The time at which the current examination counts as stuck, or `None` if no examination is
    /// running.
    overdue: Option<Deadline>,
}

/// The handle of the examiner thread. The thread exits when the handle is dropped.
#[derive(Debug)]
pub(super) struct Examiner {
    shared: Arc<Mutex<Shared>>,
    /// A message on this channel starts an examination at once.
    requests: Sender<()>,
}

impl Examiner {
    /// Starts the thread. It triggers `waker` whenever the results change.
    pub(super) fn start(sources: ServiceSources, waker: Arc<Waker>) -> io::Result<Self> {
        let shared = Arc::<Mutex<Shared>>::default();
        let (requests, received) = bounded(1);

        let thread_state = Arc::clone(&shared);
        spawn("examiner", move || {
            child_limits::restore_priority();
            let mut last = RunnerExamination::default();
            schedule::repeat(&received, || {
                examine_again(&thread_state, &sources, &mut last, &waker)
            });
        })?;

        Ok(Self { shared, requests })
    }

    /// Sets the services to examine. Called each time the runner has read the service files.
    pub(super) fn define(&self, services: Vec<Arc<Service>>) {
        self.change(|subject| {
            subject.in_force.services = services;
            subject.load_count += 1;
        });
    }

    /// Stores what the daemon has last reported: the cluster's members, the stopped services, and
    /// the master that this node follows.
    pub(super) fn follow(&self, situation: &Situation) {
        self.change(|subject| {
            subject.in_force.members.clone_from(&situation.members);
            subject.stopped.clone_from(&situation.stopped);
            subject.follows.clone_from(&situation.follows);
            let addresses = situation.main_addresses.iter();
            subject.main_addresses = addresses.filter_map(|it| it.parse().ok()).collect();
        });
    }

    /// Lets `change` modify the input of the examinations (`Subject`). If the input has really
    /// changed, drops the outdated results and requests a new examination.
    fn change(&self, change: impl FnOnce(&mut Subject)) {
        let Shared { subject, confirmed, .. } = &mut *lock(&self.shared);
        let old = subject.clone();
        change(subject);
        if *subject == old {
            return;
        }

        // Drop the results that the change may have made outdated:
        //
        // - the problems of the services that have changed;
        // - after a reload, the list of files that were changed but not yet loaded;
        // - all replies about who has the services' addresses on the network.
        confirmed.defects.retain(|name, _| subject.running(name) == old.running(name));
        if subject.load_count != old.load_count {
            confirmed.unloaded.clear();
        }
        confirmed.answers.clear();

        // If the channel is full, an examination is already pending, and it will see this change
        // too.
        self.requests.try_send(()).ok();
    }

    pub(super) fn results(&self) -> RunnerExamination {
        let shared = lock(&self.shared);
        let is_overdue = shared.overdue.is_some_and(Deadline::has_passed);
        RunnerExamination { is_overdue, ..shared.confirmed.clone() }
    }
}

/// Copies each problem that the examination has found (a *defect*), such as a missing program, to
/// the `obstacle` field of its service. That field makes the election avoid this node.
///
/// Do not call this on the master. A running service keeps working without its program files, and
/// must not be interrupted because one is missing.
pub(super) fn report_defects_as_obstacles(report: &mut RunnerReport) {
    for (name, why) in &report.examination.defects {
        let Some(service) = report.services.get_mut(name) else { continue };
        let is_standing_by = matches!(service.state, ServiceState::Idle | ServiceState::Backup);
        if is_standing_by {
            service.obstacle.get_or_insert_with(|| why.clone());
            // While `has_failed_run` is set, the obstacle counts only as an earlier failure of the
            // service, and the node can still become master. A node that lacks a program, for
            // example, must not become master, so clear the flag.
            service.has_failed_run = false;
        }
    }
}

impl Subject {
    /// Returns the services that a master would run, which are all services that are not stopped on
    /// purpose.
    fn all_running(&self) -> impl Iterator<Item = &Service> {
        self.in_force
            .services
            .iter()
            .map(|service| &**service)
            .filter(|service| !self.stopped.contains(&service.name))
    }

    fn running(&self, name: &str) -> Option<&Service> {
        self.all_running().find(|service| service.name == name)
    }

    fn examine(&self, sources: &ServiceSources) -> RunnerExamination {
        let named_defect = |service: &Service| {
            let why = examination::defect(service)?;
            Some((service.name.clone(), one_line(&why, TEXT_BYTES_MAX)))
        };
        let (answers, network_error) = match self.ask_network() {
            Ok(answers) => (answers, None),
            Err(error) => (Vec::new(), Some(error.to_string())),
        };

        RunnerExamination {
            defects: self.all_running().filter_map(named_defect).collect(),
            unloaded: self.unloaded_files(sources),
            answers,
            network_error,
            is_overdue: false,
        }
    }

    /// Finds out which machines on the local network are using the addresses of the services.
    /// Returns an empty list unless this node is a follower.
    fn ask_network(&self) -> io::Result<Vec<AddressAnswers>> {
        let Some((term, master)) = &self.follows else { return Ok(Vec::new()) };

        // The master's IP address is unknown if cluster.yaml lists a host name.
        let listed = self.in_force.members.get(master);
        let master_address = listed.and_then(|address| address.parse::<SocketAddr>().ok());
        let master_ip: Option<IpAddr> = master_address.map(|address| address.ip());
        outside_view::ask(self.all_running(), &self.main_addresses, *term, master_ip)
    }

    /// Returns the services whose file on disk differs from the loaded definition, by name. Each
    /// value is the error that a reload would report for the file, or `None` if the changed file is
    /// valid.
    fn unloaded_files(&self, sources: &ServiceSources) -> BTreeMap<String, Option<String>> {
        let InForce { services, .. } = &self.in_force;
        let all_with_error = |why: &str| -> BTreeMap<_, _> {
            services.iter().map(|service| (service.name.clone(), Some(why.to_owned()))).collect()
        };

        let mut files = match files::load(sources) {
            Ok(files) => files,
            Err(why) => return all_with_error(&why),
        };
        examination::hold_back(&mut files, &self.in_force, &sources.directory);

        // Start with the error "the file is gone" for every loaded service. The loop removes or
        // replaces that entry for each file that exists.
        let mut unloaded = all_with_error("the file is gone");
        for (name, file) in files {
            let is_loaded = file.as_ref().is_ok_and(|new| services.iter().any(|old| **old == *new));
            if is_loaded {
                unloaded.remove(&name);
            } else {
                unloaded.insert(name, file.err().map(|why| one_line(&why, TEXT_BYTES_MAX)));
            }
        }

        unloaded
    }
}

/// Runs one examination, and returns the interval until the next one. A result is published only if
/// the previous examination, whose results are in `last`, has produced it too.
fn examine_again(
    shared: &Mutex<Shared>,
    sources: &ServiceSources,
    last: &mut RunnerExamination,
    waker: &Waker,
) -> Duration {
    let mut state = lock(shared);
    // There is nothing to examine until the runner has read the service files.
    if state.subject.load_count == 0 {
        return EXAMINE_EVERY;
    }

    state.overdue = Some(Deadline::after(FINISH_WITHIN));
    let subject = state.subject.clone();
    drop(state);

    let found = subject.examine(sources);

    let mut state = lock(shared);
    state.overdue = None;
    // If the services or this node's role have changed during the examination, the results are
    // outdated. Examine again at once.
    if state.subject != subject {
        return Duration::ZERO;
    }

    let confirmed = common_results(&found, last);
    let awaits_repair =
        !found.defects.is_empty() || found.answers.iter().any(|answers| answers.is_suspect());
    let has_unconfirmed = confirmed != found;
    let pause = if awaits_repair || has_unconfirmed { EXAMINE_SOONER } else { EXAMINE_EVERY };

    if state.confirmed != confirmed {
        state.confirmed = confirmed;
        waker.wake();
    }
    *last = found;
    pause
}

/// Returns the results in `new` that `old` contains too. Messages are not compared, because they
/// can contain details that vary, such as a process id.
fn common_results(new: &RunnerExamination, old: &RunnerExamination) -> RunnerExamination {
    let mut both = new.clone();
    both.defects.retain(|name, _| old.defects.contains_key(name));
    both.unloaded.retain(|name, _| old.unloaded.contains_key(name));
    both.answers.retain(|answers| old.answers.contains(answers));
    if old.network_error.is_none() {
        both.network_error = None;
    }
    both
}
