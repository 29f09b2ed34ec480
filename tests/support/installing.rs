//! Runs contrib/install into a directory.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use tempfile::TempDir;

use super::command::{Outcome, QUORATE, must, run};

/// The script and all it takes from beside it.
pub(crate) const SHIPPED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/contrib");

/// Creates the folder of a release there, with a program that is small and does the same. It has
/// few documents: writing them takes longer than all the rest.
pub(crate) fn release(place: &Path) {
    let contrib = place.join("contrib");
    fs::create_dir_all(contrib.join("doc")).unwrap();
    let to = contrib.display();
    must(&[], &format!("cp -R {SHIPPED}/install {SHIPPED}/hooks {to}"));
    must(&[], &format!("cp {SHIPPED}/doc/hooks.md {to}/doc"));
    write_program(&place.join("quorate"), &format!("#!/bin/sh\nexec {QUORATE} \"$@\"\n"));
}

/// Another program in place of that one. Another process copies it: what this one has open for
/// writing may be inherited by a child of another test, and cannot be run then.
pub(crate) fn write_program(path: &Path, text: &str) {
    let draft = path.with_extension("draft");
    fs::write(&draft, text).unwrap();
    must(&[], &format!("install -m 755 {} {}", draft.display(), path.display()));
    fs::remove_file(draft).unwrap();
}

/// A release, and a folder that is to become a machine.
pub(crate) struct Image {
    pub(crate) place: TempDir,
    pub(crate) prefix: Vec<String>,
}

impl Image {
    pub(crate) fn new() -> Self {
        let place = tempfile::tempdir().unwrap();
        release(&place.path().join("release"));
        fs::create_dir(place.path().join("root")).unwrap();
        Self { place, prefix: Vec::new() }
    }

    pub(crate) fn file(&self, name: &str) -> String {
        self.place.path().join(name).to_str().unwrap().to_owned()
    }

    pub(crate) fn install(&self, words: &str) -> Outcome {
        let (script, root) = (self.file("release/contrib/install"), self.file("root"));
        let line = format!("{script} --destdir {root} {words}");
        run(&self.prefix, line.split_whitespace())
    }

    pub(crate) fn sum(&self) {
        let files = must(&[], &format!("find {} -type f", self.file("release")));
        let strip = format!("{}/", self.file("release"));
        let sums = must(&[], &format!("sha256sum {}", files.replace('\n', " ")));
        fs::write(self.file("release/SHA256SUMS"), sums.replace(&strip, "")).unwrap();
    }

    /// Every file and folder with its mode, and what changes when it is written again.
    pub(crate) fn tree(&self) -> BTreeMap<String, (u32, u64, u64)> {
        let mut tree = BTreeMap::new();
        gather(self.place.path(), &mut tree);
        tree
    }
}

pub(crate) fn gather(folder: &Path, tree: &mut BTreeMap<String, (u32, u64, u64)>) {
    for entry in fs::read_dir(folder).unwrap().flatten() {
        let about = fs::symlink_metadata(entry.path()).unwrap();
        // The times of folders tell of files that came and went.
        let facts = (about.mode(), about.ino(), about.len() * u64::from(about.is_file()));
        tree.insert(entry.path().to_str().unwrap().to_owned(), facts);
        if about.is_dir() {
            gather(&entry.path(), tree);
        }
    }
}
