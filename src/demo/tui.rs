//! The interactive demo. It draws the state of the cluster, and performs the actions that the user
//! selects by key. Requests that may be slow run in separate threads.

use core::time::Duration;

use crossbeam_channel::{Receiver, Sender, bounded, select};
use quorate_cli::terminal::console::Outcome;
use quorate_cli::terminal::screen::{self, Screen};
use quorate_cli::terminal::style::Style;
use quorate_client::client;
use quorate_system::clock::Stopwatch;
use quorate_system::failure::{Exit, Failure};
use quorate_system::signals::TerminalSignal;
use quorate_system::thread;
use quorate_wire::control::{HandoverReport, Request};
use quorate_wire::words::EventLevel;

use crate::cluster::{Cluster, ProcessState};
use crate::state::{DemoState, Line};
use crate::view::{self, Row, ScreenText};
use crate::watcher;

/// How often each node is polled.
const ASK_EVERY: Duration = Duration::from_millis(100);

/// How often the screen is drawn.
const DRAW_EVERY: Duration = Duration::from_millis(200);

/// How long a handover may take before its outcome counts as unknown.
const HANDOVER_LIMIT: Duration = Duration::from_secs(30);

/// How long a node avoids running for election after the user has made it step down.
const HOLD_OFF_MS: u64 = 10_000;

/// Runs the interactive view until the user presses `q` or Ctrl-C, or a signal ends the demo.
pub(super) fn show(
    cluster: &mut Cluster,
    signals: &Receiver<TerminalSignal>,
    style: Style,
) -> Outcome {
    let clock = Stopwatch::start();
    let sockets: Vec<_> = (0..cluster.size()).map(|index| cluster.socket(index).clone()).collect();
    let observations = watcher::watch(sockets.into_iter(), clock, ASK_EVERY)?;
    for index in 0..cluster.size() {
        cluster.start(index)?;
    }

    let (answers_in, answers) = bounded(16);
    let state = DemoState::new(cluster.size());
    let mut live = Live { cluster, state, clock, selected: 0, answers_in };

    // Show the directory, so that the user can remove it if the demo is killed before it can clean
    // up.
    let directory = live.cluster.directory().display().to_string();
    live.note(format!("state and logs are in {directory} until the demo ends"));
    live.note(format!("web page of the cluster: {}", live.cluster.page()));

    let mut screen = Screen::enter()?;
    let keys = screen::keys()?;
    let mut drawn = Stopwatch::start();
    live.draw(&mut screen, style)?;

    loop {
        select! {
            recv(observations) -> observation => match observation {
                Ok(observation) => live.state.take(observation),
                Err(_) => return Err(Failure::new(Exit::No, "the watchers have stopped")),
            },
            recv(keys) -> key => {
                // The channel closes when the input ends, which counts as `q`.
                if live.press(key.unwrap_or(b'q'))? == KeyAction::Leave {
                    return Ok(Exit::Done);
                }
                live.draw(&mut screen, style)?;
            }
            recv(answers) -> answer => if let Ok(answer) = answer {
                live.note(answer);
            },
            recv(signals) -> signal => if signal != Ok(TerminalSignal::Resized) {
                return Ok(Exit::Done);
            },
            default(drawn.left_of(DRAW_EVERY)) => {}
        }

        live.watch_service()?;
        if drawn.elapsed() >= DRAW_EVERY {
            live.reap();
            live.draw(&mut screen, style)?;
            drawn = Stopwatch::start();
        }
    }
}

/// Whether the main loop continues or exits after a key press.
#[derive(Clone, Copy, PartialEq, Eq)]
enum KeyAction {
    Stay,
    Leave,
}

/// The state of the interactive demo.
struct Live<'a> {
    cluster: &'a mut Cluster,
    state: DemoState,
    clock: Stopwatch,
    /// The index of the selected node, on which the user's key presses act.
    selected: usize,
    /// The channel on which the request threads send the outcome of a transfer or step-down.
    answers_in: Sender<String>,
}

