//! The program that stands for the containers of a step: it starts them, passes their output and an
//! operator's signals on, stops them in order, and exits with the code of the one that has ended.
//!
//! While the containers run, the proxy only waits for their pidfds. It needs the engine for a signal
//! only if it may not send that itself. It enforces no deadline of the lease: its supervisor kills it,
//! and the `stop` of the step deals with whatever is left.

mod member;

use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use quorate_protocol::runner::definition::{PLANNED_EXIT_AFTER, START_TIMEOUT};
use quorate_protocol::runner::program::StopSignal;
use quorate_settings::duration;
use quorate_supervisor::exec;
use quorate_supervisor::proxy::{ProxyReport, SupervisorLink};
use quorate_supervisor::signals::SignalFlags;
use quorate_system::poll::{Deadline, Interest, wait_for_first};
use quorate_system::{clock, containers};
use signal_hook::consts::signal::{
    SIGABRT, SIGALRM, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGTTIN, SIGTTOU, SIGUSR1, SIGUSR2,
    SIGWINCH,
};

use self::member::Member;
use super::compose::Project;
use super::engine::{Container, Engine, Patience, ids_of};
use super::ledger::{Certainty, Ledger};
use super::output::{self, ContainerOutput};
use super::plan::{Workload, without_secrets};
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
    };

    let start = Patience { interruption: Some(link.as_fd()), ..Patience::of(START_TIMEOUT) };
    let mut disposable = Vec::new();
    let outcome = plan.workload(start).and_then(|workload| {
        let created = workload.create(start)?;
        if matches!(&workload, Workload::Single(single) if single.is_disposable()) {
            disposable = ids_of(&created);
        }
        proxy.start(&workload, &created, start)?;
        proxy.supervise()
    });

    // An order to stop also interrupts whatever waits for the engine, which is then no failure.
    let is_ordered = proxy.is_ordered_to_stop();
    proxy.stop_all()?;
    proxy.tidy_up(&disposable)?;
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

    fn start(
        &mut self,
        workload: &Workload<'_>,
        created: &[Container],
        patience: Patience<'_>,
    ) -> Result<(), String> {
        let Some(first) = created.first() else {
            return Err("the line starts no container".to_owned());
        };
        if self.is_ordered_to_stop() {
            return Ok(());
        }

        self.ledger.enter(self.engine, &ids_of(created))?;
        self.is_settled = false;
        match workload {
            Workload::Single(_) => {
                let (container, output) = self.start_attached(first, patience)?;
                let conduct = workload.conduct_of(&container);
                self.members.push(Member::new(self.engine, container, conduct, output)?);
            }
            Workload::Project(project) => {
                self.start_project(workload, project, created, patience)?
            }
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
        let mut output = ContainerOutput::of_start(self.engine, &container.id)?;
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
            let is_new = current.state.started_at != container.state.started_at;
            if current.is_running() && is_new
                || has_exited && is_new && current.state.error.is_empty()
            {
                return Ok((current, output));
            }
            if has_exited {
                output.client = None;
                let why = Some(current.state.error).filter(|why| !why.is_empty());
                let why = why.unwrap_or_else(|| "see the log of this node".to_owned());
                return Err(format!("the container did not start: {why}"));
            }
        }
    }

    fn start_project(
        &mut self,
        workload: &Workload<'_>,
        project: &Project<'_>,
        created: &[Container],
        patience: Patience<'_>,
    ) -> Result<(), String> {
        let since = output::timestamp();
        let call = self.engine.begin(&project.start_command())?;

        // A migration may take longer than a start may. The step then counts as started, as a program
        // does that is still busy with itself, and its checks decide.
        if !patience.awaits(&call.client) && !self.is_ordered_to_stop() {
            if !project.existing(self.patience())?.iter().any(Container::is_running) {
                return Err(format!("no container started within {START_TIMEOUT:?}"));
            }
            self.report_running()?;
        }
        let outcome = match self.is_ordered_to_stop() {
            true => Err("the start was interrupted".to_owned()),
            false => {
                call.finish(Patience { deadline: Deadline::after(duration::LONGEST), ..patience })
            }
        };

        // Also after a failure, the output is needed, and what runs has to stop in order.
        let patience = if outcome.is_ok() { self.patience() } else { Patience::of(TIDY_WITHIN) };
        let found = project.existing(patience)?;
        if found.iter().any(|it| created.iter().all(|known| known.id != it.id)) {
            self.ledger.enter(self.engine, &ids_of(&found))?;
            self.engine.disarm(&found, patience)?;
        }

        let has_several = found.len() > 1;
        for container in found {
            let prefix = has_several.then(|| format!("{} | ", container.name()));
            let output = ContainerOutput::of_log(self.engine, &container.id, prefix, &since);
            let conduct = workload.conduct_of(&container);
            self.members.push(Member::new(self.engine, container, conduct, output)?);
        }
        outcome.map(drop)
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
                if let Some(code) = self.handle_end(at)? {
                    return Ok(code);
                }
                continue;
            }

            let engine = self.engine;
            let due = self.members.iter_mut().filter_map(|it| it.output.keep_up(engine)).min();
            let ends = self.members.iter().filter_map(Member::end_fd);
            let outputs = self.members.iter().filter_map(|it| it.output.client.as_ref());
            self.wait(ends.chain(outputs.map(AsFd::as_fd)).collect(), due);
        }
        Ok(0)
    }

    /// Applies the rules for programs to the member `at`, which has ended. Returns the exit code of
    /// the step if the step ends too.
    fn handle_end(&mut self, at: usize) -> Result<Option<u8>, String> {
        let patience = self.patience();
        let code = self.members[at].exit_code(self.engine, patience.at_most(EXIT_CODE_WITHIN))?;
        if self.members.len() == 1 && self.members[at].conduct.service.is_empty() {
            return Ok(Some(code));
        }

        let member = &self.members[at];
        let name = member.container.name();
        if code == 0 && member.conduct.may_finish {
            self.members.remove(at).output.finish(patience);
            return Ok(self.members.is_empty().then_some(0));
        }
        let is_planned = code == 0 && clock::now().held_since(member.started) >= PLANNED_EXIT_AFTER;
        if !is_planned || self.members.len() == 1 {
            helper::print("quorate", &format!("the container {name} has exited with code {code}"));
            return Ok(Some(code));
        }

        // As after the planned exit of one step, the others keep running (R295).
        helper::print("quorate", &format!("{name} exited with code 0; starting it again"));
        let Member { container, conduct, output, .. } = self.members.remove(at);
        output.finish(patience);
        self.ledger.mark(Certainty::AskEngine)?;
        self.is_settled = false;

        let since = output::timestamp();
        let ids = std::slice::from_ref(&container.id);
        self.engine.apply(&["start"], ids, patience)?;
        for container in self.engine.inspect(ids, patience)? {
            let prefix = Some(format!("{} | ", container.name()));
            let output = ContainerOutput::of_log(self.engine, &container.id, prefix, &since);
            self.members.push(Member::new(self.engine, container, conduct.clone(), output)?);
        }
        self.settle().map(|()| None)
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

    /// Lets the engine finish with the containers that have ended, and removes those in `disposable`.
    /// What is not done in time is left to the `stop` of the step, and to the next start.
    fn tidy_up(&mut self, disposable: &[String]) -> Result<(), String> {
        let patience = Patience::of(TIDY_WITHIN);
        let mut is_stopped = self.is_settled;
        for member in self.members.drain(..) {
            is_stopped &= member.finish(self.engine, patience);
        }
        if is_stopped {
            self.ledger.mark(Certainty::Stopped)?;
        }

        // These are the effects of `--rm`, which quorate applies after it has read the exit code.
        if let Err(why) = self.engine.apply(&["rm", "--force", "--volumes"], disposable, patience) {
            helper::print("quorate", &format!("the next start removes the container: {why}"));
        }
        Ok(())
    }
}
