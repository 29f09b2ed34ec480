//! Tests the hook template `floating-ip`, filled in as its comments instruct. A fake `curl`
//! simulates the cloud API.

use std::fs;
use std::path::PathBuf;

use super::{Bench, shipped};
use crate::support::command::{Outcome, make_executable, run};

/// A fake `curl` that simulates a cloud with one floating address.
///
/// The file `owner` names the server that has the address. If the file `theft` exists, the server
/// named in it takes the address right after the next assignment. If the file `refusal` exists,
/// assignments fail.
const CURL: &str = r#"
case $* in
*/assign*)
    [ ! -e refusal ] || exit 22
    echo mine > owner
    if [ -e theft ]; then mv theft owner; fi ;;
*) echo "{\"server\": \"$(cat owner)\"}" ;;
esac"#;

struct Cloud {
    bench: Bench,
}

impl Cloud {
    fn new() -> Option<Self> {
        let bench = Bench::with(&["cat", "mv", "sed", "sleep"])?;
        bench.fake("curl", CURL);
        fs::write(bench.file("owner"), "theirs\n").unwrap();
        Some(Self { bench })
    }

    /// Writes a copy of the hook template with its placeholders filled in, and returns the path.
    fn filled_in_hook(&self) -> PathBuf {
        let mut text = fs::read_to_string(shipped("floating-ip")).unwrap();
        let folder = self.bench.place.path().to_str().unwrap();
        for (from, to) in [
            ("edited=no", "edited=yes"),
            ("PUT-THIS-SERVER-HERE", "mine"),
            ("/var/lib/quorate", folder),
            ("pause=5", "pause=0"),
        ] {
            assert!(text.contains(from), "{from}");
            text = text.replace(from, to);
        }

        let hook = self.bench.file("floating-ip");
        fs::write(&hook, text).unwrap();
        make_executable(&hook);
        hook
    }

    /// Runs the filled-in hook for `event` in the given term.
    fn run_hook(&self, event: &str, term: u64) -> Outcome {
        run(&[], self.bench.line(&self.filled_in_hook(), &format!("{event} {event} shop"), term))
    }

    /// Returns the server that currently has the floating address.
    fn owner(&self) -> String {
        fs::read_to_string(self.bench.file("owner")).unwrap().trim().to_owned()
    }
}

#[test]
fn the_unedited_floating_ip_template_fails_without_calling_the_cloud() {
    let Some(cloud) = Cloud::new() else { return };
    for event in ["master", "backup"] {
        cloud.bench.run("floating-ip", event).refused(2, &["edit"]);
    }
    assert_eq!(cloud.bench.calls(), Vec::<String>::new());
}

#[test]
fn a_new_master_takes_the_cloud_address_back_after_a_late_request_of_another_node() {
    let Some(cloud) = Cloud::new() else { return };
    fs::write(cloud.bench.file("theft"), "theirs\n").unwrap();

    let outcome = cloud.run_hook("master", 7);
    assert_eq!((outcome.code, cloud.owner().as_str()), (0, "mine"), "{}", outcome.stderr);

    // Clear the list of recorded API calls, which `calls` does as a side effect. The event `backup`
    // must then make no call to the cloud API.
    cloud.bench.calls();
    assert_eq!(cloud.run_hook("backup", 8).code, 0);
    assert_eq!(cloud.bench.calls(), Vec::<String>::new());
}

#[test]
fn a_master_with_a_stale_term_sends_no_request_to_the_cloud() {
    let Some(Cloud { bench }) = Cloud::new() else { return };
    let Some(bench) = bench.read_by_busybox() else { return };
    let cloud = Cloud { bench };

    assert_eq!(cloud.run_hook("master", 9).code, 0);

    fs::write(cloud.bench.file("owner"), "theirs\n").unwrap();
    cloud.bench.calls();
    cloud.run_hook("master", 8).refused(1, &["term 8 is stale"]);
    assert_eq!((cloud.bench.calls(), cloud.owner().as_str()), (Vec::new(), "theirs"));
}

#[test]
fn the_hook_fails_if_the_cloud_rejects_the_request() {
    let Some(cloud) = Cloud::new() else { return };
    fs::write(cloud.bench.file("refusal"), "").unwrap();
    cloud.run_hook("master", 7).refused(1, &["the cloud API rejected"]);
}
