//! The three dimensions of the containment matrix: platforms, test programs and failures.

use Failure::{Freeze, Isolate, Kill, KillWithoutRestart, NoMemory, Stop, Transfer};
use Victim::{Client, Daemon, Guard, Supervisor};

/// The environment in which the daemon and the `quorate run` client run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Platform {
    /// The processes run as the user who runs the tests, with this machine's control groups.
    Plain,
    /// No cgroup2 file system is mounted.
    NoCgroup,
    /// The cgroup2 file system is mounted read-only.
    ReadOnlyCgroup,
    /// The processes run as the user `nobody`.
    Unprivileged,
    /// The processes run as `nobody`, and /proc is mounted with `hidepid=2`.
    HiddenProcesses,
    /// The processes start with SIGCHLD ignored.
    IgnoredChildren,
    /// The daemon is PID 1 of its own PID namespace, and the client joins that namespace.
    Pid1,
    /// The daemon is PID 1 of a podman container, with runc and the default restrictions.
    Podman,
    /// The processes run in a time namespace with this clock offset, in seconds.
    Clocks(i32),
    /// The processes run as services of this init system, using the shipped service files.
    Init(&'static str),
    /// The program is the `command` of a quorate service. The service runner acts as the client.
    Service,
}

/// All platforms, each with the name by which a test selects it.
pub(super) const PLATFORMS: [(&str, Platform); 14] = [
    ("control group", Platform::Plain),
    ("no control group", Platform::NoCgroup),
    ("read-only control groups", Platform::ReadOnlyCgroup),
    ("ordinary user", Platform::Unprivileged),
    ("hidepid=2", Platform::HiddenProcesses),
    ("SIGCHLD ignored", Platform::IgnoredChildren),
    ("PID 1", Platform::Pid1),
    ("podman", Platform::Podman),
    ("clocks ahead", Platform::Clocks(86_400)),
    // Set the clocks back by only 30 s, because a larger offset could make them negative on a
    // machine that has just booted.
    ("clocks behind", Platform::Clocks(-30)),
    ("systemd", Platform::Init("systemd")),
    ("OpenRC", Platform::Init("openrc")),
    ("runit", Platform::Init("runit")),
    ("service", Platform::Service),
];

/// The names of the test programs in `PROGRAMS_SH`.
///
/// | name | behaviour |
/// |---|---|
/// | `obeys` | exits on SIGTERM |
/// | `ignores` | ignores SIGTERM, as all of the following do |
/// | `wraps` | runs `ignores` as a child, without `exec` |
/// | `leaves` | leaves a child behind in a separate session |
/// | `forgets` | starts a child in a separate session with a cleared environment |
/// | `names` | starts a child whose name has brackets, spaces and invalid UTF-8 |
/// | `stops` | starts a child, and then stops itself with SIGSTOP |
/// | `forks` | starts a chain of processes, each of which forks and exits |
/// | `holds` | holds a file lock |
/// | `changes` | starts a child as another user |
pub(super) const PROGRAMS: [&str; 10] = [
    "obeys", "ignores", "wraps", "leaves", "forgets", "names", "stops", "forks", "holds", "changes",
];

/// The shell script that implements the test programs. Its arguments are the shared log, a private
/// directory, and the name of the program.
///
/// Each program shows that it is running by creating the file `acts` in the private directory. If
/// it has several processes, the one that is hardest to kill creates the file.
///
/// Five of the script's cases are not test programs:
/// - `hook` is the `master` hook, and starts the program `$4` in the background;
/// - `exits` replaces that program if the hook must leave nothing behind;
/// - `backup` is the `backup` hook;
/// - `recalls` is the child of `forgets`;
/// - `hops` is the child of `forks`.
pub(super) const PROGRAMS_SH: &str = r#"
log=$1 own=$2
write() { while echo "$QUORATE_TERM" >> "$log"; do sleep 0.05; done; }
act() { : > "$own/acts"; write; }
[ "$3" = obeys ] || [ "$3" = hook ] || trap '' TERM HUP INT
case $3 in
hook) sh "$0" "$log" "$own" "$4" > /dev/null 2>&1 & ;;
exits) : > "$own/acts" ;;
backup) : > "$own/ran" ;;
obeys | ignores) act ;;
wraps) sh "$0" "$log" "$own" ignores; exit ;;
leaves) (setsid sh "$0" "$log" "$own" ignores &); exec sleep 600 ;;
forgets) setsid env -i PATH="$PATH" sh "$0" "$log" "$own" recalls "$QUORATE_TERM" &
    case $own in *.run.d) wait ;; esac ;;
