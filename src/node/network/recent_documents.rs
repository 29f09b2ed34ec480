//! The documents that this node accepted last: the bases of the patches that it sends and receives.

use std::collections::VecDeque;
use std::sync::Mutex;

use quorate_config::wire::patch::Holdings;
use quorate_protocol::durable::Document;
use quorate_protocol::types::Hash;
use quorate_system::thread::lock;

/// A peer's announcement may be this many documents behind.
const DOCUMENTS_MAX: usize = 4;

/// Newest first.
#[derive(Debug, Default)]
pub(crate) struct RecentDocuments(Mutex<VecDeque<Document>>);

impl RecentDocuments {
    pub(crate) fn note(&self, accepted: &Document) {
        let mut documents = lock(&self.0);
        if documents.front().is_none_or(|newest| newest.hash != accepted.hash) {
            documents.truncate(DOCUMENTS_MAX - 1);
            documents.push_front(accepted.to_patch_base());
        }
    }

    pub(crate) fn holdings(&self) -> Option<Holdings> {
        lock(&self.0).front().map(Holdings::of)
    }

    /// The document, or the text of one, that has this hash.
    pub(crate) fn find(&self, hash: Hash) -> Option<Document> {
        let documents = lock(&self.0);
        let whole = documents.iter().find(|document| document.hash == hash).cloned();
        let text = || documents.iter().find(|document| document.body_hash() == hash);
        whole.or_else(|| text().map(Document::without_attachment))
    }
}
