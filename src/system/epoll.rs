//! A wrapper around epoll(7), which waits for many descriptors at once. The caller identifies each
//! descriptor by a number of its choice.

use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};

use rustix::event::epoll::{self, CreateFlags, Event, EventData, EventFlags};
use rustix::io::Errno;

use crate::poll::{Deadline, timespec};

/// The maximum number of events that one `wait` returns. The next call returns the rest.
const EVENTS_MAX: usize = 128;

/// The kinds of readiness to wait for. Errors and hang-ups are always reported.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Wants {
    /// Whether to wait until data can be read.
    pub reading: bool,
    /// Whether to wait until data can be written.
    pub writing: bool,
}

impl Wants {
    /// Waits only until data can be read.
    pub const READING: Self = Self { reading: true, writing: false };
    /// Waits only until data can be written.
    pub const WRITING: Self = Self { reading: false, writing: true };

    fn flags(self) -> EventFlags {
        let reading = if self.reading { EventFlags::IN } else { EventFlags::empty() };
        let writing = if self.writing { EventFlags::OUT } else { EventFlags::empty() };
        reading | writing
    }
}

/// An epoll instance, which holds all the descriptors that one thread waits for.
#[derive(Debug)]
pub struct Epoll(OwnedFd);

impl Epoll {
    /// Creates an instance without any descriptors.
    pub fn new() -> io::Result<Self> {
        Ok(Self(epoll::create(CreateFlags::CLOEXEC)?))
    }

    /// Registers `source`. Until `forget` is called, `wait` returns `number` whenever it is ready.
    pub fn add(&self, source: impl AsFd, number: u64, wants: Wants) -> io::Result<()> {
        Ok(epoll::add(&self.0, source, EventData::new_u64(number), wants.flags())?)
    }

    /// Changes the registration of `source`: the `number` that `wait` returns for it, and the kinds
    /// of readiness to wait for.
    pub fn change(&self, source: impl AsFd, number: u64, wants: Wants) -> io::Result<()> {
        Ok(epoll::modify(&self.0, source, EventData::new_u64(number), wants.flags())?)
    }

    /// Unregisters `source`. Closing the descriptor is not enough if a duplicate of it exists.
    pub fn forget(&self, source: impl AsFd) {
        // The only possible error is that `source` is already unregistered, which is harmless.
        let _ = epoll::delete(&self.0, source);
    }

    /// Waits until a source is ready, and returns the numbers of all ready sources. The list is
    /// empty if `deadline` passes first.
    pub fn wait(&self, deadline: Option<Deadline>) -> io::Result<Vec<u64>> {
        let mut events = [const { MaybeUninit::<Event>::uninit() }; EVENTS_MAX];
        loop {
            let left = deadline.map(|deadline| timespec(deadline.left()));
            match epoll::wait(&self.0, &mut events, left.as_ref()) {
                Ok((ready, _)) => return Ok(ready.iter().map(|event| event.data.u64()).collect()),
                Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
}
