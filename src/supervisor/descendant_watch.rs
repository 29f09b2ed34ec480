//! Follows the processes of a running program, to find those that could outlive it (R310).
//!
//! - A process group that the program creates, as under `su -c`, `timeout` or `setsid`, gets a
//!   [`KillSwitch`] of its own.
//! - A process that the supervisor may not kill, as under `sudo`, is reported if it stays.
//!
//! The watch follows the kernel's lists of children, so its cost does not depend on the other
//! processes of the machine. It sees nothing in a kernel without CONFIG_PROC_CHILDREN.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_protocol::types::Moment;
use quorate_system::cgroup::Cgroup;
use quorate_system::kill_switch::KillSwitch;
use quorate_system::{kill, procfs};
use rustix::io::Errno;
use rustix::process::{Pid, getpid, test_kill_process_group};

/// The shortest time between two looks.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The pause after a look is at least this many times as long as the look, which bounds the cost
/// for a program with thousands of threads.
const PAUSE_FACTOR: u32 = 200;
/// How long a program may have a process that the supervisor may not kill.
const UNKILLABLE_FOR: Duration = Duration::from_secs(10);
/// The maximum number of switches. Each takes two file descriptors.
const SWITCHES_MAX: usize = 32;
/// Exim's `sendmail` is set-user-ID root, and delivers in the background for as long as the mail
/// server takes ("Security considerations" in Exim's specification). That is no work of the program.
const MAILERS: [&str; 2] = ["exim", "sendmail"];

pub(crate) struct DescendantWatch {
    /// The id of the program's first process.
    main: i32,
    /// The switch of each process group, by the id of the group.
    switches: BTreeMap<i32, KillSwitch>,
    /// When each process that the supervisor may not kill was first seen.
    unkillable: BTreeMap<i32, Moment>,
    next_look: Moment,
}

impl DescendantWatch {
    /// Begins to watch a program whose first process is `main`, and has the switch `switch`.
    pub(crate) fn new(main: Pid, switch: KillSwitch, now: Moment) -> Self {
        let main = main.as_raw_pid();
        let switches = BTreeMap::from([(main, switch)]);
        Self { main, switches, unkillable: BTreeMap::new(), next_look: now }
    }

    /// Looks at the descendants of this process, unless it has just done so. The look is abandoned
    /// at `deadline`. Returns whether a look was due.
    pub(crate) fn look(&mut self, now: Moment, deadline: Moment) -> bool {
        if !now.may_have_reached(self.next_look) {
            return false;
        }

        if let Some(descendants) = descendants(deadline) {
            self.arm_groups(&descendants);
            let unkillable = descendants.into_iter().filter(|pid| !kill::is_permitted(*pid));
            let since = |pid| self.unkillable.get(&pid).copied().unwrap_or(now);
            self.unkillable = unkillable.map(|pid| (pid, since(pid))).collect();
        }

        let took = crate::now().held_since(now);
        self.next_look = now.after(LOOK_EVERY.max(took * PAUSE_FACTOR));
        true
    }

    /// Returns a process that the supervisor has been unable to kill for too long. The kernel kills
    /// the members of `cgroup`, whatever their user (`cgroup.kill` in cgroup-v2.rst).
    pub(crate) fn lasting_unkillable(&self, now: Moment, cgroup: Option<&Cgroup>) -> Option<i32> {
        let is_lasting = |since: &Moment| now.held_since(*since) >= UNKILLABLE_FOR;
        let lasting = self.unkillable.iter().filter(|(_, since)| is_lasting(since));
        lasting.map(|(pid, _)| *pid).find(|pid| can_escape(*pid, cgroup) && !is_mailer(*pid))
    }

    /// Kills the process groups that have a switch.
    pub(crate) fn kill_groups(&mut self) {
        self.switches.clear();
    }

    fn arm_groups(&mut self, descendants: &[i32]) {
        // The first process gets its switch before it creates its group. Dropping the switch of any
        // other empty group kills nothing.
        self.switches.retain(|group, _| *group == self.main || !is_empty(*group));

        let known: BTreeSet<i32> = descendants.iter().copied().collect();
        let own_session = procfs::session_of(getpid().as_raw_pid());
        for &pid in descendants {
            // The session is read first, because the process may be about to leave ours.
            let is_detached = procfs::session_of(pid).is_some_and(|it| Some(it) != own_session);
            let Some(group) = procfs::group_of(pid).and_then(Pid::from_raw) else { continue };

            // Any other group may have members that are no descendants, such as a terminal's shell.
            let id = group.as_raw_pid();
            let is_of_program = is_detached || known.contains(&id);
            if !is_of_program || self.switches.contains_key(&id) {
                continue;
            }
            if self.switches.len() >= SWITCHES_MAX {
                return;
            }
            match KillSwitch::arm(group) {
                Ok(switch) => drop(self.switches.insert(id, switch)),
                Err(error) => log::debug!("no kill switch for process group {id}: {error}"),
            }
        }
    }
}

/// Returns the descendants of this process, parents first, or `None` if `deadline` has passed.
fn descendants(deadline: Moment) -> Option<Vec<i32>> {
    let mut found = vec![getpid().as_raw_pid()];
    let mut next = 0;
    while let Some(&parent) = found.get(next) {
        if crate::now().may_have_reached(deadline) {
            return None;
        }
        // The list is missing if the process has just exited, or /proc hides it.
        found.extend(procfs::listed_children(parent).unwrap_or_default());
        next += 1;
    }
    Some(found.split_off(1))
}

/// Returns whether `pid` is alive, and can be killed neither by a signal nor through `cgroup`.
pub(crate) fn can_escape(pid: i32, cgroup: Option<&Cgroup>) -> bool {
    if kill::is_permitted(pid) {
        return false;
    }
    let is_zombie = matches!(procfs::Process::read(pid), Ok(Some(process)) if process.is_dead());
    let is_contained = cgroup.is_some_and(|it| it.members().is_ok_and(|all| all.contains(&pid)));
    !is_zombie && !is_contained
}

fn is_mailer(pid: i32) -> bool {
    let name = procfs::name_of(pid);
    MAILERS.iter().any(|mailer| name.starts_with(mailer))
}

fn is_empty(group: i32) -> bool {
    Pid::from_raw(group).is_none_or(|group| test_kill_process_group(group) == Err(Errno::SRCH))
}
