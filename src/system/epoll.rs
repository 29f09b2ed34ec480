//! epoll(7): waits for many sockets and wakers at once, each identified by a number.

use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};

use rustix::event::epoll::{self, CreateFlags, Event, EventData, EventFlags};
use rustix::io::Errno;

use crate::poll::{Deadline, timespec};

/// The most events that one call returns; the next call returns the rest.
const ROUND: usize = 128;

/// What to wait for. The end of a socket is always reported.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Wants {
    /// Data to read.
    pub reading: bool,
    /// Room to write.
    pub writing: bool,
}

impl Wants {
    /// Data to read, and nothing else.
    pub const READING: Self = Self { reading: true, writing: false };
    /// Room to write only.
    pub const WRITING: Self = Self { reading: false, writing: true };

    fn flags(self) -> EventFlags {
        let reading = if self.reading { EventFlags::IN } else { EventFlags::empty() };
        let writing = if self.writing { EventFlags::OUT } else { EventFlags::empty() };
        reading | writing
    }
}

/// Everything that one thread waits for.
#[derive(Debug)]
pub struct Epoll(OwnedFd);

impl Epoll {
    /// Waits for nothing yet.
    pub fn new() -> io::Result<Self> {
        Ok(Self(epoll::create(CreateFlags::CLOEXEC)?))
    }

    /// Adds `source`, until `forget` is called for it.
    pub fn add(&self, source: impl AsFd, number: u64, wants: Wants) -> io::Result<()> {
        Ok(epoll::add(&self.0, source, EventData::new_u64(number), wants.flags())?)
    }

    /// Changes what is waited for on `source`.
    pub fn change(&self, source: impl AsFd, number: u64, wants: Wants) -> io::Result<()> {
        Ok(epoll::modify(&self.0, source, EventData::new_u64(number), wants.flags())?)
    }

    /// Removes `source`. Closing it is not enough if another descriptor for it exists.
    pub fn forget(&self, source: impl AsFd) {
        // Fails only if it was removed before, which is the goal.
        let _ = epoll::delete(&self.0, source);
    }

    /// The numbers of sources that are ready; none if `deadline` passed first.
    pub fn wait(&self, deadline: Option<Deadline>) -> io::Result<Vec<u64>> {
        let mut room = [const { MaybeUninit::<Event>::uninit() }; ROUND];
        loop {
            let left = deadline.map(|deadline| timespec(deadline.left()));
            match epoll::wait(&self.0, &mut room, left.as_ref()) {
                Ok((ready, _)) => return Ok(ready.iter().map(|event| event.data.u64()).collect()),
                Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
}
