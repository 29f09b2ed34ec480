//! The queue that passes committed revisions of cluster.yaml from the driver to the thread that
//! writes them to disk.

use std::io;

use crossbeam_channel::{Receiver, Sender, bounded};
use quorate_protocol::durable::Document;
use quorate_system::poll::Waker;

/// A bounded queue that receives each committed revision of cluster.yaml.
#[derive(Debug)]
pub(crate) struct DocumentQueue {
    sender: Sender<Document>,
    receiver: Receiver<Document>,
    waker: Waker,
}

impl DocumentQueue {
    /// Creates an empty queue.
    pub(crate) fn new() -> io::Result<Self> {
        let (sender, receiver) = bounded(WAITING_MAX);
        Ok(Self { sender, receiver, waker: Waker::new()? })
    }

    /// Adds `document` without blocking. If the queue is full, the oldest document is dropped.
    pub(crate) fn put(&self, document: Document) {
        if let Err(full) = self.sender.try_send(document) {
            // Make room by discarding the oldest document.
            drop(self.receiver.try_recv());
            // This send cannot fail, because no other producer could have taken the freed slot.
            self.sender.try_send(full.into_inner()).ok();
        }
        self.waker.wake();
    }

    /// Removes and returns all queued documents, oldest first.
    pub(crate) fn take_all(&self) -> Vec<Document> {
        self.receiver.try_iter().collect()
    }

    /// Returns the waker that signals the arrival of a document.
    pub(crate) fn waker(&self) -> &Waker {
        &self.waker
    }
}

/// The maximum number of documents in the queue. If the thread that archives them falls further
/// behind, the oldest are dropped and never archived.
pub(crate) const WAITING_MAX: usize = 64;
