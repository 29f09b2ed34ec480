//! `demo --once`: election, crash, failover, failback and handover, reported as they happen with
//! measured times. It stops at the first step that fails.

use core::time::Duration;

use crossbeam_channel::{Receiver, select};
use quorate_cli::terminal::console::{Console, Outcome};
use quorate_cli::terminal::style::Tone;
use quorate_config::settings::names;
use quorate_system::clock::Stopwatch;
use quorate_system::failure::{Exit, Failure};
use quorate_system::signals::TerminalSignal;

use crate::cluster::{COOLDOWN, Cluster, ProcessState};
use crate::state::DemoState;
use crate::watcher::{self, Observation};

/// How often each node is polled, which is the resolution of the measured times. At 5 ms, the
/// requests alone keep a core busy in an unoptimized build.
const ASK_EVERY: Duration = Duration::from_millis(25);

/// Time limit for each step, in addition to its share of dead_after.
const STEP_LIMIT: Duration = Duration::from_secs(20);

/// How often to check for ended processes.
const REAP_EVERY: Duration = Duration::from_millis(20);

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
    if scenario.cluster.size() > scenario.cluster.majority() {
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

struct Scenario<'a, 'b> {
    cluster: &'a mut Cluster,
    state: DemoState,
    clock: Stopwatch,
    observations: Receiver<Observation>,
    signals: &'a Receiver<TerminalSignal>,
    console: &'a mut Console<'b>,
    /// The node that was asked to stop. If any other one ends, that is an error.
    leaving: Option<usize>,
}

impl Scenario<'_, '_> {
    fn elect(&mut self) -> Result<(), Failure> {
        let [size, majority] = [self.cluster.size(), self.cluster.majority()];
        let nodes = names::count(size, "real node");
        let title = format!("{nodes}, timing {}", self.cluster.timing().name());
        self.console.print(&format!("quorate demo: {title}, quorum {majority}\n\n"))?;
        self.report(&format!("web page: {}", self.cluster.page()), "")?;
        let started = self.clock.elapsed();
        for index in 0..size {
            self.cluster.start(index)?;
        }
        self.report(&format!("{} started", names::count(size, "daemon")), "")?;
        let acting = self.until("no master was elected", |state, _| state.acting().is_some())?;
        self.report_master(&format!("{} after the start", ms(acting.saturating_sub(started))))?;
        // The node that was ready first may have won. The preferred one then takes over after its
        // cooldown.
        self.until("alpha did not become master of all nodes", |state, cluster| {
            state.acting() == Some(0) && is_agreed(state, cluster)
        })?;
        self.report("all nodes follow alpha, the preferred node", "")
    }

    /// A preferred node that fails soon after a failback has to wait twice as long the next time,
    /// so it first has to be master for longer than its cooldown.
    fn stay_master(&mut self) -> Result<(), Failure> {
        let since = self.clock.elapsed();
        let wait = COOLDOWN + self.dead_after();
        let enough = since + wait;
        self.report("alpha will be killed", &format!("in {} s", wait.as_secs()))?;

        self.until("alpha did not stay master", |state, _| {
            state.acting() == Some(0) && state.nodes[0].seen_at >= enough
        })?;
        let led = ms(self.clock.elapsed().saturating_sub(since));
        self.report("alpha has stayed master", &format!("for {led}"))
    }

    fn lose_the_master(&mut self) -> Result<(), Failure> {
        let dead_after = self.dead_after();
        let killed = self.kill_alpha()?;
        let acting = self.until("no node took over", |state, _| {
            state.acting().is_some_and(|acting| acting != 0)
        })?;
        let took = acting.saturating_sub(killed);
        let ratio = took.as_secs_f64() / dead_after.as_secs_f64();
        let measured =
            format!("{} after the kill, {ratio:.2} x dead_after ({})", ms(took), ms(dead_after));
        self.report_master(&measured)
    }

    fn come_back(&mut self) -> Result<(), Failure> {
        let interim = self.state.acting().unwrap_or(0);
        self.restart_alpha()?;
        let back = self.until("alpha did not come back", is_agreed)?;
        let interim_name = self.cluster.name(interim);
        self.report(&format!("alpha follows {interim_name} at first"), "")?;
        let acting =
            self.until("alpha did not get mastership back", |state, _| state.acting() == Some(0))?;
        let waited = ms(acting.saturating_sub(back));
        let elected = self.state.nodes[0].elected_at.unwrap_or(acting);
        let demoted = self.state.nodes[interim].demoted_at.unwrap_or(elected);
        let gap = ms(elected.saturating_sub(demoted));
        self.report_master(&format!("handed over in {gap}, {waited} after alpha was back"))
    }

    fn stop_gracefully(&mut self) -> Result<(), Failure> {
        self.until("not all nodes followed alpha again", is_agreed)?;
        self.report("SIGTERM to alpha", "")?;
        self.leaving = Some(0);
        let asked = self.clock.elapsed();
        self.cluster.terminate(0);
        let acting = self.until("no node took over", |state, _| {
            state.acting().is_some_and(|acting| acting != 0)
        })?;
        self.report_master(&format!("{} after the signal", ms(acting.saturating_sub(asked))))?;
        self.until("alpha did not stop", |_, cluster| {
            cluster.process_state(0) == ProcessState::Ended
        })?;
        self.report("alpha has handed over and stopped", "")
    }

    /// With one or two nodes the loss of one is the loss of the quorum.
    fn lose_the_quorum(&mut self) -> Result<(), Failure> {
        let dead_after = self.dead_after();
        let killed = self.kill_alpha()?;
        if self.cluster.size() > 1 {
            let enough = killed + dead_after * 3;
            self.until("a node was master without a quorum", |state, _| {
                state.acting().is_none() && state.nodes[1].seen_at >= enough
            })?;
            self.report("no master: one of two is not a majority", "as expected")?;
        }
        let restarted = self.restart_alpha()?;
        let acting = self.until("no master was elected", |state, _| state.acting().is_some())?;
        self.report_master(&format!("{} after the restart", ms(acting.saturating_sub(restarted))))
    }

    fn kill_alpha(&mut self) -> Result<Duration, Failure> {
        let killed = self.clock.elapsed();
        self.cluster.kill(0);
        self.state.restart(0, self.clock.elapsed());
        self.report("kill -9 alpha", "")?;
        Ok(killed)
    }

    fn restart_alpha(&mut self) -> Result<Duration, Failure> {
        let restarted = self.clock.elapsed();
        self.state.restart(0, restarted);
        self.cluster.start(0)?;
        self.report("alpha started again", "")?;
        Ok(restarted)
    }

    /// Waits until `is_so`, and returns when that was observed. `otherwise` is the error if it does
    /// not happen.
    fn until(
        &mut self,
        otherwise: &str,
        is_so: impl Fn(&DemoState, &Cluster) -> bool,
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
                    if is_so(&self.state, self.cluster) {
                        return Ok(at);
                    }
                }
                recv(self.signals) -> signal => if signal != Ok(TerminalSignal::Resized) {
                    return Err(Failure::new(Exit::TryAgain, "interrupted"));
                },
                default(REAP_EVERY) => {}
            }
            if waited.elapsed() > limit {
                return Err(fault(&format!("{otherwise} within {}", ms(limit))));
            }
        }
    }

    /// Checks what must always hold.
    fn check(&mut self) -> Result<(), Failure> {
        if let Some((first, second)) = self.state.two_masters() {
            let [first, second] = [first, second].map(|index| self.cluster.name(index));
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

    /// dead_after, as the nodes report it; before they do, that of the slowest preset.
    fn dead_after(&self) -> Duration {
        let reported = self.state.nodes.iter().find_map(|entry| entry.status.as_ref());
        reported
            .map_or(Duration::from_secs(8), |status| Duration::from_millis(status.dead_after_ms))
    }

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
        let (service, node) = self.state.running_service().expect("it was awaited");
        let what = format!("service {service} runs on {node}");
        self.report(&what, "")
    }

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
