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
    /// Whether this process runs as that user, or may change to it.
    pub fn is_available(self) -> bool {
        let needed = CapabilitySet::SETUID | CapabilitySet::SETGID;
        geteuid().as_raw() == self.uid
            || thread::capabilities(None).is_ok_and(|sets| sets.effective.contains(needed))
    }

    /// Changes to it for good, without supplementary groups or capabilities. The process must have
    /// one thread only.
    pub fn assume(self) -> io::Result<()> {
        self.assume_with(&[])
    }

    /// The same with these supplementary groups.
    pub fn assume_with(self, groups: &[u32]) -> io::Result<()> {
        // To the kernel, the highest id means "leave it as it is".
        if self.uid.max(self.gid) == u32::MAX || groups.contains(&u32::MAX) {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        let uid = Uid::from_raw(self.uid);
        let gid = Gid::from_raw(self.gid);
        if geteuid() != uid {
            thread::set_thread_groups(
                &groups.iter().copied().map(Gid::from_raw).collect::<Vec<_>>(),
            )?;
            thread::set_thread_res_gid(gid, gid, gid)?;
            thread::set_thread_res_uid(uid, uid, uid)?;
        }
        if !uid.is_root() {
            // Ambient capabilities would survive a change between two users other than root.
            let none = CapabilitySet::empty();
            let sets = CapabilitySets { effective: none, permitted: none, inheritable: none };
            thread::set_capabilities(None, sets)?;
        }
        Ok(())
    }
}
