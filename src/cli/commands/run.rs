//! The command line of `quorate run`, and of the two internal commands that it starts.

use std::time::Duration;

use log::Level;
use quorate_protocol::jobs;
use quorate_protocol::runner::program::{SignalTarget, StopRequest, StopSignal};
use quorate_run::options::{Containment, Ending, JobOptions, RunOptions, WaitLimit};
use quorate_run::{print, run};
use quorate_settings::duration;
use quorate_settings::service::STOP_DEFAULT;
use quorate_supervisor::{exec, run_supervisor};
use quorate_wire::run_session::RunWhile;

use crate::args::{Args, UsageError};
use crate::command::CommandGroup::{Internal, Run};
use crate::command::{
    CommandSpec, DENIED, Operand, Parsed, UNREACHABLE, action, option, spec, switch,
};

/// The default of `--grace` with `--while backup`.
const GRACE_OF_BACKUP: Duration = Duration::from_secs(2);
/// The default of `--wait` for a job: how long to wait before reporting the slot as missed.
const WAIT_DEFAULT: Duration = Duration::from_mins(10);
/// The shortest slot that `--per` accepts.
const PER_MIN: Duration = Duration::from_secs(1);
/// The longest slot that `--per` accepts.
const PER_MAX: Duration = Duration::from_hours(366 * 24);

pub(crate) const RUN: CommandSpec = CommandSpec {
    operand: Operand::Trailing("CMD"),
    flags: &[
        option("wait", "TIME", "how long to wait for mastership (default: no limit)"),
        switch("no-wait", "exit with 75 at once if this node is not master"),
        option("grace", "TIME", "how long CMD may take to end after SIGTERM"),
        option("signal", "NAME", "ask CMD to stop with this signal (default TERM)"),
        option("signal-to", "WHOM", "processes that get it: all (default) or first"),
        switch("restart", "restart CMD when it ends or mastership returns"),
        option("while", "ROLE", "role of this node: master (default) or backup"),
        option("contain", "WHEN", "control group: auto (default) or require"),
        option("once", "NAME", "run CMD as a job: once for each slot, on one node"),
        option("per", "TIME", "with --once: the length of a slot (default 1m)"),
        switch("again", "with --once: start an interrupted run anew"),
        switch("publish-output", "with --once: publish the last lines of a failed run"),
    ],
    about: "Starts CMD as soon as this node is master. For a program that should always\n\
            run on the master, `quorate service add` is simpler.\n\n\
            When mastership ends, CMD and its descendants get a SIGTERM. All of them are\n\
            dead before another node can be master, even if this daemon is killed or\n\
            hangs. `stop` in cluster.yaml limits the time for stopping. In a transfer,\n\
            failback or shutdown, CMD has --grace (default 90s) instead.\n\n\
            --signal replaces SIGTERM with INT, QUIT, HUP, USR1, USR2 or WINCH, also when\n\
            this command forwards it. With --signal-to first, the descendants do not get\n\
            the signal, so that a pool of workers can finish its tasks.\n\n\
            CMD must stay in the foreground: when CMD ends, its remaining descendants are\n\
            killed. Except with --once, a CMD that quorate could not end is refused, such\n\
            as docker run, or sudo without root.\n\n\
            The environment has QUORATE_TERM (the fencing token), QUORATE_NODE, _CLUSTER,\n\
            _CLUSTER_ID, _MASTER, _ROLE, _LEASE_MS, _SOCKET and _VERSION. CMD inherits\n\
            your open files, as with env(1). Signals are forwarded to CMD, and a second\n\
            SIGTERM kills it. Ctrl-Z does not suspend CMD, and signals that nohup(1)\n\
            ignores stay ignored.\n\n\
            CMD runs in its own control group, so that the kernel can kill all its\n\
            processes. If no control group can be created, you get a warning; the daemon\n\
            then searches for leftover processes if both processes of this command are\n\
            killed at once. With --contain=require, CMD never runs without a control\n\
            group.\n\n\
            With --restart, the pause before a restart grows from 0.1 s to 30 s. After\n\
            five failures in a row, each within 10 s of the start, mastership is handed\n\
            over. This node then does not run for election for one minute, and after\n\
            further failures for up to ten minutes.\n\n\
            With --while backup, CMD runs while this node follows a master and has a\n\
            quorum. No lease waits for CMD to stop. CMD is killed 2 s after SIGTERM, or\n\
            after --grace (1 m at most).\n\n\
            With --once, put the same cron entry on every node. The master starts CMD once\n\
            for each slot. A slot is the minute, or the period of --per, in which cron ran\n\
            the entry, in UTC. The other nodes wait until CMD has started, and exit with\n\
            0. After --wait (default 10m) they report the slot as missed. A planned end of\n\
            mastership lets CMD continue for --grace. With --again, the other nodes wait\n\
            until CMD has ended, and the next master repeats an interrupted run, twice at\n\
            most. CMD also gets QUORATE_JOB and QUORATE_SLOT. See `quorate job list`.\n\n\
            A job waits while services or the master hook are starting on the master, for\n\
            at most three quarters of --wait. With --wait 0s, it starts at once.\n\n\
            With --publish-output, the last five lines of a failed job are stored on every\n\
            node. The job's contacts, all operators, and anybody who can reach a node's\n\
            HTTP port can read them, the latter without a login. Only the secrets that\n\
            quorate itself stores are masked. The lines come from standard error, and from\n\
            standard output if that has the same destination. CMD writes them to a pipe,\n\
            and the job fails if quorate cannot pass them on.",
    exits: &[
        UNREACHABLE,
        (75, "mastership lost or elsewhere, daemon too busy, or job not completed"),
        DENIED,
        (124, "timed out waiting for mastership"),
        (125, "quorate failed, lost output, or found no required control group"),
        (126, "CMD cannot be started, or is refused"),
        (127, "CMD was not found"),
    ],
    examples: "quorate run --restart -- /usr/local/bin/worker\n\
               quorate run --once backup -- /usr/local/bin/backup  # in cron, on every node",
    ..spec("run", Run, "run a program only while this node is master", parse)
};

