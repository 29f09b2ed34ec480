//! Fuzz target for keepalived.conf, and for the lines of the shell scripts that it names.

use std::collections::BTreeSet;
use std::path::Path;

use quorate_import::keepalived::shell::{Callee, ShellVariables};
use quorate_settings::{cluster, service};

use super::super::Target;
use super::{cluster_with, import, paragraphs};

pub(crate) const TARGET: Target = Target {
    name: "keepalived",
    check,
    seeds: || paragraphs(include_str!("seeds/keepalived.txt")),
    words: &[
        " {\n", "\n}\n", "\"", "'", "\\\n", "!", "$A=", "${A}", "@^a ", "$(", "`", "é", "-",
        "0.0001", "1e19", "99999999", " weight ", " reverse", " dev ", "/0",
    ],
};

/// Returns whether `bytes` were converted into services.
fn check(bytes: &[u8]) -> bool {
    check_script(&String::from_utf8_lossy(bytes));

    let Some(printed) = import(bytes) else { return false };
    // A mutation can turn the input into a list of URLs, which gives only one document.
    let Some((services, election)) = printed.rsplit_once("\n---\n") else { return false };

    let mut names = BTreeSet::new();
    for file in services.split("\n---\n") {
        let heading = file.strip_prefix("# services/").expect("a service has a heading");
        let (name, _) = heading.split_once(".yaml").expect("the heading names a file");
        assert!(names.insert(name) && !name.contains(['/', '.']), "{name}");
        service::parse(name, file, "").expect("the service is valid");
    }
    cluster::parse(&cluster_with(election), "").expect("the election settings are valid");
    true
}

/// Asserts that what a command is found to run is one of its own words.
fn check_script(text: &str) {
    let mut variables = ShellVariables::default();
    for command in text.lines().flat_map(|line| variables.commands(line, Path::new("/opt"))) {
        assert!(command.words.ends_with(command.argv()));
        if let Some(Callee::Program(word) | Callee::Script(word, _) | Callee::Inline(word)) =
            command.callee()
        {
            assert!(command.argv().iter().any(|it| it == word));
        }
    }
}
