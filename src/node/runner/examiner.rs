//! The thread `examiner`: gathers the evidence about services that no event announces, again and
//! again (R265, R266).
//!
//! | question | on |
//! |---|---|
//! | Are the units, programs and users of each service there? | every node |
//! | Would the next start of the runner find the files that are in force? | every node |
//! | Which machines answer for the addresses of each service? | followers |
//!
//! A result counts once two examinations in a row have had it, so an upgrade that replaces a
//! program and a failover in progress are no findings.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crossbeam_channel::{Sender, bounded};
use quorate_config::settings::service::Service;
use quorate_config::wire::services::{
    AddressAnswers, RunnerExamination, RunnerReport, ServiceState, Situation,
};
use quorate_protocol::text::one_line;
use quorate_supervisor::child_limits;
use quorate_system::poll::{Deadline, Waker};
use quorate_system::thread::{lock, spawn};

use crate::probes::schedule;
use crate::runner::examination::{self, InForce};
use crate::runner::files::{self, FilePlaces};
use crate::runner::outside_view;

const EXAMINE_EVERY: Duration = Duration::from_secs(15);
/// The same while a result is new, or a repair is awaited.
const EXAMINE_SOONER: Duration = Duration::from_secs(3);
/// An examination that takes this long hangs, as on a dead network file system.
const FINISH_WITHIN: Duration = Duration::from_secs(60);
const TEXT_BYTES_MAX: usize = 250;

/// What is examined.
#[derive(Clone, PartialEq, Debug, Default)]
struct Subject {
    in_force: InForce,
    stopped: BTreeSet<String>,
    follows: Option<(u64, String)>,
    /// Counts the readings of the files.
    readings: u64,
}

#[derive(Debug, Default)]
struct Shared {
    subject: Subject,
    confirmed: RunnerExamination,
    /// Set while an examination runs.
    overdue: Option<Deadline>,
}

/// The handle of the thread, which ends with it.
#[derive(Debug)]
pub(super) struct Examiner {
    shared: Arc<Mutex<Shared>>,
    requests: Sender<()>,
}

impl Examiner {
    /// `waker` is woken when the results have changed.
    pub(super) fn start(places: FilePlaces, waker: Arc<Waker>) -> io::Result<Self> {
        let shared = Arc::<Mutex<Shared>>::default();
        let (requests, received) = bounded(1);
        let own = Arc::clone(&shared);
        spawn("examiner", move || {
            child_limits::restore_priority();
            let mut last = RunnerExamination::default();
            schedule::repeat(&received, || examine_again(&own, &places, &mut last, &waker));
        })?;
        Ok(Self { shared, requests })
    }

    /// The files have been read.
    pub(super) fn define(&self, services: Vec<Arc<Service>>) {
        self.change(|it| (it.in_force.services, it.readings) = (services, it.readings + 1));
    }

    pub(super) fn follow(&self, situation: &Situation) {
        self.change(|it| {
            it.in_force.members.clone_from(&situation.members);
            it.stopped.clone_from(&situation.stopped);
            it.follows.clone_from(&situation.follows);
        });
    }

    /// Forgets the results that the change outdates.
    fn change(&self, change: impl FnOnce(&mut Subject)) {
        let Shared { subject, confirmed, .. } = &mut *lock(&self.shared);
        let old = subject.clone();
        change(subject);
        if *subject == old {
            return;
        }
        confirmed.defects.retain(|name, _| subject.running(name) == old.running(name));
        confirmed.unloaded.retain(|_, _| subject.readings == old.readings);
        confirmed.answers.clear();
        // One slot is enough: the next examination begins after all requests so far.
        self.requests.try_send(()).ok();
    }

    pub(super) fn results(&self) -> RunnerExamination {
        let shared = lock(&self.shared);
        let is_overdue = shared.overdue.is_some_and(Deadline::has_passed);
        RunnerExamination { is_overdue, ..shared.confirmed.clone() }
    }
}

