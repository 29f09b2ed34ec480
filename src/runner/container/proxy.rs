//! The program that stands for the containers of a step: it starts them, passes their output and an
//! operator's signals on, stops them in order, and exits with the code of the one that has ended.
//!
//! While the containers run, the proxy only waits for their pidfds. It needs the engine for a signal
//! only if it may not send that itself. It enforces no deadline of the lease: its supervisor kills it,
//! and the `stop` of the step deals with whatever is left.

mod member;
mod project;

use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use quorate_protocol::runner::definition::START_TIMEOUT;
use quorate_protocol::runner::program::StopSignal;
use quorate_settings::duration;
use quorate_supervisor::exec;
use quorate_supervisor::proxy::{ProxyReport, SupervisorLink};
use quorate_supervisor::signals::SignalFlags;
use quorate_system::containers;
use quorate_system::poll::{Deadline, Interest, wait_for_first};
use signal_hook::consts::signal::{
    SIGABRT, SIGALRM, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGTTIN, SIGTTOU, SIGUSR1, SIGUSR2,
    SIGWINCH,
};

use self::member::Member;
use self::project::RunningProject;
use super::client::Patience;
use super::engine::{Container, Engine, ids_of};
use super::ledger::{Certainty, Ledger};
use super::output::ContainerOutput;
use super::plan::{Plan, Workload, without_secrets};
use crate::{helper, program};

/// The task of the helper.
pub(super) const NAME: &str = "proxy";
/// The signals of `quorate service signal` that are passed on. SIGKILL ends the containers through
/// the supervisor, which also uses SIGCONT for the proxy itself.
const FORWARDED: [i32; 11] = [
    SIGHUP, SIGUSR1, SIGUSR2, SIGWINCH, SIGTTIN, SIGTTOU, SIGALRM, SIGINT, SIGQUIT, SIGTERM,
    SIGABRT,
];
/// The interval at which a start is looked at.
const POLL_EVERY: Duration = Duration::from_millis(10);
/// How long the engine may take to learn of an exit. The service is down meanwhile.
const EXIT_CODE_WITHIN: Duration = Duration::from_secs(5);
/// How long the end of the proxy waits for the engine's last output and its cleanup. A frozen engine
/// delays a handover by this time.
const TIDY_WITHIN: Duration = Duration::from_secs(2);

/// Runs the proxy for the line `command`, and returns its exit code.
pub(super) fn run(user: &str, command: &[String]) -> u8 {
    let link = SupervisorLink::of_proxy();
    run_containers(user, command, &link).unwrap_or_else(|why| {
        helper::print("quorate", &why);
        link.report(&ProxyReport::Failed(without_secrets(&why, command)));
        exec::CANNOT_START
    })
}

fn run_containers(user: &str, command: &[String], link: &SupervisorLink) -> Result<u8, String> {
    program::detach();
    let signals = SignalFlags::signals(&FORWARDED).map_err(|error| error.to_string())?;
    let ledger = super::open_ledger()?;
    // This also takes the lock. After a planned exit, no `stop` has run in between.
    super::stop::stop(&ledger)?;

    let plan = super::enter(user, command)?;
    program::redirect_output(&program::inherited_setup()?)?;
    let mut proxy = Proxy {
        engine: &plan.engine,
        ledger: &ledger,
        link,
        signals,
        members: Vec::new(),
        stop_order: None,
        is_settled: true,
        project: None,
        disposable: Vec::new(),
    };
    let outcome = proxy.start(&plan).and_then(|()| proxy.supervise());

    // An order to stop also interrupts whatever waits for the engine, which is then no failure.
    let is_ordered = proxy.is_ordered_to_stop();
    proxy.take_last_additions();
    proxy.stop_all()?;
    proxy.tidy_up()?;
    if is_ordered { Ok(0) } else { outcome }
}

