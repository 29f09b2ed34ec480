//! Helpers for tests that run the contrib/install script with a temporary directory as its
//! destination.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use tempfile::TempDir;

use super::command::{Outcome, QUORATE, must, run};

/// The repository's `contrib` directory, which contains the install script and the files that it
/// installs.
pub(crate) const SHIPPED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/contrib");

/// Creates an unpacked release in `place`. To keep the tests fast, the program is a small script
/// that runs the real binary, and only one manual page is included. Copying the whole manual would
/// take longer than everything else.
pub(crate) fn release(place: &Path) {
    let contrib = place.join("contrib");
    fs::create_dir_all(contrib.join("doc")).unwrap();

    let to = contrib.display();
    must(&[], &format!("cp -R {SHIPPED}/install {SHIPPED}/hooks {to}"));
    must(&[], &format!("cp {SHIPPED}/doc/hooks.md {to}/doc"));
    write_program(&place.join("quorate"), &format!("#!/bin/sh\nexec {QUORATE} \"$@\"\n"));
}

/// Writes an executable script with the content `text` to `path`, replacing any existing file.
///
/// A separate process (`install`) creates the file. If this process opened it for writing, a child
/// of another test could inherit the descriptor, and executing the file would fail with ETXTBSY.
pub(crate) fn write_program(path: &Path, text: &str) {
    let draft = path.with_extension("draft");
    fs::write(&draft, text).unwrap();
    must(&[], &format!("install -m 755 {} {}", draft.display(), path.display()));
    fs::remove_file(draft).unwrap();
}

/// A temporary directory with an unpacked release in `release`, and an initially empty installation
/// target in `root`.
pub(crate) struct Image {
    pub(crate) place: TempDir,
    /// The wrapper command through which the install script runs. It may be empty.
    pub(crate) prefix: Vec<String>,
}

impl Image {
    pub(crate) fn new() -> Self {
        let place = tempfile::tempdir().unwrap();
        release(&place.path().join("release"));
        fs::create_dir(place.path().join("root")).unwrap();
        Self { place, prefix: Vec::new() }
    }

    /// Returns the absolute path of `name` within the temporary directory.
    pub(crate) fn file(&self, name: &str) -> String {
        self.place.path().join(name).to_str().unwrap().to_owned()
    }

    /// Runs the install script with `root` as its destination, and with `words` as further
    /// arguments.
    pub(crate) fn install(&self, words: &str) -> Outcome {
        let script = self.file("release/contrib/install");
        let root = self.file("root");
        let line = format!("{script} --destdir {root} {words}");
        run(&self.prefix, line.split_whitespace())
    }

    /// Writes the `SHA256SUMS` file of the release.
    pub(crate) fn sum(&self) {
        let files = must(&[], &format!("find {} -type f", self.file("release")));
        let release_prefix = format!("{}/", self.file("release"));
        let sums = must(&[], &format!("sha256sum {}", files.replace('\n', " ")));
        fs::write(self.file("release/SHA256SUMS"), sums.replace(&release_prefix, "")).unwrap();
    }

    /// Returns the mode, inode number and size of every file and directory, by path. Comparing two
    /// results shows whether a file was replaced.
    pub(crate) fn tree(&self) -> BTreeMap<String, (u32, u64, u64)> {
        let mut tree = BTreeMap::new();
        gather(self.place.path(), &mut tree);
        tree
    }
}

/// Adds the mode, inode number and size of everything below `folder` to `tree`. Directories get the
/// size 0.
pub(crate) fn gather(folder: &Path, tree: &mut BTreeMap<String, (u32, u64, u64)>) {
    for entry in fs::read_dir(folder).unwrap().flatten() {
        let metadata = fs::symlink_metadata(entry.path()).unwrap();
        // Leave timestamps out of the snapshot. A directory's timestamps change even if a temporary
        // file is only created and removed again, which must not count as a change.
        let size = if metadata.is_file() { metadata.len() } else { 0 };
        let facts = (metadata.mode(), metadata.ino(), size);
        tree.insert(entry.path().to_str().unwrap().to_owned(), facts);
        if metadata.is_dir() {
            gather(&entry.path(), tree);
        }
    }
}
