//! Tests of the ownership and permission checks that a program must pass before it is started as a
//! hook.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown, lchown, symlink};
use std::path::{Path, PathBuf};

use quorate_system::trusted_path;
use rustix::process::geteuid;
use tempfile::TempDir;

use test_common::skipping::skip;

/// Creates a temporary directory with a script that passes all checks. Returns the directory and
/// the script's path.
fn trusted_script() -> (TempDir, PathBuf) {
    let directory = tempfile::tempdir().unwrap();
    let hooks = directory.path().join("hooks");
    fs::create_dir(&hooks).unwrap();
    set_mode(&hooks, 0o755);

    let program = hooks.join("master");
    fs::write(&program, "#!/bin/sh\nexit 0\n").unwrap();
    set_mode(&program, 0o755);

    (directory, program)
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

#[track_caller]
fn assert_refused(path: &Path, fragments: &[&str]) {
    let message = trusted_path::check(path).expect_err("it must be refused").to_string();
    for fragment in fragments {
        assert!(message.contains(fragment), "no `{fragment}` in: {message}");
    }
}

#[test]
fn a_program_that_only_root_and_the_current_user_can_change_is_accepted() {
    let (directory, program) = trusted_script();
    trusted_path::check(&program).unwrap();

    let link = directory.path().join("link");
    symlink("hooks/../hooks/./master", &link).unwrap();
    trusted_path::check(&link).unwrap();

    trusted_path::check(Path::new("/bin/sh")).unwrap();
}

#[test]
fn a_path_that_is_missing_or_not_an_executable_file_is_refused() {
    let (directory, program) = trusted_script();
    assert_refused(Path::new("hooks/master"), &["not an absolute path"]);
    assert_refused(&directory.path().join("other"), &["/other does not exist", "node.yaml"]);
    assert_refused(&program.join("below"), &["below: part of the path is not"]);
    assert_refused(directory.path(), &["is not a regular file"]);

    set_mode(&program, 0o644);
    assert_refused(&program, &["is not executable (mode 0644)", "chmod a+x "]);

    // Two symbolic links that point to each other.
    let [first, second] = ["first", "second"].map(|name| directory.path().join(name));
    symlink(&first, &second).unwrap();
    symlink(&second, &first).unwrap();
    assert_refused(&first, &["too many levels"]);
}

/// H69
#[test]
fn a_path_that_all_users_can_change_is_refused_with_a_chmod_command() {
    let (directory, program) = trusted_script();
    set_mode(&program, 0o757);
    let shown = program.display().to_string();
    let advice = format!("chmod go-w {shown}");
    assert_refused(&program, &[&shown, "can be changed by all users (mode 0757)", &advice]);

    set_mode(&program, 0o755);
    let hooks = program.parent().unwrap();
    set_mode(hooks, 0o777);
    assert_refused(&program, &["/hooks can be changed by all users (mode 0777)", "chmod go-w"]);

    // In a sticky directory such as /tmp, other users cannot rename or remove the program, so it is
    // accepted.
    set_mode(hooks, 0o1777);
    trusted_path::check(&program).unwrap();

    // A trusted link does not help if its target is in an untrusted directory.
    set_mode(hooks, 0o777);
    let link = directory.path().join("link");
    symlink(&program, &link).unwrap();
    assert_refused(&link, &["/hooks can be changed by all users"]);
}

/// H69
#[test]
fn a_path_that_another_user_owns_or_another_group_can_write_is_refused() {
    if !geteuid().is_root() {
        return skip("only root can give a file to another user");
    }

    let (directory, program) = trusted_script();
    set_mode(&program, 0o775);
    trusted_path::check(&program).expect("the root group may have write access");

    chown(&program, None, Some(4_711)).unwrap();
    assert_refused(&program, &["can be changed by its group (mode 0775)", "chmod go-w"]);

    set_mode(&program, 0o755);
    trusted_path::check(&program).expect("the group may not write");

    chown(&program, Some(4_711), None).unwrap();
    assert_refused(&program, &["/master belongs to user 4711, not to root", "chown -h root"]);

    chown(&program, Some(0), None).unwrap();
    let link = directory.path().join("link");
    symlink(&program, &link).unwrap();
    lchown(&link, Some(4_711), None).unwrap();
    assert_refused(&link, &["/link belongs to user 4711"]);
}

#[test]
fn a_script_with_a_missing_interpreter_is_refused_and_the_cause_is_named() {
    let (_directory, program) = trusted_script();
    fs::write(&program, "#! /no/such/shell -e\n").unwrap();
    assert_refused(&program, &["needs `/no/such/shell`, which does not exist"]);

    fs::write(&program, "#!/bin/sh\r\nexit 0\r\n").unwrap();
    assert_refused(&program, &["Windows line endings", "sed -i"]);

    fs::write(&program, "").unwrap();
    trusted_path::check(&program).expect("an empty file is left for the kernel to reject");
}
