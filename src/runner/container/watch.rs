//! Finds out whether this node could start the containers of a step, and whether they run by mistake
//! (R319).
//!
//! Each question to the engine starts several processes. As for a unit, it is therefore repeated only
//! when its *traces* have changed, which the runner can read itself.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_protocol::backoff::Backoff;
use quorate_protocol::runner::definition::Step;
use quorate_protocol::runner::effects::StepState;
use quorate_settings::service::Service;
use quorate_supervisor::child_limits;
use quorate_system::containers::MonitorScan;
use quorate_system::poll::{Deadline, Waker};
use quorate_system::thread::{lock, spawn};
use quorate_wire::environment;

use super::client::Patience;
use super::survey::{ContainerStep, Readiness, lacks};
use crate::examination::{may_be_on_volume, may_mount_volume};
use crate::launcher::Launcher;
use crate::step::StepHost;

/// The interval at which the traces of readiness are read.
const LOOK_EVERY: Duration = Duration::from_secs(3);
/// How long Docker's daemon may take to answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// The interval at which a question is repeated that has failed, or that has no traces.
const ASK_EVERY: Duration = Duration::from_secs(15);
/// The same while Docker does not answer, in case its socket has moved.
const ASK_RARELY: Duration = Duration::from_mins(5);
/// The pauses between attempts to fetch an image. Registries limit the rate of pulls.
const FETCH_PAUSES: Backoff = Backoff::from_secs(15, 300);

/// The thread that keeps this node ready for one step. It exits when the handle is dropped.
#[derive(Debug)]
pub(crate) struct ReadinessWatch {
    defect: Arc<Mutex<Option<String>>>,
    /// Ends the thread's waits, which also ends a pull. `None` if there is no thread.
    dropped: Option<Arc<Waker>>,
}

impl ReadinessWatch {
    /// Starts a watch for each step of `service` that has containers.
    pub(crate) fn of_service(service: &Service, host: &StepHost) -> Vec<Self> {
        let environment = environment::plain().map(|(name, value)| (name.to_owned(), value)).into();
        let mut watches = Vec::new();
        for steps in [&service.run, &service.backup] {
            // An engine that the service starts itself is down on a follower.
            let watched = steps.iter().take_while(|step| step.unit() != Some("docker"));
            for (index, step) in watched.enumerate() {
                if let Some(step) = ContainerStep::on(host, step, &environment) {
                    watches.push(Self::start(step, &steps[..index], &host.launcher));
                }
            }
        }
        watches
    }

    fn start(step: ContainerStep, earlier: &[Step], launcher: &Launcher) -> Self {
        let defect = Arc::<Mutex<Option<String>>>::default();
        let failed = |error| Some(format!("cannot watch its containers: {error}"));
        let dropped = match Waker::new() {
            Ok(waker) => Arc::new(waker),
            Err(error) => return Self { defect: Arc::new(failed(error).into()), dropped: None },
        };

        let keeper = ReadinessKeeper {
            step,
            may_follow_mount: earlier.iter().any(may_mount_volume),
            defect: Arc::clone(&defect),
            dropped: Arc::clone(&dropped),
            runner: launcher.waker(),
        };
        let watch = Self { defect: Arc::clone(&defect), dropped: Some(dropped) };
        launcher.submit(move || {
            if let Err(error) = spawn("containers", move || keeper.run()) {
                *lock(&defect) = failed(error);
            }
        });
        watch
    }

    /// Returns why the containers could not start on this node.
    pub(crate) fn defect(&self) -> Option<String> {
        lock(&self.defect).clone()
    }
}

impl Drop for ReadinessWatch {
    fn drop(&mut self) {
        if let Some(dropped) = &self.dropped {
            dropped.wake();
        }
    }
}

struct ReadinessKeeper {
    step: ContainerStep,
    may_follow_mount: bool,
    defect: Arc<Mutex<Option<String>>>,
    dropped: Arc<Waker>,
    runner: Arc<Waker>,
}

impl ReadinessKeeper {
    fn run(&self) {
        child_limits::restore_priority();
        let mut readiness = Readiness::default();
        let mut last_traces = None;
        let mut next_try = None;
        let mut failed_fetches = 0;

        loop {
            // The traces are read first, so that a change during the question shows in the next look.
            let traces = traces_of(&readiness);
            let is_due = next_try.is_some_and(Deadline::has_passed);
            if is_due || last_traces.as_ref() != Some(&traces) {
                let pause = match &traces {
                    Err(why) if !is_due => {
                        self.publish(Some(why.clone()));
                        Some(ASK_RARELY)
                    }
                    Ok(_) | Err(_) => {
                        readiness = self.step.readiness(Some(self.dropped.as_fd()));
                        self.act_on(&readiness, &mut failed_fetches)
                    }
                };
                next_try = pause.map(Deadline::after);
                last_traces = Some(traces);
            }

            if Patience::of(LOOK_EVERY).awaits(&*self.dropped) {
                return;
            }
        }
    }

