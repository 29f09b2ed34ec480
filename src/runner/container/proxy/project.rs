//! What the proxy does for a Compose project, beyond what it does for a single container.
//!
//! People deploy with `docker compose up -d`, also on the master. The containers that such a command
//! adds or replaces become members, so that they lose their restart policy and stop with the step.

use std::time::Duration;

use quorate_protocol::runner::definition::{PLANNED_EXIT_AFTER, START_TIMEOUT};
use quorate_settings::duration;
use quorate_system::clock;
use quorate_system::containers::MonitorScan;
use quorate_system::poll::Deadline;

use super::member::Member;
use super::{Proxy, TIDY_WITHIN};
use crate::container::client::Patience;
use crate::container::compose::{Project, replaces};
use crate::container::engine::{Container, ids_of};
use crate::container::output::{self, ContainerOutput};
use crate::helper;

/// The interval at which the machine is scanned for containers that have started.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The interval at which the engine is asked about a container that somebody else is starting.
const ASK_EVERY: Duration = Duration::from_millis(250);

#[derive(Debug)]
pub(super) struct RunningProject<'a> {
    project: Project<'a>,
    /// The containers that have been members, among them those that are done.
    known: Vec<String>,
    scan: MonitorScan,
    next_look: Deadline,
    /// The time from which the output of a new member is printed.
    since: String,
}

impl<'a> Proxy<'a> {
    pub(super) fn start_project(
        &mut self,
        project: Project<'a>,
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

        // An order that has been taken would not interrupt the wait any more.
        let wait = if self.is_ordered_to_stop() { Duration::ZERO } else { duration::LONGEST };
        let outcome = call.finish(Patience { deadline: Deadline::after(wait), ..patience });

        // Also after a failure, the output is needed, and what runs has to stop in order.
        let patience = if outcome.is_ok() { self.patience() } else { Patience::of(TIDY_WITHIN) };
        let found = project.existing(patience)?;
        let scan = MonitorScan::default();
        let next_look = Deadline::after(LOOK_EVERY);
        self.project = Some(RunningProject { project, known: Vec::new(), scan, next_look, since });
        self.admit(found, patience)?;
        outcome.map(drop)
    }

    /// Makes `containers` members. The caller settles the ledger afterwards.
    fn admit(&mut self, containers: Vec<Container>, patience: Patience<'_>) -> Result<(), String> {
        let mut ids = ids_of(self.members.iter().map(|it| &it.container).chain(&containers));
        self.unsettle(&ids)?;
        self.engine.disarm(&containers, patience)?;

        let Some(running) = &mut self.project else { return Ok(()) };
        running.known.retain(|id| !ids.contains(id));
        running.known.append(&mut ids);
        for container in containers {
            let prefix = format!("{} | ", container.name());
            let output =
                ContainerOutput::of_log(self.engine, &container.id, prefix, &running.since);
            let conduct = running.project.conduct_of(&container);
            self.members.push(Member::new(self.engine, container, conduct, output)?);
        }
        Ok(())
    }

    /// Applies the rules for programs to the member `at`, which has ended. Returns the exit code of
    /// the step if the step ends too.
    pub(super) fn handle_end_in_project(&mut self, at: usize) -> Result<Option<u8>, String> {
        let code = self.exit_code(at);
        let patience = self.patience();
        let member = &self.members[at];
        let name = member.container.name().to_owned();
        let is_done = code == Ok(0) && member.conduct.may_finish;
        let is_planned =
            code == Ok(0) && clock::now().held_since(member.started) >= PLANNED_EXIT_AFTER;

        if is_done || self.awaits_replacement(at) {
            self.members.remove(at).output.finish(patience.at_most(TIDY_WITHIN));
            return Ok(self.members.is_empty().then_some(0));
        }
        let code = code?;
        if !is_planned || self.members.len() == 1 {
            helper::print("quorate", &format!("the container {name} has exited with code {code}"));
            return Ok(Some(code));
        }

        // As after the planned exit of one step, the others keep running (R295).
        helper::print("quorate", &format!("{name} exited with code 0; starting it again"));
        self.unsettle(&ids_of(self.members.iter().map(|it| &it.container)))?;
        let Member { container, output, .. } = self.members.remove(at);
        output.finish(patience.at_most(TIDY_WITHIN));
        if let Some(running) = &mut self.project {
            running.since = output::timestamp();
        }

        let ids = [container.id];
        self.engine.apply(&["start"], &ids, patience)?;
        self.admit(self.engine.inspect(&ids, patience)?, patience)?;
        self.settle().map(|()| None)
    }

