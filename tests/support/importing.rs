//! Runs `quorate import`, and compares its output with the expected output in a sample file.

use std::fs;
use std::path::Path;

use quorate_settings::config_check;

use super::command::{Outcome, QUORATE, run};
use super::contacts::document;
use super::generated::assert_written;

/// Runs `quorate import` on a temporary file that contains `bytes`.
pub(crate) fn import(bytes: impl AsRef<[u8]>) -> Outcome {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, bytes).unwrap();
    run(&[], [QUORATE, "import", file.path().to_str().unwrap()])
}

/// Runs `quorate import` with `operands` in `directory`. `variables` are environment variables of
/// the form `NAME=VALUE`.
pub(crate) fn import_in(directory: &Path, variables: &[&str], operands: &[&str]) -> Outcome {
    let start = ["env", "-C", directory.to_str().unwrap()];
    run(&[], [&start, variables, &[QUORATE, "import"], operands].concat())
}

/// Creates a temporary directory with `files`, each given as a relative path and its content.
pub(crate) fn directory_with(files: &[(&str, &str)]) -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = directory.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    directory
}

/// Asserts that an import succeeded, kept the sample secret out of its standard error, and printed
/// valid configuration. Then compares the output with the sample file `NAME.out`.
pub(crate) fn assert_expected(name: &str, Outcome { code, stdout, stderr }: Outcome) {
    assert!(code == 0 && !stderr.contains("s3cret"), "{stderr}");
    config_check(&document(&stdout), name).unwrap();
    let path = format!("tests/process/monitor/contacts/samples/{name}.out");
    assert_written(&path, &(stdout + &stderr));
}
