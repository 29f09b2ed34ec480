//! Tests the step of the Debian package that refuses an upgrade beside a release that is too old.
//! The Alpine package and `contrib/install` use the same function, `has_old_peer`.

use std::fs;

use crate::support::command::{Outcome, must, run};
use crate::support::installing::{Image, SHIPPED, write_program};

#[test]
fn the_package_refuses_an_upgrade_exactly_if_the_daemon_or_a_peer_is_too_old() {
    let package = Package::stage();
    let way_forward = "upgrade all nodes to 2.0.0 first, or stop all nodes";
    let said = |release: &str| format!(r#""{release}","protocol":1"#);

    for own in ["0.12.0", "1.0.0", "1.3.0"] {
        let outcome = package.upgrade("2.0.0", &status(own, &said("2.0.0")));
        outcome.refused(1, &["this node runs", way_forward]);
    }
    for peer in [said("0.9.0"), said("1.3.7"), r#"null,"protocol":1"#.to_owned()] {
        let outcome = package.upgrade("2.0.0", &status("2.0.0", &peer));
        outcome.refused(1, &["another node runs", way_forward]);
    }

    for release in ["2.0.0", "2.10.0", "10.0.0"] {
        package.upgrade(release, &status(release, &said(release))).printed();
    }
    // This peer has not connected since the daemon started.
    package.upgrade("2.0.0", &status("2.0.0", r#"null,"protocol":null"#)).printed();

    // Without a status, the installed program decides, unless no daemon runs.
    let waiting = "echo '(state=waiting)' >&2; exit 75";
    package.upgrade("1.3.0", waiting).refused(1, &["this node runs", way_forward]);
    package.upgrade("2.0.0", waiting).printed();
    package.upgrade("1.3.0", "exit 69").printed();
}

/// Returns shell code that prints the status of a daemon of release `own`, which its cluster can
/// spare. `said` continues the field `release` of its second peer.
fn status(own: &str, said: &str) -> String {
    let peers = format!(r#"{{"said":{{"release":"2.0.0"}}}},{{"said":{{"release":{said}}}}}"#);
    format!(r#"echo '{{"version":"{own}","peers":[{peers}],"blockers":[]}}'"#)
}

/// A staged Debian package, whose `preinst` takes a script for the installed program.
struct Package(Image);

impl Package {
    fn stage() -> Self {
        let image = Image::new();
        let release = image.file("release");
        must(&[], &format!("cp -R {SHIPPED}/packages {release}/contrib"));
        must(&[], &format!("cp {SHIPPED}/../LICENSE-MIT {SHIPPED}/../LICENSE-APACHE {release}"));
        let stage = format!("{release}/contrib/packages/stage");
        let line =
            ["env", "QUORATE_RUNNER=", &stage, "deb", &image.file("root"), &image.file("steps")];
        run(&[], line).printed();

        let preinst = image.file("steps/preinst");
        let text = fs::read_to_string(&preinst).unwrap();
        let (before, after) = text.split_once("\nprogram=/usr/bin/quorate\n").unwrap();
        fs::write(preinst, format!("{before}\nprogram={}\n{after}", image.file("old"))).unwrap();
        Self(image)
    }

    /// Runs `preinst upgrade` beside a program of release `installed`, whose command `status` runs
    /// the shell code `status`.
    fn upgrade(&self, installed: &str, status: &str) -> Outcome {
        let version = format!("[ \"$1\" != version ] || exec echo quorate {installed}");
        write_program(self.0.file("old").as_ref(), &format!("#!/bin/sh\n{version}\n{status}\n"));
        run(&[], ["sh", &self.0.file("steps/preinst"), "upgrade"])
    }
}