    /// Returns whether somebody has replaced the member `at`, and waits until the replacement is a
    /// member. Compose creates it before it stops the old container (`recreateContainer` in its
    /// pkg/compose/convergence.go). Compose 1 and the first releases of 2 do not, so there it fails.
    fn awaits_replacement(&mut self, at: usize) -> bool {
        let service = self.members[at].conduct.service.clone();
        let old = self.members[at].container.clone();
        let start = Patience { deadline: Deadline::after(START_TIMEOUT), ..self.patience() };
        loop {
            let Ok(unstarted) = self.take_additions(self.patience().at_most(TIDY_WITHIN * 2))
            else {
                return false;
            };
            if self.members.iter().any(|it| replaces(&it.container, &old)) {
                return true;
            }
            if !unstarted.contains(&service)
                || start.deadline.has_passed()
                || self.is_ordered_to_stop()
            {
                return false;
            }
            self.wait(Vec::new(), Some(Deadline::after(ASK_EVERY)));
        }
    }

    /// Admits the additions to the project if a container has started on this machine. Returns when to
    /// call this again.
    pub(super) fn look_for_additions(&mut self) -> Option<Deadline> {
        let running = self.project.as_mut()?;
        if running.next_look.has_passed() {
            running.next_look = Deadline::after(LOOK_EVERY);
            if running.scan.has_news() {
                self.try_taking_additions(self.patience());
            }
        }
        self.project.as_ref().map(|running| running.next_look)
    }

    /// Admits the additions since the last look, so that they stop with the others.
    pub(super) fn take_last_additions(&mut self) {
        let is_hidden = !self.members.iter().all(Member::is_visible);
        let has_news = self.project.as_mut().is_some_and(|it| it.scan.has_news() || is_hidden);
        if has_news && self.is_settled {
            self.try_taking_additions(Patience::of(TIDY_WITHIN));
        }
    }

    fn try_taking_additions(&mut self, patience: Patience<'_>) {
        if let Err(why) = self.take_additions(patience)
            && !self.is_ordered_to_stop()
        {
            helper::print("quorate", &format!("cannot look for added containers: {why}"));
        }
    }

    /// Admits the running containers of the project that are no members. Returns the services of those
    /// that have been added, and do not run yet.
    fn take_additions(&mut self, patience: Patience<'_>) -> Result<Vec<String>, String> {
        let Some(running) = &mut self.project else { return Ok(Vec::new()) };
        // A file that has a mistake cannot have started anything, so the last one still holds.
        if let Ok(current) = running.project.current(patience) {
            running.project = current;
        }

        let mut found = running.project.existing(patience)?;
        running.known.retain(|id| found.iter().any(|it| it.id == *id));
        found.retain(|it| self.members.iter().all(|member| member.container.id != it.id));
        let (added, idle): (Vec<_>, Vec<_>) = found.into_iter().partition(Container::is_running);
        let unstarted = idle.iter().filter(|it| !running.known.contains(&it.id));
        let unstarted = unstarted.map(|it| running.project.conduct_of(it).service).collect();

        if !added.is_empty() {
            for container in &added {
                let name = container.name();
                helper::print("quorate", &format!("the container {name} has joined the service"));
            }
            running.since =
                added.iter().map(|it| &it.state.started_at).min().cloned().unwrap_or_default();
            self.admit(added, patience)?;
            self.settle()?;
        }
        Ok(unstarted)
    }
}
