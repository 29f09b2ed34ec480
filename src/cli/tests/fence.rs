//! Tests of `fence-check`: its exit codes, and the token file in which it stores the highest term
//! that it has seen.

use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::PathBuf;
use std::time::Duration;

use quorate_cli::commands::fence::{check, token};
use quorate_protocol::types::Term;
use quorate_system::failure::{Exit, Failure};
use rustix::fs::{CWD, Mode, mkfifoat};
use tempfile::TempDir;

use test_common::documents::saved;

/// The timeout for acquiring the lock. It is far longer than an uncontended lock needs.
const LOCK_TIMEOUT: Duration = Duration::from_mins(1);

/// A temporary directory for the token file. The file does not exist at first.
struct TokenDirectory {
    directory: TempDir,
}

impl TokenDirectory {
    fn new() -> Self {
        Self { directory: TempDir::new().unwrap() }
    }

    /// Creates a directory whose token file contains `text`.
    fn holding(text: &str) -> Self {
        let token_dir = Self::new();
        fs::write(token_dir.file(), text).unwrap();
        token_dir
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn file(&self) -> PathBuf {
        self.path("token")
    }

    fn text(&self) -> String {
        fs::read_to_string(self.file()).unwrap()
    }

    /// Runs `fence-check` for `term`, and returns its exit code.
    fn code(&self, term: u64) -> u8 {
        self.check(term).map_or_else(|failure| failure.exit.code(), Exit::code)
    }

    fn check(&self, term: u64) -> Result<Exit, Failure> {
        check(&self.file(), Some(Term(term)), None, LOCK_TIMEOUT)
    }

    /// Asserts that a check of term 7 fails with `exit`, and that the error message contains each
    /// of the `fragments`.
    fn assert_refused(&self, exit: Exit, fragments: &[&str]) {
        let failure = self.check(7).unwrap_err();
        assert_eq!(failure.exit, exit, "{}", failure.message);
        for fragment in fragments {
            assert!(
                failure.message.contains(fragment),
                "{fragment} is not in: {}",
                failure.message
            );
        }
    }
}

#[test]
fn the_highest_term_so_far_passes_and_every_lower_term_is_rejected() {
    let token_dir = TokenDirectory::new();
    let answers = [5, 5, 7, 5, 6, 7, u64::MAX, 8].map(|term| token_dir.code(term));
    assert_eq!(answers, [0, 0, 0, 1, 1, 0, 0, 1]);
    assert_eq!(token_dir.text(), format!("{}\n", u64::MAX));
}

#[test]
fn a_stale_term_leaves_the_file_unchanged_and_the_error_names_the_higher_term() {
    let token_dir = TokenDirectory::holding("9\n");
    let before = fs::metadata(token_dir.file()).unwrap().ino();
    token_dir.assert_refused(Exit::No, &["stale", "term 7", "seen term 9", "token"]);
    assert_eq!(fs::metadata(token_dir.file()).unwrap().ino(), before);
}

#[test]
fn the_term_comes_from_the_environment_if_it_is_not_given() {
    let token_dir = TokenDirectory::holding("6\n");
    let from = |variable: Option<&str>| {
        check(&token_dir.file(), None, variable.map(OsString::from), LOCK_TIMEOUT)
    };

    assert_eq!(from(Some("7")).unwrap(), Exit::Done);
    assert_eq!(from(Some("6")).unwrap_err().exit, Exit::No);

    // An explicit term takes precedence over the environment variable.
    let given = check(&token_dir.file(), Some(Term(8)), Some(OsString::from("1")), LOCK_TIMEOUT);
    assert_eq!(given.unwrap(), Exit::Done);

    for invalid in [None, Some(""), Some("null"), Some("7 "), Some("0")] {
        let failure = from(invalid).unwrap_err();
        assert_eq!(failure.exit, Exit::Usage, "{invalid:?}");
        assert!(failure.message.contains("$QUORATE_TERM"), "{}", failure.message);
    }

    assert_eq!(token_dir.text(), "8\n");
}

#[test]
fn a_token_is_a_positive_decimal_number_without_extra_characters() {
    let largest = u64::MAX.to_string();
    assert_eq!(token("1"), Some(Term(1)));
    assert_eq!(token(&largest), Some(Term(u64::MAX)));

    // `u64::MAX` ends in 615, so `beyond` is `u64::MAX + 1`, the first number that does not fit.
    let beyond = largest.replace("615", "616");
    for invalid in ["", "0", "07", "+7", "-7", " 7", "7\n", "0x7", "7.0", "seven", "٧", &beyond] {
        assert_eq!(token(invalid), None, "{invalid:?}");
    }
}

#[test]
fn a_file_without_a_valid_term_fails_the_check_and_is_left_unchanged() {
    for text in ["", "\n", "7", "7 ", "0\n", "-7\n", "07\n", "7\n8\n", "\0\0\0\0", "seven\n"] {
        let token_dir = TokenDirectory::holding(text);
        token_dir.assert_refused(Exit::BadData, &["echo TERM >", "token"]);
        assert_eq!(token_dir.text(), text);
    }

    // Only the start of the file is read. A longer file is rejected, because the unread part could
    // contain a higher term.
    assert_file_is_invalid(&format!("7\n{}8\n", " ".repeat(200)));

    let token_dir = TokenDirectory::holding(&"7".repeat(1 << 20));
    token_dir.assert_refused(Exit::BadData, &["echo TERM >"]);

    fs::write(token_dir.file(), [0xff, b'\n']).unwrap();
    token_dir.assert_refused(Exit::BadData, &["echo TERM >"]);
}

fn assert_file_is_invalid(text: &str) {
    TokenDirectory::holding(text).assert_refused(Exit::BadData, &["echo TERM >"]);
}

#[test]
fn a_term_is_read_in_any_common_encoding_and_with_any_line_ending() {
    let largest = format!("{}\n", u64::MAX);
    for text in ["9\n", " 9 \n\n", &largest] {
        // `saved` returns the text as different editors would save it, each with a description.
        for (how, bytes) in saved(text) {
            let token_dir = TokenDirectory::new();
            fs::write(token_dir.file(), &bytes).unwrap();

            token_dir.assert_refused(Exit::No, &["stale"]);
            assert_eq!(fs::read(token_dir.file()).unwrap(), bytes, "{how}");
        }
    }
}

#[test]
fn the_token_file_and_its_lock_must_be_regular_files() {
    for name in ["token", "token.lock"] {
        let creators: [&dyn Fn(&TokenDirectory); 4] = [
            &|token_dir| symlink(token_dir.path("elsewhere"), token_dir.path(name)).unwrap(),
            &|token_dir| symlink("/dev/null", token_dir.path(name)).unwrap(),
            &|token_dir| mkfifoat(CWD, token_dir.path(name), Mode::RWXU).unwrap(),
            &|token_dir| fs::create_dir(token_dir.path(name)).unwrap(),
        ];

        for create in creators {
            let token_dir = TokenDirectory::new();
            fs::write(token_dir.path("elsewhere"), "3\n").unwrap();
            create(&token_dir);

            token_dir.assert_refused(Exit::BadData, &["regular file", name]);
            assert_eq!(fs::read_to_string(token_dir.path("elsewhere")).unwrap(), "3\n");
        }
    }
}

#[test]
fn a_symlink_at_the_temporary_path_is_removed_and_not_followed() {
    let token_dir = TokenDirectory::holding("3\n");
    fs::write(token_dir.path("elsewhere"), "precious").unwrap();
    symlink(token_dir.path("elsewhere"), token_dir.path("token.new")).unwrap();

    assert_eq!(token_dir.code(4), 0);
    assert_eq!(fs::read_to_string(token_dir.path("elsewhere")).unwrap(), "precious");
    assert_eq!(token_dir.text(), "4\n");
}

#[test]
fn a_temporary_file_left_by_a_killed_check_is_discarded() {
    let token_dir = TokenDirectory::holding("3\n");
    fs::write(token_dir.path("token.new"), "99\n").unwrap();
    assert_eq!(token_dir.code(4), 0);
    assert!(!token_dir.path("token.new").exists());
    assert_eq!(token_dir.text(), "4\n");
}

#[test]
fn a_replaced_file_keeps_its_permissions() {
    let token_dir = TokenDirectory::holding("3\n");
    fs::set_permissions(token_dir.file(), fs::Permissions::from_mode(0o640)).unwrap();
    assert_eq!(token_dir.code(4), 0);
    assert_eq!(fs::metadata(token_dir.file()).unwrap().mode() & 0o777, 0o640);
}

#[test]
fn the_lock_file_is_not_accessible_to_other_users() {
    let token_dir = TokenDirectory::new();
    assert_eq!(token_dir.code(4), 0);
    assert_eq!(fs::metadata(token_dir.path("token.lock")).unwrap().mode() & 0o007, 0);
}

#[test]
fn a_path_that_names_no_file_is_refused() {
    let code =
        |path: &str| check(path.as_ref(), Some(Term(7)), None, LOCK_TIMEOUT).unwrap_err().exit;
    for path in ["/", "..", "/tmp/", "token/", "token/."] {
        assert_eq!(code(path), Exit::Usage, "{path}");
    }

    let token_dir = TokenDirectory::new();
    assert_eq!(code(token_dir.path("none/token").to_str().unwrap()), Exit::CannotCreate);
    // The file name is valid, but too long once the suffix `.lock` is appended.
    assert_eq!(code(token_dir.path(&"x".repeat(255)).to_str().unwrap()), Exit::CannotCreate);
}

#[test]
fn a_lock_held_by_another_process_makes_the_check_exit_with_try_again() {
    let token_dir = TokenDirectory::new();
    assert_eq!(token_dir.code(4), 0);
    let lock = fs::File::open(token_dir.path("token.lock")).unwrap();
    lock.lock().unwrap();

    let failure = check(&token_dir.file(), Some(Term(5)), None, Duration::ZERO).unwrap_err();
    assert_eq!(failure.exit, Exit::TryAgain);
    assert!(failure.message.contains("token.lock"), "{}", failure.message);
    assert_eq!(token_dir.text(), "4\n");

    drop(lock);
    assert_eq!([5, 4].map(|term| token_dir.code(term)), [0, 1]);
}

#[test]
fn a_free_lock_is_taken_even_with_a_timeout_of_zero() {
    // Repeat the check, because a single one could win a race against the timeout by chance.
    for _ in 0..10 {
        let token_dir = TokenDirectory::new();
        let outcome = check(&token_dir.file(), Some(Term(5)), None, Duration::ZERO);
        assert_eq!(outcome.unwrap(), Exit::Done);
    }
}

#[test]
fn a_removed_lock_file_is_recreated() {
    let token_dir = TokenDirectory::new();
    assert_eq!(token_dir.code(4), 0);
    fs::remove_file(token_dir.path("token.lock")).unwrap();
    assert_eq!([3, 4, 5].map(|term| token_dir.code(term)), [1, 0, 0]);
}