/// Makes each defect an obstacle, so that the election knows of it. This is not for a master: a
/// service that is running does not need its program again, and is not interrupted for that.
pub(super) fn object_to_defects(report: &mut RunnerReport) {
    for (name, why) in &report.examination.defects {
        let service = report.services.get_mut(name);
        let waiting =
            service.filter(|it| matches!(it.state, ServiceState::Idle | ServiceState::Backup));
        if let Some(service) = waiting {
            service.obstacle.get_or_insert_with(|| why.clone());
            // A defect is true now, so it rules the node out, which a failed run does not.
            service.has_failed_run = false;
        }
    }
}

impl Subject {
    /// The services that a master runs.
    fn all_running(&self) -> impl Iterator<Item = &Service> {
        self.in_force.services.iter().map(|it| &**it).filter(|it| !self.stopped.contains(&it.name))
    }

    fn running(&self, name: &str) -> Option<&Service> {
        self.all_running().find(|it| it.name == name)
    }

    fn examine(&self, places: &FilePlaces) -> RunnerExamination {
        let defect = |it: &Service| {
            Some((it.name.clone(), one_line(&examination::defect(it)?, TEXT_BYTES_MAX)))
        };
        let (answers, network_error) = match self.ask_network() {
            Ok(answers) => (answers, None),
            Err(error) => (Vec::new(), Some(error.to_string())),
        };
        RunnerExamination {
            defects: self.all_running().filter_map(defect).collect(),
            unloaded: self.unloaded_files(places),
            answers,
            network_error,
            is_overdue: false,
        }
    }

    fn ask_network(&self) -> io::Result<Vec<AddressAnswers>> {
        let Some((term, master)) = &self.follows else { return Ok(Vec::new()) };
        let listed = self.in_force.members.get(master).and_then(|it| it.parse().ok());
        let master: Option<IpAddr> = listed.map(|it: SocketAddr| it.ip());
        outside_view::ask(self.all_running(), *term, master)
    }

    /// The files that are not what is in force, each with the mistake that a reload would find.
    fn unloaded_files(&self, places: &FilePlaces) -> BTreeMap<String, Option<String>> {
        let InForce { services, .. } = &self.in_force;
        let each = |why: &str| -> BTreeMap<_, _> {
            services.iter().map(|it| (it.name.clone(), Some(why.to_owned()))).collect()
        };
        let mut files = match files::load(&places.services, places.node_has_position) {
            Ok(files) => files,
            Err(why) => return each(&why),
        };
        examination::hold_back(&mut files, &self.in_force, &places.services);
        let mut unloaded = each("the file is gone");
        for (name, file) in files {
            if file.as_ref().is_ok_and(|new| services.iter().any(|old| **old == *new)) {
                unloaded.remove(&name);
            } else {
                unloaded.insert(name, file.err().map(|why| one_line(&why, TEXT_BYTES_MAX)));
            }
        }
        unloaded
    }
}

/// Returns the interval until the next examination.
fn examine_again(
    shared: &Mutex<Shared>,
    places: &FilePlaces,
    last: &mut RunnerExamination,
    waker: &Waker,
) -> Duration {
    let mut state = lock(shared);
    if state.subject.readings == 0 {
        return EXAMINE_EVERY;
    }
    state.overdue = Some(Deadline::after(FINISH_WITHIN));
    let subject = state.subject.clone();
    drop(state);
    let found = subject.examine(places);
    let mut state = lock(shared);
    state.overdue = None;
    if state.subject != subject {
        return Duration::ZERO;
    }
    let confirmed = common(&found, last);
    let awaits_repair = !found.defects.is_empty() || found.answers.iter().any(|it| it.is_suspect());
    let pause = if awaits_repair || confirmed != found { EXAMINE_SOONER } else { EXAMINE_EVERY };
    if state.confirmed != confirmed {
        state.confirmed = confirmed;
        waker.wake();
    }
    *last = found;
    pause
}

/// The results of `new` that `old` has too. A text may differ, as by the number of a process.
fn common(new: &RunnerExamination, old: &RunnerExamination) -> RunnerExamination {
    let mut both = new.clone();
    both.defects.retain(|name, _| old.defects.contains_key(name));
    both.unloaded.retain(|name, _| old.unloaded.contains_key(name));
    both.answers.retain(|it| old.answers.contains(it));
    both.network_error.take_if(|_| old.network_error.is_none());
    both
}
