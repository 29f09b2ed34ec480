//! Where the program finds its manual.

use std::fs;

use quorate_system::installation::{manual_of, with_paths};

#[test]
fn the_manual_is_that_of_the_installation_or_else_that_of_the_sources() {
    let place = tempfile::tempdir().unwrap();
    let program = place.path().join("usr/bin/quorate");
    let sources = place.path().join("src");
    fs::create_dir_all(place.path().join("usr/share/doc/quorate")).unwrap();
    assert_eq!(manual_of(&program, Some(&sources)), "the release archive's contrib/doc");
    for manual in ["src/contrib/doc", "usr/bin/contrib/doc", "usr/share/doc/quorate"] {
        let manual = place.path().join(manual);
        fs::create_dir_all(&manual).unwrap();
        fs::write(manual.join("index.md"), "").unwrap();
        assert_eq!(manual_of(&program, Some(&sources)), manual.to_str().unwrap());
    }
}

#[test]
fn every_page_of_a_text_gets_its_path_and_nothing_else_changes() {
    let page = with_paths("hooks.md");
    let manual = page.strip_suffix("/hooks.md").unwrap();
    assert!(manual.ends_with("contrib/doc"), "{page}");
    assert_eq!(
        with_paths("See\ntwo-machines.md, or (web.md). Not *.md or é"),
        format!("See\n{manual}/two-machines.md, or ({manual}/web.md). Not *.md or é")
    );
}
