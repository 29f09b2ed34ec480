//! Checks the list of tests that may be skipped in CI.

use test_common::skipping::{EXCUSED, is_excused};

use super::source::test_files;

#[test]
fn each_allowed_skip_applies_to_one_existing_test_and_one_reason() {
    let files = test_files();
    for (name, why) in EXCUSED {
        let definition = format!("fn {name}()");
        assert_eq!(files.iter().filter(|it| it.text.contains(&definition)).count(), 1, "{name}");

        // The skip is allowed only for this test, and only for this reason.
        assert!(is_excused(&format!("lab::{name}"), why));
        assert!(!is_excused(&format!("lab::{name}"), "this machine forbids namespaces"));
        assert!(!is_excused("lab::another_test", why));
    }
}