    /// Publishes `readiness`, and fetches what is missing. Returns when to ask again, unless a change
    /// of the traces is enough.
    fn act_on(&self, readiness: &Readiness, failed_fetches: &mut u32) -> Option<Duration> {
        if let Some(why) = &readiness.fault {
            let is_excused =
                self.may_follow_mount && self.step.paths.iter().any(|path| may_be_on_volume(path));
            self.publish((!is_excused).then(|| why.clone()));
            return (!is_excused).then_some(ASK_EVERY);
        }

        let Some((image, may_fetch)) = &readiness.missing else {
            *failed_fetches = 0;
            self.publish(None);
            return None;
        };
        if !may_fetch {
            self.publish(Some(format!("{}, and may not pull it", lacks(image))));
            return None;
        }

        if *failed_fetches == 0 {
            self.publish(Some(format!("{}, and is fetching it", lacks(image))));
        }
        let fetched = self.step.fetch(self.dropped.as_fd());
        let pause = FETCH_PAUSES.pause(*failed_fetches);
        *failed_fetches += 1;
        if let Err(why) = fetched {
            self.publish(Some(format!("{}, and cannot fetch it: {why}", lacks(image))));
        }
        Some(pause)
    }

    fn publish(&self, defect: Option<String>) {
        *lock(&self.defect) = defect;
        self.runner.wake();
    }
}

/// Returns a text that changes with the files and the images of `readiness`. Fails if Docker's daemon
/// does not answer.
fn traces_of(readiness: &Readiness) -> Result<String, String> {
    let mut traces = String::new();
    for file in &readiness.files {
        let stamp = file.metadata().ok().map(|it| (it.ino(), it.ctime(), it.ctime_nsec()));
        traces += &format!("{stamp:?}");
    }

    // The paths are those of the Docker Engine API.
    if let Some(socket) = &readiness.socket {
        let images = readiness.images.iter().map(|image| format!("/images/{image}/json"));
        let paths = images.chain(readiness.images.is_empty().then(|| "/_ping".to_owned()));
        for path in paths {
            traces += &status_line(socket, &path).map_err(|error| {
                format!("Docker does not answer at {}: {error}", socket.display())
            })?;
        }
    }
    Ok(traces)
}

/// Returns the first line of the daemon's answer to a request for `path`.
fn status_line(socket: &Path, path: &str) -> io::Result<String> {
    let mut stream = UnixStream::connect(socket)?;
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes())?;
    if !Patience::of(ANSWER_WITHIN).awaits(&stream) {
        return Err(io::ErrorKind::TimedOut.into());
    }

    // The daemon logs an error if its answer is not read to the end.
    stream.set_read_timeout(Some(ANSWER_WITHIN))?;
    let mut answer = BufReader::new(stream).take(1 << 20);
    let mut line = String::new();
    answer.read_line(&mut line)?;
    io::copy(&mut answer, &mut io::sink())?;
    Ok(line)
}

/// Looks for containers of one step that run although this node is not master.
#[derive(Debug)]
pub(crate) struct StrayContainers {
    step: ContainerStep,
    scan: MonitorScan,
    /// When to ask although no container has started.
    next_question: Option<Deadline>,
    state: StepState,
}

impl StrayContainers {
    pub(crate) fn new(step: ContainerStep) -> Self {
        let scan = MonitorScan::default();
        Self { step, scan, next_question: Some(Deadline::now()), state: StepState::Unknown }
    }

    /// Returns whether a container of the step runs.
    pub(crate) fn look(&mut self) -> StepState {
        if !self.scan.has_news() && !self.next_question.is_some_and(Deadline::has_passed) {
            return self.state;
        }

        let answer = self.step.strays();
        let is_conclusive = answer.as_ref().is_ok_and(|strays| strays.is_visible);
        self.next_question = (!is_conclusive).then(|| Deadline::after(ASK_EVERY));
        self.state = match answer {
            Ok(strays) if strays.are_running => StepState::Running,
            Ok(_) => StepState::Stopped,
            Err(why) => {
                log::debug!("cannot tell whether a container runs: {why}");
                StepState::Unknown
            }
        };
        self.state
    }
}
