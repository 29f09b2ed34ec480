//! The queue of committed documents between the driver and the thread that writes them to disk.

use std::io;

use crossbeam_channel::{Receiver, Sender, bounded};
use quorate_protocol::durable::Document;
use quorate_system::poll::Waker;

/// Where the driver puts each committed document with new content.
#[derive(Debug)]
pub(crate) struct DocumentQueue {
    documents: (Sender<Document>, Receiver<Document>),
    waker: Waker,
}

impl DocumentQueue {
    /// An empty queue.
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self { documents: bounded(WAITING_MAX), waker: Waker::new()? })
    }

    /// Adds `document` without blocking. If the queue is full, the oldest document is dropped.
    pub(crate) fn put(&self, document: Document) {
        let (sender, receiver) = &self.documents;
        if let Err(full) = sender.try_send(document) {
            drop(receiver.try_recv());
            // There is only one producer, so the slot that was just freed is still free.
            sender.try_send(full.into_inner()).ok();
        }
        self.waker.wake();
    }

    /// Takes all documents, in order.
    pub(crate) fn take_all(&self) -> Vec<Document> {
        self.documents.1.try_iter().collect()
    }

    /// Wakes the reader when a document arrives.
    pub(crate) fn waker(&self) -> &Waker {
        &self.waker
    }
}

/// The most documents that may wait for the thread. If more arrive at once, the oldest are not
/// archived.
pub(crate) const WAITING_MAX: usize = 64;
