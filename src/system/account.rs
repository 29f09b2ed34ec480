//! Changes the user and group of a process that is about to execute a program (credentials(7)).

use std::io;

use rustix::process::{Gid, Uid, geteuid};
use rustix::thread::{self, CapabilitySet, CapabilitySets};

/// A user and its primary group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Account {
    /// The user id.
    pub uid: u32,
    /// The group id.
    pub gid: u32,
}

impl Account {
    /// Returns whether this process already runs as this user, or has the capabilities to become
    /// it.
    pub fn is_available(self) -> bool {
        let needed = CapabilitySet::SETUID | CapabilitySet::SETGID;
        geteuid().as_raw() == self.uid
            || thread::capabilities(None).is_ok_and(|sets| sets.effective.contains(needed))
    }

    /// Changes permanently to this account, without supplementary groups or capabilities. The
    /// process must have only one thread.
    pub fn assume(self) -> io::Result<()> {
        self.assume_with(&[])
    }

    /// Like `assume`, but with `groups` as the supplementary groups.
    pub fn assume_with(self, groups: &[u32]) -> io::Result<()> {
        // Reject the highest id, which the kernel interprets as "leave the id unchanged".
        if self.uid.max(self.gid) == u32::MAX || groups.contains(&u32::MAX) {
            return Err(io::ErrorKind::InvalidInput.into());
        }

        let uid = Uid::from_raw(self.uid);
        let gid = Gid::from_raw(self.gid);
        // Change the groups first, because changing the user gives up the right to do so.
        if geteuid() != uid {
            thread::set_thread_groups(
                &groups.iter().copied().map(Gid::from_raw).collect::<Vec<_>>(),
            )?;
            thread::set_thread_res_gid(gid, gid, gid)?;
            thread::set_thread_res_uid(uid, uid, uid)?;
        }

        if !uid.is_root() {
            // Drop all capabilities. Ambient ones would survive a change between non-root users.
            let none = CapabilitySet::empty();
            let sets = CapabilitySets { effective: none, permitted: none, inheritable: none };
            thread::set_capabilities(None, sets)?;
        }

        Ok(())
    }
}
