//! `quorate demo` runs a real cluster on the loopback interface, so that the user can watch it and
//! inject faults. The demo uses no files outside its temporary directory.
//!
//! | module | purpose |
//! |---|---|
//! | `processes` | runs this program once for each node |
//! | `proxy` | the network between the nodes, in which links can be cut |
//! | `cluster` | the directory, the files, and the actions on nodes (start, kill, cut) |
//! | `watcher` | observes the status and the events of each node |
//! | `state` | what the observations say about each node |
//! | `scenario` | the scripted run of `--once` |
//! | `tui`, `view` | the interactive screen and its keys |
//!
//! This crate depends on `cli` and the crates below it. Begin reading at `scenario.rs`.

use cluster::Cluster;
use quorate_cli::args::{Args, UsageError};
use quorate_cli::command::CommandGroup::{Internal, Try};
use quorate_cli::command::{CommandSpec, Operand, Parsed, action, option, spec, switch};
use quorate_cli::commands::Capability;
use quorate_cli::terminal::console::Outcome;
use quorate_cli::timing::Preset;
use quorate_supervisor::child_limits;
use quorate_system::failure::{Exit, Failure};
use quorate_system::signals;

mod state;
mod cluster;
mod tui;
mod processes;
mod proxy;
mod scenario;
mod view;
mod watcher;

/// The commands that this crate adds to the `quorate` program.
pub const CAPABILITY: Capability =
    Capability { commands: &[DEMO, NODE], listed_before: "init", groups: &[], daemon: None };

pub(crate) const DEMO: CommandSpec = CommandSpec {
    flags: &[
        option("nodes", "N", "number of nodes, 1 to 9 (default 3)"),
        switch("once", "run the scenario once, then exit"),
        option("timing", "PRESET", "default, lan, wan or auto; lan needs an idle machine"),
        switch("keep", "keep the directory with state and logs"),
    ],
    about: "Starts real nodes on this machine's loopback interface, with TLS, in a\n\
            temporary directory, and shows which one is master. Keys kill, pause, cut off\n\
            and restart nodes. With --once, or without a terminal, it runs one scenario\n\
            and prints measured times.",
    exits: &[(1, "a step of the scenario failed; the logs are shown")],
    examples: "quorate demo\n\
               quorate demo --once  # one failover, without a terminal",
    ..spec("demo", Try, "watch a cluster elect a master and fail over", demo)
};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DemoOptions {
    /// The number of nodes, from 1 to 9.
    pub nodes: usize,
    /// Whether to show the interactive view or run the scripted scenario.
    pub show: Show,
    /// The timing of the cluster.
    pub timing: Preset,
    /// Whether the directory with state and logs is kept after the demo.
    pub traces: Traces,
}

/// How the demo is shown.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Show {
    /// Show the interactive view. Without a terminal, the scripted scenario runs instead.
    Live,
    /// Run the scripted scenario once, and exit.
    Once,
}

/// What happens to the demo's directory when the demo ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Traces {
    /// The directory is removed.
    Removed,
    /// The directory is kept, with the state and logs of all nodes.
    Kept,
}

impl DemoOptions {
    pub fn parse(args: &mut Args) -> Result<Self, UsageError> {
        let nodes = match args.text("nodes")? {
            None => 3,
            Some(text) => match text.parse() {
                Ok(nodes @ 1..=9) => nodes,
                Ok(_) | Err(_) => {
                    return Err(args.error(format!("--nodes {text}: must be a number from 1 to 9")));
                }
            },
        };

        // The first preset in this list is the default for `--timing`. It tolerates a heavily
        // loaded machine, and its failover is slow enough to watch.
        let presets = [Preset::Default, Preset::Lan, Preset::Wan, Preset::Auto];
        let presets = presets.map(|preset| (preset.name(), preset));
        let timing = args.choice("timing", &presets)?;

        let show = if args.has("once") { Show::Once } else { Show::Live };
        let traces = if args.has("keep") { Traces::Kept } else { Traces::Removed };
        Ok(Self { nodes, show, timing, traces })
    }
}

fn demo(args: &mut Args) -> Parsed {
    let options = DemoOptions::parse(args)?;
    action(move |_, console| {
        // All traffic between the nodes passes through a proxy in this process. On a busy machine,
        // the proxy would delay their heartbeats. So give this process the same raised priority as
        // the nodes.
        child_limits::run_ahead();

        let signals = signals::catch_terminal()?;
        let mut cluster = Cluster::build(&options)?;

        // The interactive view needs a terminal, and only a terminal has a size.
        let is_live = options.show == Show::Live && console.style.size.is_some();
        let outcome = if is_live {
            tui::show(&mut cluster, &signals, console.style)
        } else {
            scenario::run(&mut cluster, &signals, console)
        };

        // Show the logs only if the demo has failed (`Exit::No`), not if it was interrupted.
        if outcome.as_ref().is_err_and(|failure| failure.exit == Exit::No) {
            console.note(&cluster.last_log_lines());
        }

        cluster.stop();
        if let Some(kept) = cluster.kept() {
            console.note(&format!("state and logs are kept in {}", kept.display()));
        }
        outcome
    })
}

pub(crate) const NODE: CommandSpec = CommandSpec {
    operand: Operand::Trailing("ARGUMENT"),
    ..spec("demo-node", Internal, "become a node that ends with the demo", become_node)
};

/// Turns this process into a node of a demo. Returns only on failure.
fn become_node(args: &mut Args) -> Parsed {
    let argv = std::mem::take(&mut args.operands);
    action(move |_, _| {
        let error = processes::become_node(&argv);
        Outcome::Err(Failure::new(Exit::No, format!("cannot start a node of the demo: {error}")))
    })
}
