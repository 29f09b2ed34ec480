//! Tests of how the program locates its manual.

use std::fs;

use quorate_system::installation::{manual_of, with_paths};

#[test]
fn the_installed_manual_is_preferred_to_the_one_in_the_source_tree() {
    let root = tempfile::tempdir().unwrap();
    let program = root.path().join("usr/bin/quorate");
    let sources = root.path().join("src");
    fs::create_dir_all(root.path().join("usr/share/doc/quorate")).unwrap();

    assert_eq!(manual_of(&program, Some(&sources)), "the release archive's contrib/doc");

    // Add the manual in one location after another, from the lowest precedence to the highest. The
    // location that was added last must be chosen each time.
    for manual in ["src/contrib/doc", "usr/bin/contrib/doc", "usr/share/doc/quorate"] {
        let manual = root.path().join(manual);
        fs::create_dir_all(&manual).unwrap();
        fs::write(manual.join("index.md"), "").unwrap();
        assert_eq!(manual_of(&program, Some(&sources)), manual.to_str().unwrap());
    }
}

#[test]
fn manual_pages_named_in_a_text_get_their_full_path_and_other_text_is_unchanged() {
    let page = with_paths("hooks.md");
    let manual = page.strip_suffix("/hooks.md").unwrap();
    assert!(manual.ends_with("contrib/doc"), "{page}");

    assert_eq!(
        with_paths("See\ntwo-machines.md, or (web.md). Not *.md or é"),
        format!("See\n{manual}/two-machines.md, or ({manual}/web.md). Not *.md or é")
    );
}
