//! The simulator's event queue. Events are ordered by simulated time, and simultaneous events by
//! the order of their insertion.

use crate::tests::sim::clock::TrueTime;

/// A priority queue of the scheduled events.
pub(crate) struct Queue<E> {
    /// The due time of each event and its slot in `events`, sorted so that the next event comes
    /// last. A sorted vector is cheap here, because few events are pending and most new ones are
    /// due soon.
    order: Vec<(TrueTime, usize)>,
    /// The slots that hold the events. An event stays in its slot, so sorting never moves it.
    events: Vec<Option<E>>,
    /// The indices of the empty slots in `events`.
    free: Vec<usize>,
}

impl<E> Queue<E> {
    /// Creates an empty queue.
    pub(crate) fn new() -> Self {
        Self { order: Vec::new(), events: Vec::new(), free: Vec::new() }
    }

    /// Schedules `event` for the time `at`, after all events that are already scheduled for that
    /// time.
    pub(crate) fn put(&mut self, at: TrueTime, event: E) {
        let slot = match self.free.pop() {
            Some(slot) => {
                self.events[slot] = Some(event);
                slot
            }
            None => {
                self.events.push(Some(event));
                self.events.len() - 1
            }
        };

        let position = self.order.partition_point(|(other, _)| *other > at);
        self.order.insert(position, (at, slot));
    }

    /// Removes the events that are due after `limit` and that match `is_dropped`.
    pub(crate) fn forget_after(&mut self, limit: TrueTime, is_dropped: impl Fn(&E) -> bool) {
        let Self { order, events, free, .. } = self;
        order.retain(|(at, slot)| {
            let is_kept = *at <= limit || !events[*slot].as_ref().is_some_and(&is_dropped);
            if !is_kept {
                events[*slot] = None;
                free.push(*slot);
            }
            is_kept
        });
    }

    /// Removes and returns the next event, if it is due at or before `limit`.
    pub(crate) fn take_until(&mut self, limit: TrueTime) -> Option<(TrueTime, E)> {
        let (at, slot) = self.order.pop_if(|(at, _)| *at <= limit)?;
        self.free.push(slot);
        Some((at, self.events[slot].take()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn simultaneous_events_are_returned_in_insertion_order() {
        let mut queue = Queue::new();
        for (at, name) in [(2, "c"), (1, "a"), (2, "d"), (1, "b"), (9, "late")] {
            queue.put(TrueTime(at), name);
        }

        let seen: Vec<_> =
            core::iter::from_fn(|| queue.take_until(TrueTime(5))).map(|(_, name)| name).collect();
        assert_eq!(seen, ["a", "b", "c", "d"]);
    }

    #[test]
    fn a_dropped_event_is_never_returned_and_its_slot_is_reused() {
        let mut queue = Queue::new();
        for (at, name) in [(2, "c"), (1, "a"), (3, "d"), (1, "b")] {
            queue.put(TrueTime(at), name);
        }

        queue.forget_after(TrueTime(1), |name| *name == "b" || *name == "c");
        queue.put(TrueTime(2), "e");

        let seen: Vec<_> =
            core::iter::from_fn(|| queue.take_until(TrueTime(5))).map(|(_, name)| name).collect();
        assert_eq!(seen, ["a", "b", "e", "d"]);
        assert_eq!(queue.events.len(), 4);
    }
}