recalls) QUORATE_TERM=$4; act ;;
# The kernel cuts this name within a character.
names) ln -sf /bin/sh "$own/) (Z 1обработчик"
    "$own/) (Z 1обработчик" "$0" "$log" "$own" ignores & wait ;;
stops) sh "$0" "$log" "$own" ignores & kill -STOP $$; wait ;;
forks) sh "$0" "$log" "$own" hops & exec sleep 600 ;;
hops) : > "$own/acts"; echo "$QUORATE_TERM" >> "$log"; sleep 0.01; sh "$0" "$log" "$own" hops & ;;
holds) exec 9> "$own/lock"; flock 9; act ;;
changes) setpriv --reuid 65534 --regid 65534 --clear-groups sh "$0" "$log" "$own" ignores & wait ;;
esac
"#;

/// A quorate process on the master that a failure can hit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Victim {
    Daemon,
    /// The `quorate run` process, or the service runner.
    Client,
    /// The client's child, which starts and supervises the program.
    Supervisor,
    /// The process that supervises the hooks. In tests that hit this process, the `master` hook
    /// starts a second copy of the test program, so that there is something to supervise.
    Guard,
}

/// All victims, each after its parent.
pub(super) const ALL_VICTIMS: [Victim; 4] = [Daemon, Client, Supervisor, Guard];

/// The failure that is injected on the master.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Failure {
    /// Mastership is transferred to another node.
    Transfer,
    /// The daemon is shut down normally.
    Stop,
    /// The master is cut off from the network.
    Isolate,
    /// The client and the supervisor cannot allocate memory, and the daemon gets SIGKILL, as it
    /// would from the OOM killer.
    NoMemory,
    /// These processes get SIGKILL at the same time.
    Kill(&'static [Victim]),
    KillWithoutRestart,
    /// These processes get SIGSTOP.
    Freeze(&'static [Victim]),
}

/// All failures, each with the name by which a test selects it.
pub(super) const FAILURES: [(&str, Failure); 21] = [
    ("transfer", Transfer),
    ("stop", Stop),
    ("isolate", Isolate),
    ("no memory", NoMemory),
    ("kill daemon", Kill(&[Daemon])),
    ("kill client", Kill(&[Client])),
    ("kill supervisor", Kill(&[Supervisor])),
    ("kill guard", Kill(&[Guard])),
    ("kill daemon and client", Kill(&[Daemon, Client])),
    ("kill daemon and supervisor", Kill(&[Daemon, Supervisor])),
    ("kill daemon and guard", Kill(&[Daemon, Guard])),
    ("kill client and supervisor", Kill(&[Client, Supervisor])),
    ("kill client and guard", Kill(&[Client, Guard])),
    ("kill supervisor and guard", Kill(&[Supervisor, Guard])),
    ("kill all", Kill(&ALL_VICTIMS)),
    ("kill all without restart", KillWithoutRestart),
    ("freeze daemon", Freeze(&[Daemon])),
    ("freeze client", Freeze(&[Client])),
    ("freeze supervisor", Freeze(&[Supervisor])),
    ("freeze guard", Freeze(&[Guard])),
    ("freeze all", Freeze(&ALL_VICTIMS)),
];

impl Failure {
    /// Returns whether this failure affects the process `victim` directly.
    pub(super) fn hits(self, victim: Victim) -> bool {
        match self {
            Transfer => false,
            KillWithoutRestart => true,
            Stop | Isolate | NoMemory => victim == Daemon,
            Kill(victims) | Freeze(victims) => victims.contains(&victim),
        }
    }
}

/// Returns whether the matrix has a cell for this combination.
pub(super) fn has_cell(platform: Platform, program: &str, failure: Failure) -> bool {
    // The program `changes` switches to another user, which requires root.
    if program == "changes" && platform.is_unprivileged() {
        return false;
    }
    if failure != KillWithoutRestart {
        return true;
    }

    // An init system restarts the daemon, and only the next daemon kills a separate session.
    !matches!(platform, Platform::Init(_)) && !["leaves", "forgets"].contains(&program)
}