impl Live<'_> {
    /// Performs the action of `key` on the selected node.
    fn press(&mut self, key: u8) -> Result<KeyAction, Failure> {
        let index = self.selected;
        match key {
            b'1'..=b'9' => {
                let chosen = usize::from(key - b'1');
                if chosen < self.cluster.size() {
                    self.selected = chosen;
                }
            }
            b'k' => self.kill(index),
            b'p' => self.pause_or_resume(index),
            b'c' => self.cut_or_heal(index),
            b'r' => self.restart(index)?,
            b't' => self.transfer(index)?,
            b's' => self.step_down(index)?,
            b'q' | b'Q' => return Ok(KeyAction::Leave),
            _ => {}
        }
        Ok(KeyAction::Stay)
    }

    fn kill(&mut self, index: usize) {
        if self.cluster.process_state(index) != ProcessState::Ended {
            self.cluster.kill(index);
            self.state.restart(index, self.clock.elapsed());
            self.note(format!("kill -9 {}", self.cluster.name(index)));
        }
    }

    fn pause_or_resume(&mut self, index: usize) {
        let name = self.cluster.name(index);
        match self.cluster.process_state(index) {
            ProcessState::Running => {
                self.cluster.pause(index);
                self.note(format!("SIGSTOP {name}"));
            }
            ProcessState::Paused => {
                self.cluster.resume(index);
                self.note(format!("SIGCONT {name}"));
            }
            ProcessState::Ended => self.note(format!("{name} is not running: press r to start it")),
        }
    }

    fn cut_or_heal(&mut self, index: usize) {
        let name = self.cluster.name(index);
        if self.cluster.is_cut(index) {
            self.cluster.reconnect(index);
            self.note(format!("{name} is connected again"));
        } else {
            self.cluster.cut(index);
            self.note(format!("{name} is cut off from the others"));
        }
    }

    fn restart(&mut self, index: usize) -> Result<(), Failure> {
        let name = self.cluster.name(index);
        if self.cluster.process_state(index) != ProcessState::Ended {
            self.cluster.kill(index);
        }
        self.state.restart(index, self.clock.elapsed());
        self.cluster.start(index)?;
        self.note(format!("{name} is started"));
        Ok(())
    }

    fn transfer(&mut self, index: usize) -> Result<(), Failure> {
        let to = self.cluster.name(index);
        self.note(format!("transfer to {to}"));
        self.ask_master(Request::Transfer { to: Some(to.to_owned()) })
    }

    fn step_down(&mut self, index: usize) -> Result<(), Failure> {
        self.note(format!("{} is asked to step down", self.cluster.name(index)));
        self.ask(index, Request::StepDown { hold_off_ms: HOLD_OFF_MS })
    }

    /// Sends `request` to the active master. If there is no master, the request goes to the
    /// selected node, whose answer explains why it fails.
    fn ask_master(&mut self, request: Request) -> Result<(), Failure> {
        let index = self.state.acting().unwrap_or(self.selected);
        self.ask(index, request)
    }

    /// Sends `request` to a node from a new thread. The answer appears in the on-screen log.
    fn ask(&mut self, index: usize, request: Request) -> Result<(), Failure> {
        let socket = self.cluster.socket(index).clone();
        let answers = self.answers_in.clone();

        thread::spawn("handover", move || {
            let message = match client::ask::<HandoverReport>(&socket, &request, HANDOVER_LIMIT) {
                Ok(report) => report.message,
                Err(error) => error.to_string(),
            };
            // Sending fails only if the demo has already ended.
            let _ = answers.send(message);
        })?;
        Ok(())
    }

    /// Logs when a process of the service appears or dies. The events of the nodes cannot show
    /// that: a paused daemon reports the death only when it resumes, and a killed one never does.
    fn watch_service(&mut self) -> Result<(), Failure> {
        for index in 0..self.cluster.size() {
            if let Some(pid) = self.cluster.take_dead_service(index)? {
                self.state.nodes[index].service_dead_at = Some(self.clock.elapsed());
                self.note_process(index, pid, "is dead");
            }
        }

        if let Some(index) = self.state.acting()
            && let Some(pid) = self.cluster.find_service(index)?
        {
            self.state.nodes[index].service_dead_at = None;
            self.note_process(index, pid, "has started");
        }
        Ok(())
    }

    fn note_process(&mut self, index: usize, pid: i32, change: &str) {
        self.state.add(Line {
            at: self.clock.elapsed(),
            who: "/proc".to_owned(),
            what: format!("shop's program on {} {change} (pid {pid})", self.cluster.name(index)),
            level: Some(EventLevel::Info),
        });
    }

    /// Logs the nodes whose daemon has exited unexpectedly.
    fn reap(&mut self) {
        for (index, status) in self.cluster.reap() {
            self.state.restart(index, self.clock.elapsed());
            self.note(format!("the daemon of {} ended: {status}", self.cluster.name(index)));
        }
    }

    fn note(&mut self, what: String) {
        self.state.note(self.clock.elapsed(), what);
    }

    fn draw(&self, screen: &mut Screen, style: Style) -> Result<(), Failure> {
        let row = |index: usize| Row {
            name: self.cluster.name(index),
            process_state: self.cluster.process_state(index),
            is_cut: self.cluster.is_cut(index),
            entry: &self.state.nodes[index],
        };
        let content = ScreenText {
            rows: (0..self.cluster.size()).map(row).collect(),
            state: &self.state,
            selected: self.selected,
            timing: self.cluster.timing().name(),
            now: self.clock.elapsed(),
        };

        let size = screen::size();
        let style = Style { size: Some(size), ..style };
        screen.draw(&view::screen(&content, style), size)?;
        Ok(())
    }
}
