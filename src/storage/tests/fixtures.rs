//! Re-exports the common test fixtures, and adds helpers that create a node's state in a test
//! directory.

use quorate_disk::state_dir::StateDir;
use quorate_protocol::durable::Durable;
use quorate_wire::state_metadata::StateMetadata;
pub(crate) use test_common::fixtures::*;

use crate::state_file::StateFile;

/// Creates the files of a node's state in a test directory.
pub(crate) trait NodeStorage {
    /// Creates and locks the state directory.
    fn directory(&self) -> StateDir;

    /// Creates a state file that contains `record`.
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
