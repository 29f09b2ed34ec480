//! The common fixtures, and the state of a node in the directory of a test.

use quorate_config::wire::state_metadata::StateMetadata;
use quorate_protocol::durable::Durable;
pub(crate) use test_common::fixtures::*;

use crate::storage::state_dir::StateDir;
use crate::storage::state_file::StateFile;

pub(crate) trait NodeStorage {
    /// The state directory, made and locked.
    fn directory(&self) -> StateDir;

    /// A store that holds `record`.
    fn store(&self, record: Durable) -> StateFile;
}

impl NodeStorage for TestDir {
    fn directory(&self) -> StateDir {
        StateDir::make(&self.state_path()).expect("a state directory")
    }

    fn store(&self, record: Durable) -> StateFile {
        StateFile::found(self.directory(), record, StateMetadata::default()).expect("a first state")
    }
}