struct Proxy<'a> {
    engine: &'a Engine,
    ledger: &'a Ledger,
    link: &'a SupervisorLink,
    signals: SignalFlags,
    /// The containers that have been started, and have not finished their work.
    members: Vec<Member>,
    stop_order: Option<StopSignal>,
    /// Whether the engine has answered every request to start a container.
    is_settled: bool,
    /// `None` for a line with `run`, and until a project has started.
    project: Option<RunningProject<'a>>,
    /// The containers that are removed at the end.
    disposable: Vec<String>,
}

impl<'a> Proxy<'a> {
    fn is_ordered_to_stop(&mut self) -> bool {
        self.stop_order = self.stop_order.or_else(|| self.link.take_stop_order());
        self.stop_order.is_some()
    }

    /// Returns the patience for a command that an order to stop makes pointless.
    fn patience(&self) -> Patience<'a> {
        Patience { interruption: Some(self.link.as_fd()), ..Patience::usual() }
    }

    /// Creates and starts the containers of `plan`.
    fn start(&mut self, plan: &'a Plan) -> Result<(), String> {
        let patience = Patience { deadline: Deadline::after(START_TIMEOUT), ..self.patience() };
        let workload = plan.workload(patience)?;
        let created = workload.create(patience)?;
        let Some(first) = created.first() else {
            return Err("the line starts no container".to_owned());
        };
        if matches!(&workload, Workload::Single(single) if single.is_disposable()) {
            self.disposable = ids_of(&created);
        }
        if self.is_ordered_to_stop() {
            return Ok(());
        }

        self.unsettle(&ids_of(&created))?;
        match workload {
            Workload::Single(single) => {
                let (container, output) = self.start_attached(first, patience)?;
                self.members.push(Member::new(self.engine, container, single.conduct(), output)?);
            }
            Workload::Project(project) => self.start_project(project, patience)?,
        }
        self.settle()
    }

    /// Starts `container`, and waits until the engine says that it has.
    fn start_attached(
        &mut self,
        container: &Container,
        patience: Patience<'_>,
    ) -> Result<(Container, ContainerOutput), String> {
        let ids = std::slice::from_ref(&container.id);
        let output = ContainerOutput::of_start(self.engine, &container.id)?;
        let is_visible = self.engine.is_visible();
        loop {
            let pause = patience.at_most(POLL_EVERY);
            let has_exited = output.client.as_ref().is_none_or(|client| pause.awaits(client));
            if patience.deadline.has_passed() || self.is_ordered_to_stop() {
                return Err(format!("the container did not start within {START_TIMEOUT:?}"));
            }

            // Each question starts a process, so wait until there is something to ask about.
            let has_no_monitor = || containers::monitors_of(ids).is_ok_and(|it| it.is_empty());
            if !has_exited && is_visible && has_no_monitor() {
                continue;
            }

            let current =
                self.engine.inspect(ids, patience)?.pop().ok_or("the container is gone")?;
            let has_begun = current.state.started_at != container.state.started_at;
            let error = &current.state.error;
            let has_run = has_exited && error.is_empty();
            if has_begun && (current.is_running() || has_run) {
                return Ok((current, output));
            }
            if has_exited {
                let why = if error.is_empty() { "see the log of this node" } else { error };
                return Err(format!("the container did not start: {why}"));
            }
        }
    }

    /// Notes that the containers `ids` may be starting.
    fn unsettle(&mut self, ids: &[String]) -> Result<(), String> {
        self.ledger.enter(self.engine, ids)?;
        self.is_settled = false;
        Ok(())
    }

    /// Notes that no start is under way, and gives the supervisor the processes to kill.
    fn settle(&mut self) -> Result<(), String> {
        self.is_settled = true;
        self.report_running()?;
        if self.members.iter().all(Member::is_visible) {
            self.ledger.mark(Certainty::SeeProcesses)?;
        }
        Ok(())
    }

    fn report_running(&self) -> Result<(), String> {
        let ids = self.members.iter().filter_map(Member::first_process).collect();
        let is_sent = self.link.report(&ProxyReport::Running(ids));
        if is_sent { Ok(()) } else { Err("its supervisor has ended".to_owned()) }
    }

    /// Waits until the containers have to stop, or one has ended for good. Returns its exit code.
    fn supervise(&mut self) -> Result<u8, String> {
        while !self.is_ordered_to_stop() {
            if let Some(at) = self.members.iter().position(Member::has_ended) {
                if self.project.is_none() {
                    return self.exit_code(at);
                }
                match self.handle_end_in_project(at)? {
                    Some(code) => return Ok(code),
                    None => continue,
                }
            }

            let next_look = self.look_for_additions();
            let engine = self.engine;
            let gaps = self.members.iter_mut().filter_map(|it| it.output.keep_up(engine));
            let due = gaps.chain(next_look).min();

            let ends = self.members.iter().filter_map(Member::end_fd);
            let outputs = self.members.iter().filter_map(|it| it.output.client.as_ref());
            self.wait(ends.chain(outputs.map(AsFd::as_fd)).collect(), due);
        }
        Ok(0)
    }

    /// Returns the exit code of the member `at`, which has ended.
    fn exit_code(&self, at: usize) -> Result<u8, String> {
        self.members[at].exit_code(self.engine, self.patience().at_most(EXIT_CODE_WITHIN))
    }

    /// Stops the running containers, each after those that depend on it.
    fn stop_all(&mut self) -> Result<(), String> {
        loop {
            self.is_ordered_to_stop();
            let signal = self.stop_order.unwrap_or_default();
            let running: Vec<_> = self.members.iter().filter(|it| !it.has_ended()).collect();
            let needed: Vec<_> =
                running.iter().flat_map(|it| it.conduct.depends_on.clone()).collect();
            let running = ids_of(running.iter().map(|it| &it.container));
            if running.is_empty() {
                return Ok(());
            }

            let mut due = None;
            for member in self.members.iter_mut().filter(|it| running.contains(&it.container.id)) {
                if !needed.contains(&member.conduct.service) {
                    due = [due, member.stop(self.engine, signal)?].into_iter().flatten().min();
                }
            }
            let awaited = self.members.iter().filter(|it| running.contains(&it.container.id));
            self.wait(awaited.filter_map(Member::end_fd).collect(), due);
        }
    }

    /// Waits for an order, for one of `sources`, or until `due`. Passes the signals on that have
    /// arrived.
    fn wait<'s>(&'s self, mut sources: Vec<BorrowedFd<'s>>, due: Option<Deadline>) {
        sources.push(self.signals.as_fd());
        if self.stop_order.is_none() {
            sources.push(self.link.as_fd());
        }
        // After an error, the caller merely looks at the containers early.
        wait_for_first(
            &sources,
            Interest::Reading,
            due.unwrap_or(Deadline::after(duration::LONGEST)),
        )
        .ok();

        for number in self.signals.take() {
            for member in &self.members {
                if let Err(why) = member.signal(self.engine, &number.to_string()) {
                    helper::print("quorate", &why);
                }
            }
        }
    }

    /// Lets the engine finish with the containers that have ended, and applies `--rm`.
    /// What is not done in time is left to the `stop` of the step, and to the next start.
    fn tidy_up(&mut self) -> Result<(), String> {
        let patience = Patience::of(TIDY_WITHIN);
        let mut is_stopped = self.is_settled;
        for member in self.members.drain(..) {
            is_stopped &= member.finish(self.engine, patience);
        }
        if is_stopped {
            self.ledger.mark(Certainty::Stopped)?;
        }

        // With `--rm` of its own, the engine would remove a container before its exit code is read.
        if let Err(why) =
            self.engine.apply(&["rm", "--force", "--volumes"], &self.disposable, patience)
        {
            helper::print("quorate", &format!("the next start removes the container: {why}"));
        }
        Ok(())
    }
}
