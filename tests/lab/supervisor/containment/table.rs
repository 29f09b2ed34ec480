//! The three dimensions of the containment matrix.

use Failure::{Freeze, Isolate, Kill, NoMemory, Stop, Transfer};
use Victim::{Client, Daemon, Guard, Supervisor};

/// Where daemon and client run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Platform {
    /// As the user of the tests, with the control groups of this machine.
    Plain,
    NoCgroup,
    ReadOnlyCgroup,
    Unprivileged,
    HiddenProcesses,
    IgnoredChildren,
    /// The daemon is PID 1 of a namespace that the client enters.
    Pid1,
    /// The same in a container of podman and runc, with their default restrictions.
    Podman,
    /// In a time namespace, with this offset in seconds.
    Clocks(i32),
    /// As services of this init, from the shipped files.
    Init(&'static str),
    /// The program of the master is the `command` of a service, and the client is its runner.
    Service,
}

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
    // No clock may become negative, and the machine may have booted a moment ago.
    ("clocks behind", Platform::Clocks(-30)),
    ("systemd", Platform::Init("systemd")),
    ("OpenRC", Platform::Init("openrc")),
    ("runit", Platform::Init("runit")),
    ("service", Platform::Service),
];

pub(super) const PROGRAMS: [&str; 9] =
    ["obeys", "ignores", "leaves", "forgets", "names", "stops", "forks", "holds", "changes"];

/// What each program does. The arguments are the shared log, a directory of its own, and its name.
/// The process that is hardest to end creates the file `acts` there.
pub(super) const PROGRAMS_SH: &str = r#"
log=$1 own=$2
write() { while echo "$QUORATE_TERM" >> "$log"; do sleep 0.05; done; }
act() { : > "$own/acts"; write; }
[ "$3" = obeys ] || [ "$3" = hook ] || trap '' TERM HUP INT
case $3 in
hook) sh "$0" "$log" "$own" "$4" > /dev/null 2>&1 & ;;
backup) : > "$own/ran" ;;
obeys | ignores) act ;;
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

/// A process of quorate on the master.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Victim {
    Daemon,
    Client,
    Supervisor,
    /// Where it is a victim, the hook `master` starts a second copy of the program.
    Guard,
}

/// What happens on the master.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Failure {
    Transfer,
    Stop,
    Isolate,
    /// Client and supervisor get no more memory, and the daemon is killed as by the OOM killer.
    NoMemory,
    /// SIGKILL for these at once.
    Kill(&'static [Victim]),
    /// SIGSTOP for these.
    Freeze(&'static [Victim]),
}

pub(super) const FAILURES: [(&str, Failure); 20] = [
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
    ("kill all", Kill(&[Daemon, Client, Supervisor, Guard])),
    ("freeze daemon", Freeze(&[Daemon])),
    ("freeze client", Freeze(&[Client])),
    ("freeze supervisor", Freeze(&[Supervisor])),
    ("freeze guard", Freeze(&[Guard])),
    ("freeze all", Freeze(&[Daemon, Client, Supervisor, Guard])),
];

impl Failure {
    pub(super) fn hits(self, victim: Victim) -> bool {
        match self {
            Transfer => false,
            Stop | Isolate | NoMemory => victim == Daemon,
            Kill(victims) | Freeze(victims) => victims.contains(&victim),
        }
    }
}
