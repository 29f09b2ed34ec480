//! The scripted scenario of `demo --once`: an election, a crash of the master, a failover, a
//! failback and a handover. Each step is printed as it happens, with its measured duration. The
//! scenario stops at the first step that fails.

use core::time::Duration;

use crossbeam_channel::{Receiver, select};
use quorate_cli::terminal::console::{Console, Outcome};
use quorate_cli::terminal::style::Tone;
use quorate_settings::names;
use quorate_system::clock::Stopwatch;
use quorate_system::failure::{Exit, Failure};
use quorate_system::signals::TerminalSignal;

use crate::cluster::{COOLDOWN, Cluster, ProcessState};
use crate::state::DemoState;
use crate::watcher::{self, Observation};

/// How often the status of each node is polled. This is also the resolution of the measured times.
/// A much shorter interval is too expensive: at 5 ms, the polling alone would keep a core busy in
/// an unoptimized build.
const ASK_EVERY: Duration = Duration::from_millis(25);

/// The fixed part of each step's timeout. The whole timeout is `STEP_LIMIT + 10 * dead_after`.
const STEP_LIMIT: Duration = Duration::from_secs(20);

/// How often to check for ended processes.
const REAP_EVERY: Duration = Duration::from_millis(20);

/// The index of alpha, the preferred node.
const ALPHA: usize = 0;
/// The index of bravo, the only other node in a cluster of two.
const BRAVO: usize = 1;

/// Runs the scenario.
pub(super) fn run(
    cluster: &mut Cluster,
    signals: &Receiver<TerminalSignal>,
    console: &mut Console<'_>,
) -> Outcome {
    let clock = Stopwatch::start();
    let sockets: Vec<_> = (0..cluster.size()).map(|index| cluster.socket(index).clone()).collect();
    let observations = watcher::watch(sockets.into_iter(), clock, ASK_EVERY)?;
    let state = DemoState::new(cluster.size());
    let mut scenario =
        Scenario { cluster, state, clock, observations, signals, console, leaving: None };

    scenario.elect()?;

    let survives_a_failure = scenario.cluster.size() > scenario.cluster.majority();
    if survives_a_failure {
        scenario.stay_master()?;
        scenario.lose_the_master()?;
        scenario.come_back()?;
        scenario.stop_gracefully()?;
    } else {
        scenario.lose_the_quorum()?;
    }

    scenario.report("done", "everything worked as expected")?;
    Ok(Exit::Done)
}

/// A running scenario. All points in time are `Duration` values, measured on `clock` from the
/// start.
struct Scenario<'a, 'b> {
    cluster: &'a mut Cluster,
    state: DemoState,
    clock: Stopwatch,
    observations: Receiver<Observation>,
    signals: &'a Receiver<TerminalSignal>,
    console: &'a mut Console<'b>,
    /// The node that was asked to stop. It is an error if any other node exits.
    leaving: Option<usize>,
}

impl Scenario<'_, '_> {
    /// Starts all nodes, and waits until the preferred node, alpha, is master.
    fn elect(&mut self) -> Result<(), Failure> {
        let size = self.cluster.size();
        let majority = self.cluster.majority();
        let nodes = names::count(size, "real node");
        let title = format!("{nodes}, timing {}", self.cluster.timing().name());
        self.console.print(&format!("quorate demo: {title}, quorum {majority}\n\n"))?;
        self.report(&format!("web page: {}", self.cluster.page()), "")?;

        let started = self.clock.elapsed();
        for index in 0..size {
            self.cluster.start(index)?;
        }
        self.report(&format!("{} started", names::count(size, "daemon")), "")?;

        let elected_at =
            self.until("no master was elected", |state, _| state.acting().is_some())?;
        self.report_master(&format!("{} after the start", ms(elected_at.saturating_sub(started))))?;

        // A node other than alpha may have won the election, because it was ready first. Alpha is
        // the preferred node, so it then takes over after the failback delay.
        self.until("alpha did not become master of all nodes", |state, cluster| {
            state.acting() == Some(ALPHA) && is_agreed(state, cluster)
        })?;
        self.report("all nodes follow alpha, the preferred node", "")
    }

