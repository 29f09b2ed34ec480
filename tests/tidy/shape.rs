//! Checks the layout of the repository.

use std::fs;

use super::source::root;

/// `cargo install --git` looks for packages in every folder that is not hidden. It fails if it
/// finds more than one package with binaries.
#[test]
fn only_the_root_package_has_binaries_outside_of_hidden_folders() {
    let mut found = Vec::new();
    let mut folders = vec![root()];

    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).unwrap().flatten() {
            let name = entry.file_name().into_string().unwrap();
            if name == "Cargo.toml" {
                let text = fs::read_to_string(entry.path()).unwrap();
                let has_programs = text.contains("[[bin]]") || folder.join("src/main.rs").exists();
                if has_programs {
                    found.push(folder.clone());
                }
            } else if entry.file_type().unwrap().is_dir()
                && !name.starts_with('.')
                && name != "target"
            {
                folders.push(entry.path());
            }
        }
    }

    assert_eq!(found, [root()]);
}
