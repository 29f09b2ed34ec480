//! A cache of the revisions of the cluster configuration that this node accepted most recently.
//! They serve as the bases of the patches that this node sends and receives.

use std::collections::VecDeque;
use std::sync::Mutex;

use quorate_protocol::durable::Document;
use quorate_protocol::types::Hash;
use quorate_system::thread::lock;
use quorate_wire::patch::Holdings;

/// The number of revisions of cluster.yaml that are cached. A patch is based on the revision that
/// its receiver has, and that may be a few revisions behind.
const DOCUMENTS_MAX: usize = 4;

/// The most recently accepted revisions, newest first.
#[derive(Debug, Default)]
pub(crate) struct RecentDocuments(Mutex<VecDeque<Document>>);

impl RecentDocuments {
    /// Adds `accepted` as the newest revision, and evicts the oldest one if the cache is full.
    pub(crate) fn note(&self, accepted: &Document) {
        let mut documents = lock(&self.0);
        if documents.front().is_none_or(|newest| newest.hash != accepted.hash) {
            documents.truncate(DOCUMENTS_MAX - 1);
            documents.push_front(accepted.to_patch_base());
        }
    }

    /// Returns the hashes of the newest revision, which this node announces to its peers.
    pub(crate) fn holdings(&self) -> Option<Holdings> {
        lock(&self.0).front().map(Holdings::of)
    }

    /// Returns the cached revision with this hash.
    ///
    /// A revision consists of the text of cluster.yaml and the records that are attached to it. If
    /// `hash` matches only the text of a revision, that revision is returned without its records.
    pub(crate) fn find(&self, hash: Hash) -> Option<Document> {
        let documents = lock(&self.0);
        if let Some(whole) = documents.iter().find(|document| document.hash == hash) {
            return Some(whole.clone());
        }

        let with_same_text = documents.iter().find(|document| document.body_hash() == hash);
        with_same_text.map(Document::without_attachment)
    }
}