    /// Waits until alpha has been master for longer than the failback delay (`COOLDOWN`).
    ///
    /// If alpha were killed sooner, the cluster would consider it unstable and double the failback
    /// delay. That would slow down the demo.
    fn stay_master(&mut self) -> Result<(), Failure> {
        let since = self.clock.elapsed();
        let wait = COOLDOWN + self.dead_after();
        let wait_until = since + wait;
        self.report("alpha will be killed", &format!("in {} s", wait.as_secs()))?;

        self.until("alpha did not stay master", |state, _| {
            state.acting() == Some(ALPHA) && state.nodes[ALPHA].seen_at >= wait_until
        })?;
        let led = ms(self.clock.elapsed().saturating_sub(since));
        self.report("alpha has stayed master", &format!("for {led}"))
    }

    /// Kills alpha, and waits until another node is master.
    fn lose_the_master(&mut self) -> Result<(), Failure> {
        let dead_after = self.dead_after();
        let killed_at = self.kill_alpha()?;

        let taken_over_at = self.until("no node took over", |state, _| {
            state.acting().is_some_and(|acting| acting != ALPHA)
        })?;

        let took = taken_over_at.saturating_sub(killed_at);
        let ratio = took.as_secs_f64() / dead_after.as_secs_f64();
        let measured =
            format!("{} after the kill, {ratio:.2} x dead_after ({})", ms(took), ms(dead_after));
        self.report_master(&measured)
    }

    /// Restarts alpha, and waits for the failback that makes it master again.
    fn come_back(&mut self) -> Result<(), Failure> {
        let interim = self.state.acting().unwrap_or(ALPHA);
        self.restart_alpha()?;
        let back_at = self.until("alpha did not come back", is_agreed)?;
        let interim_name = self.cluster.name(interim);
        self.report(&format!("alpha follows {interim_name} at first"), "")?;

        let acting_at = self
            .until("alpha did not get mastership back", |state, _| state.acting() == Some(ALPHA))?;
        let waited = ms(acting_at.saturating_sub(back_at));

        // The handover lasts from the interim master's `demoted` event to alpha's `elected` event.
        // The demo may not have received these events yet. If `elected` is missing, use the time
        // when alpha was first seen as master. If `demoted` is missing, report a gap of zero.
        let elected_at = self.state.nodes[ALPHA].elected_at.unwrap_or(acting_at);
        let demoted_at = self.state.nodes[interim].demoted_at.unwrap_or(elected_at);
        let gap = ms(elected_at.saturating_sub(demoted_at));
        self.report_master(&format!("handed over in {gap}, {waited} after alpha was back"))
    }

    /// Sends SIGTERM to alpha, and waits until it has handed over and exited.
    fn stop_gracefully(&mut self) -> Result<(), Failure> {
        self.until("not all nodes followed alpha again", is_agreed)?;

        self.report("SIGTERM to alpha", "")?;
        self.leaving = Some(ALPHA);
        let signalled_at = self.clock.elapsed();
        self.cluster.terminate(ALPHA);

        let taken_over_at = self.until("no node took over", |state, _| {
            state.acting().is_some_and(|acting| acting != ALPHA)
        })?;
        let took = taken_over_at.saturating_sub(signalled_at);
        self.report_master(&format!("{} after the signal", ms(took)))?;

        self.until("alpha did not stop", |_, cluster| {
            cluster.process_state(ALPHA) == ProcessState::Ended
        })?;
        self.report("alpha has handed over and stopped", "")
    }

    /// The scenario for one or two nodes, where killing one node loses the quorum. Kills alpha,
    /// checks that no master remains, and restarts alpha.
    fn lose_the_quorum(&mut self) -> Result<(), Failure> {
        let dead_after = self.dead_after();
        let killed_at = self.kill_alpha()?;

        // Wait for three times `dead_after`, and verify that the only remaining node, bravo, is
        // still not master.
        if self.cluster.size() > 1 {
            let wait_until = killed_at + dead_after * 3;
            self.until("a node was master without a quorum", |state, _| {
                state.acting().is_none() && state.nodes[BRAVO].seen_at >= wait_until
            })?;
            self.report("no master: one of two is not a majority", "as expected")?;
        }

        let restarted_at = self.restart_alpha()?;
        let elected_at =
            self.until("no master was elected", |state, _| state.acting().is_some())?;
        let took = elected_at.saturating_sub(restarted_at);
        self.report_master(&format!("{} after the restart", ms(took)))
    }

    /// Kills alpha, and returns the time of the kill.
    fn kill_alpha(&mut self) -> Result<Duration, Failure> {
        let killed_at = self.clock.elapsed();
        self.cluster.kill(ALPHA);
        self.state.restart(ALPHA, self.clock.elapsed());
        self.report("kill -9 alpha", "")?;
        Ok(killed_at)
    }

