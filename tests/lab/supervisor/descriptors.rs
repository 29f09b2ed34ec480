//! File descriptors and limits that a daemon or `quorate run` inherits: which processes get them,
//! and which do not.

use std::fs::{self};
use std::io::IoSlice;
use std::mem::MaybeUninit;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::path::Path;

use quorate_config::wire::control::{Request, Response};
use quorate_config::wire::control_frame;
use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};
use rustix::process::Pid;

use crate::lab::support::network::require;
use crate::support::cluster::Cluster;
use crate::support::command::{make_executable, run};
use crate::support::hooked_cluster::HookedCluster;
use crate::support::polling::eventually;
use crate::support::run_cluster::RunCluster;
use crate::support::time_scale::PATIENCE;

/// The file that a careless caller has open.
const MARK: &str = "left-open";
/// Numbers at which it is open, the first of all among them.
const NUMBERS: [&str; 3] = ["3", "7", "9"];

/// What starts a program with that file open.
fn careless(place: &Path) -> Vec<String> {
    let mark = place.join(MARK);
    fs::write(&mark, "").unwrap();
    let open = NUMBERS.map(|number| format!("{number}<{}", mark.display())).join(" ");
    ["sh", "-c", &format!("exec \"$@\" {open}"), "sh"].map(str::to_owned).to_vec()
}

/// Says that what it writes is whole by renaming it.
fn lister(place: &Path) -> String {
    let script = place.join("lister");
    let body = "#!/bin/sh\n{ ls -l /proc/self/fd; ulimit -Sn; umask; \
                cat /proc/self/oom_score_adj; nice; } > \"$1.draft\"; \
                mv \"$1.draft\" \"$1\"; echo 1\n";
    fs::write(&script, body).unwrap();
    make_executable(&script);
    script.to_str().unwrap().to_owned()
}

fn has_mark_open(pid: Pid) -> bool {
    let open = fs::read_dir(format!("/proc/{}/fd", pid.as_raw_nonzero())).unwrap().flatten();
    let mut files = open.filter_map(|one| fs::read_link(one.path()).ok());
    files.any(|file| file.ends_with(MARK))
}

/// H46
#[test]
fn open_files_that_a_caller_passes_along_are_not_kept() {
    let mut cluster = Cluster::founded(1);
    cluster.start();
    cluster.settles();
    let mark = cluster.place().join(MARK);
    fs::write(&mark, "").unwrap();
    let file = fs::File::open(&mark).unwrap();
    let alpha = cluster.node("alpha");
    let mut question = Vec::new();
    control_frame::write(&mut question, &Request::Status {}).unwrap();
    for _ in 0..50 {
        let mut stream = UnixStream::connect(alpha.socket()).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        let files = [file.as_fd(); 8];
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(8))];
        let mut more = SendAncillaryBuffer::new(&mut space);
        assert!(more.push(SendAncillaryMessage::ScmRights(&files)));
        let said = sendmsg(&stream, &[IoSlice::new(&question)], &mut more, SendFlags::empty());
        assert_eq!(said, Ok(question.len()));
        let answer = control_frame::read(&mut stream);
        assert!(matches!(answer, Ok(Response::Status(_))), "{answer:?}");
        assert!(!has_mark_open(alpha.pid()));
    }
}

/// F99, F110: a daemon that inherits a lock keeps it, and whoever outlives the daemon does not.
#[test]
fn what_a_daemon_was_left_open_reaches_nothing_that_it_starts() {
    let mut hooked = HookedCluster::founded(1, "");
    let place = hooked.cluster.place().to_owned();
    // As a service manager starts a daemon: few files, a narrow mask, spared if that is allowed.
    let around = "ulimit -Sn 512; umask 077; echo -500 > /proc/self/oom_score_adj; exec \"$@\"";
    let around = ["sh", "-c", around, "sh"].map(str::to_owned);
    hooked.cluster.nodes[0].prefix = [&around[..], &careless(&place)].concat();
    let yaml = hooked.cluster.nodes[0].home.join("node.yaml");
    let script = lister(&place);
    let command = |name: &str| format!("[{script}, {}/{name}]", place.display());
    let text = fs::read_to_string(&yaml).unwrap();
    let more = ["health", "position"]
        .map(|name| format!("{name}: {{command: {}, interval: 1s, timeout: 1s}}\n", command(name)));
    let event = command("event");
    fs::write(&yaml, format!("{text}  event: {event}\n{}", more.concat())).unwrap();
    hooked.cluster.start();
    hooked.waits_for(0, "alpha", "master", "end");
    assert!(has_mark_open(hooked.cluster.nodes[0].pid()), "nothing was there to be inherited");
    assert!(!has_mark_open(hooked.guard_of("alpha")));
    let ours = run(&[], ["nice"]).printed();
    for name in ["event", "health", "position"] {
        let listed = eventually(name, || fs::read_to_string(place.join(name)).ok());
        assert!(listed.contains("0 -> ") && !listed.contains(MARK), "{name} has {listed}");
        let last: Vec<_> = listed.lines().rev().take(4).collect();
        let [nice, score, mask, files] = last[..] else { panic!("{name} has {listed}") };
        assert_eq!((mask, files, nice), ("0022", "512", ours.trim()), "{name}");
        assert!(!score.starts_with('-'), "{name} is spared when memory runs out: {score}");
    }
    for hook in ["master", "backup"] {
        let listed = hooked.told("alpha", hook, "place");
        // The last one is the list itself.
        assert!(listed.starts_with("0\n1\n2\n3\n0022\n"), "{hook} has {listed}");
    }
}

/// As with env(1): whoever redirects something for CMD means it.
#[test]
fn a_program_has_what_whoever_runs_it_left_open_and_nothing_else() {
    let mut stage = RunCluster::of(1);
    let prefix = careless(stage.cluster.place());
    stage.cluster.nodes[0].prefix.clone_from(&prefix);
    let ask = ["sh", "-c", "ls /proc/$$/fd"];
    let printed = stage.run("alpha", &[], &ask).printed();
    assert_eq!(printed, run(&prefix, ask).printed());
    assert!(NUMBERS.iter().all(|number| printed.lines().any(|line| line == *number)));
}

#[test]
fn a_limit_that_leaves_supervisors_without_a_timer_is_reported() {
    let Some(()) = require(&["prlimit"]) else { return };
    let limited = ["prlimit", "--sigpending=0"].map(str::to_owned).to_vec();
    let mut stage = RunCluster::of(1);
    assert!(!stage.run("alpha", &[], &["true"]).stderr.contains("timer"));
    stage.cluster.nodes[0].prefix.clone_from(&limited);
    let outcome = stage.run("alpha", &[], &["true"]);
    assert!(outcome.code == 0 && outcome.stderr.contains("ulimit -i"), "{outcome:?}");

    let mut hooked = HookedCluster::founded(1, "");
    hooked.cluster.nodes[0].prefix = limited;
    hooked.cluster.start();
    hooked.waits_for(0, "alpha", "master", "end");
    eventually("a warning", || hooked.cluster.nodes[0].log().contains("ulimit -i").then_some(()));
}