fn parse(args: &mut Args) -> Parsed {
    let misplaced = misplaced_flag(args);
    let options = run_options(args)?;

    action(move |paths, _| {
        if let Some(flag) = misplaced {
            let warning = format!(
                "--{flag} comes after the command, so the command gets it. Write the flags of \
                 quorate first, and end them with --: quorate run [FLAG...] -- CMD"
            );
            print(Level::Warn, &warning);
        }
        Ok(run(&options, &paths.socket))
    })
}

/// Looks for a misplaced flag, as in `quorate run worker --restart`, where `--restart` goes to the
/// user's program. Returns the first such argument that is also a flag of `quorate run`.
///
/// The program may really have a flag of that name, so this causes only a warning. A `--` before
/// the program suppresses the warning.
fn misplaced_flag(args: &Args) -> Option<&'static str> {
    if args.has_separator {
        return None;
    }

    args.operands.iter().find_map(|word| {
        let flag = word.to_str()?.strip_prefix("--")?;
        let name = flag.split_once('=').map_or(flag, |(name, _)| name);
        // Do not warn if `quorate run` has received this flag too, as in `quorate run --restart
        // worker --restart`. The second occurrence is then evidently meant for the program.
        let run_flag =
            RUN.flags.iter().find(|run_flag| run_flag.long == name && !args.has(name))?;
        Some(run_flag.long)
    })
}

pub fn run_options(args: &mut Args) -> Result<RunOptions, UsageError> {
    if args.operands.is_empty() {
        return Err(args.error("CMD is missing: quorate run [FLAG...] -- CMD"));
    }

    let job = job_options(args)?;
    let timeout = match (args.has("wait"), args.has("no-wait")) {
        (true, true) => return Err(args.error("use either --wait or --no-wait")),
        (true, false) => WaitLimit::Limited(args.duration("wait", Duration::ZERO)?),
        (false, true) => WaitLimit::None,
        (false, false) if job.is_some() => WaitLimit::Limited(WAIT_DEFAULT),
        (false, false) => WaitLimit::Endless,
    };

    let role =
        args.choice("while", &[("master", RunWhile::Master), ("backup", RunWhile::Backup)])?;
    let default_grace = match role {
        RunWhile::Master => duration::parse(STOP_DEFAULT).expect("the default is a duration"),
        RunWhile::Backup => GRACE_OF_BACKUP,
    };
    let grace = args.duration("grace", default_grace)?;

    let containments = [("auto", Containment::Preferred), ("require", Containment::Required)];
    let containment = args.choice("contain", &containments)?;
    let ending = if args.has("restart") { Ending::Restart } else { Ending::Leave };

    let stop_request = stop_request(args)?;
    let cmd = std::mem::take(&mut args.operands);
    Ok(RunOptions { role, timeout, grace, stop_request, ending, containment, job, cmd })
}

/// Parses `--once` and its related flags. Returns `None` if `--once` is not given.
fn job_options(args: &mut Args) -> Result<Option<JobOptions>, UsageError> {
    let Some(name) = args.text("once")? else {
        return match ["per", "again", "publish-output"].into_iter().find(|flag| args.has(flag)) {
            Some(flag) => Err(args.error(format!("--{flag} needs --once NAME"))),
            None => Ok(None),
        };
    };

    jobs::check_name(&name).map_err(|why| args.error(format!("--once: {why}")))?;
    if let Some(flag) = ["restart", "while", "no-wait"].into_iter().find(|flag| args.has(flag)) {
        return Err(args.error(format!("use either --once or --{flag}")));
    }

    let per = args.duration("per", Duration::from_mins(1))?;
    if !(PER_MIN..=PER_MAX).contains(&per) || per.subsec_nanos() != 0 {
        return Err(args.error("--per takes whole seconds from 1s to 366d"));
    }

    Ok(Some(JobOptions {
        name: name.into(),
        per,
        repeats: args.has("again"),
        publishes_output: args.has("publish-output"),
    }))
}

/// Parses `--signal` and `--signal-to`.
fn stop_request(args: &mut Args) -> Result<StopRequest, UsageError> {
    let signal = match args.text("signal")? {
        Some(name) => StopSignal::named(&name).ok_or_else(|| {
            args.error(format!("--signal {name}: must be one of {}", StopSignal::names()))
        })?,
        None => StopSignal::default(),
    };
    let targets = [("all", SignalTarget::All), ("first", SignalTarget::First)];
    Ok(StopRequest { signal, to: args.choice("signal-to", &targets)? })
}

/// The internal command that runs as the supervisor of the user's program.
pub(crate) const KEEPER: CommandSpec = CommandSpec {
    operand: Operand::Trailing("CMD"),
    ..spec("run-keeper", Internal, "supervise a program that runs under mastership", keeper)
};

fn keeper(args: &mut Args) -> Parsed {
    let cmd = std::mem::take(&mut args.operands);
    action(move |_, _| Ok(run_supervisor::run(&cmd)))
}

/// The internal command with which the supervisor launches the user's program.
pub(crate) const LAUNCH: CommandSpec = CommandSpec {
    operand: Operand::Trailing("CMD"),
    ..spec("run-launch", Internal, "become a program that runs under mastership", launch)
};

fn launch(args: &mut Args) -> Parsed {
    let argv = std::mem::take(&mut args.operands);
    action(move |_, _| Ok(exec::run(&argv)))
}