    /// Starts alpha again, and returns the time of the start.
    fn restart_alpha(&mut self) -> Result<Duration, Failure> {
        let restarted_at = self.clock.elapsed();
        self.state.restart(ALPHA, restarted_at);
        self.cluster.start(ALPHA)?;
        self.report("alpha started again", "")?;
        Ok(restarted_at)
    }

    /// Processes observations until `condition` holds, and returns the time of the observation that
    /// made it hold. On a timeout, the error message is based on `timeout_message`.
    fn until(
        &mut self,
        timeout_message: &str,
        condition: impl Fn(&DemoState, &Cluster) -> bool,
    ) -> Result<Duration, Failure> {
        let waited = Stopwatch::start();
        let limit = STEP_LIMIT + self.dead_after() * 10;

        loop {
            select! {
                recv(self.observations) -> observation => {
                    let observation = observation.map_err(|_| fault("the watchers have stopped"))?;
                    let at = observation.at;
                    self.state.take(observation);
                    self.check()?;
                    if condition(&self.state, self.cluster) {
                        return Ok(at);
                    }
                }
                recv(self.signals) -> signal => if signal != Ok(TerminalSignal::Resized) {
                    return Err(Failure::new(Exit::TryAgain, "interrupted"));
                },
                default(REAP_EVERY) => {}
            }

            if waited.elapsed() > limit {
                return Err(fault(&format!("{timeout_message} within {}", ms(limit))));
            }
        }
    }

    /// Checks the invariants: no term has two masters, and no daemon exits unexpectedly.
    fn check(&mut self) -> Result<(), Failure> {
        if let Some((first, second)) = self.state.two_masters() {
            let first = self.cluster.name(first);
            let second = self.cluster.name(second);
            return Err(fault(&format!("{first} and {second} are both master in the same term")));
        }

        for (index, status) in self.cluster.reap() {
            let name = self.cluster.name(index);
            if self.leaving != Some(index) || !status.success() {
                return Err(fault(&format!("the daemon of {name} ended: {status}")));
            }
            self.state.restart(index, self.clock.elapsed());
        }
        Ok(())
    }

    /// Returns the `dead_after` timeout that the nodes report. Until a node has answered, returns
    /// the value of the slowest preset.
    fn dead_after(&self) -> Duration {
        let reported = self.state.nodes.iter().find_map(|entry| entry.status.as_ref());
        reported
            .map_or(Duration::from_secs(8), |status| Duration::from_millis(status.dead_after_ms))
    }

    /// Prints which node is master. If the demo has a service, also waits for the service to start
    /// and prints that.
    fn report_master(&mut self, measured: &str) -> Result<(), Failure> {
        let Some(acting) = self.state.acting() else { return Ok(()) };
        let name = self.cluster.name(acting);
        let term = self.state.nodes[acting].status.as_ref().map_or(0, |status| status.term);

        let what = format!("{name} is master in term {term}");
        let padded = format!("{what:<34}");
        let painted = self.console.style.paint(Tone::Good, &padded);
        self.print_line(&painted, measured)?;

        if !self.cluster.has_service() {
            return Ok(());
        }

        self.until("the service did not start", |state, _| state.running_service().is_some())?;
        let (service, node) =
            self.state.running_service().expect("`until` has just seen a running service");
        let what = format!("service {service} runs on {node}");
        self.report(&what, "")
    }

    /// Prints one step of the scenario. `measured` is the text for the column of timings, or empty.
    fn report(&mut self, what: &str, measured: &str) -> Result<(), Failure> {
        self.print_line(&format!("{what:<34}"), measured)
    }

    fn print_line(&mut self, what: &str, measured: &str) -> Result<(), Failure> {
        let at = format!("{:>8.3} s", self.clock.elapsed().as_secs_f64());
        let at = self.console.style.paint(Tone::Quiet, &at);
        let line = format!("{at}  {what}  {measured}");
        self.console.print(&format!("{}\n", line.trim_end()))
    }
}

/// Whether all running nodes follow the acting master.
fn is_agreed(state: &DemoState, cluster: &Cluster) -> bool {
    let Some(acting) = state.acting() else { return false };
    let name = cluster.name(acting);
    let mut running =
        (0..cluster.size()).filter(|index| cluster.process_state(*index) == ProcessState::Running);
    running.all(|index| state.nodes[index].follows() == Some(name))
}

fn fault(message: &str) -> Failure {
    Failure::new(Exit::No, format!("the demo failed: {message}"))
}

fn ms(span: Duration) -> String {
    format!("{} ms", span.as_millis())
}
