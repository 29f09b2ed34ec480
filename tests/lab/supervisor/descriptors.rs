//! Tests of the file descriptors and limits that the daemon or `quorate run` inherits: which child
//! processes receive them, and which do not.

use std::assert_matches;
use std::fs::{self};
use std::io::IoSlice;
use std::mem::MaybeUninit;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::path::Path;

use quorate_wire::control::{Request, Response};
use quorate_wire::control_frame;
use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};
use rustix::process::Pid;

use crate::lab::support::network::require;
use crate::support::cluster::Cluster;
use crate::support::command::{make_executable, run};
use crate::support::hooked_cluster::HookedCluster;
use crate::support::polling::eventually;
use crate::support::run_cluster::RunCluster;
use crate::support::time_scale::PATIENCE;

/// The name of a file that the test leaves open when it starts quorate, as a careless parent
/// process would.
const MARK: &str = "left-open";
/// The descriptor numbers at which the file `MARK` is left open. They include 3, the first after
/// stderr.
const NUMBERS: [&str; 3] = ["3", "7", "9"];

/// Creates the file `MARK` in `place`. Returns a command prefix that starts a program with the file
/// open.
fn with_mark_open(place: &Path) -> Vec<String> {
    let mark = place.join(MARK);
    fs::write(&mark, "").unwrap();
    let open = NUMBERS.map(|number| format!("{number}<{}", mark.display())).join(" ");
    ["sh", "-c", &format!("exec \"$@\" {open}"), "sh"].map(str::to_owned).to_vec()
}

/// Writes a script that lists its own descriptors, file limit, umask, OOM score and nice value in
/// the file `$1`. Returns the script's path.
///
/// The script renames the file into place, so a reader never sees a partial list.
fn write_listing_script(place: &Path) -> String {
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
    let mut files = open.filter_map(|entry| fs::read_link(entry.path()).ok());
    files.any(|file| file.ends_with(MARK))
}

/// H46
#[test]
fn the_daemon_does_not_keep_descriptors_that_a_client_sends_with_a_request() {
    let mut cluster = Cluster::founded(1);
    cluster.start();
    cluster.await_settled();

    let mark = cluster.place().join(MARK);
    fs::write(&mark, "").unwrap();
    let file = fs::File::open(&mark).unwrap();
    let alpha = cluster.node("alpha");
    let mut request = Vec::new();
    control_frame::write(&mut request, &Request::Status {}).unwrap();

    // Each request carries eight copies of the descriptor as `SCM_RIGHTS` data.
    for _ in 0..50 {
        let mut stream = UnixStream::connect(alpha.socket()).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        let files = [file.as_fd(); 8];
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(8))];
        let mut ancillary = SendAncillaryBuffer::new(&mut space);
        assert!(ancillary.push(SendAncillaryMessage::ScmRights(&files)));
        let sent = sendmsg(&stream, &[IoSlice::new(&request)], &mut ancillary, SendFlags::empty());
        assert_eq!(sent, Ok(request.len()));

        let answer = control_frame::read(&mut stream);
        assert_matches!(answer, Ok(Response::Status(_)));
        assert!(!has_mark_open(alpha.pid()));
    }
}

/// F99, F110: the daemon keeps a descriptor that it has inherited, because the descriptor may hold
/// a lock. The daemon's children must not inherit it, because they can outlive the daemon and would
/// keep holding the lock.
#[test]
fn children_of_the_daemon_do_not_inherit_descriptors_that_its_parent_left_open() {
    let mut hooked = HookedCluster::founded(1, "");
    let place = hooked.cluster.place().to_owned();

    // Start the daemon as a service manager would: with a low file limit, a strict umask and, if
    // permitted, protection from the OOM killer.
    let around = "ulimit -Sn 512; umask 077; echo -500 > /proc/self/oom_score_adj; exec \"$@\"";
    let around = ["sh", "-c", around, "sh"].map(str::to_owned);
    hooked.cluster.nodes[0].prefix = [&around[..], &with_mark_open(&place)].concat();

    // Use the listing script as the `health` command, the `position` command and the `event` hook.
    let yaml = hooked.cluster.nodes[0].home.join("node.yaml");
    let script = write_listing_script(&place);
    let command = |name: &str| format!("[{script}, {}/{name}]", place.display());
    let text = fs::read_to_string(&yaml).unwrap();
    let more = ["health", "position"]
        .map(|name| format!("{name}: {{command: {}, interval: 1s, timeout: 1s}}\n", command(name)));
    let event = command("event");
    // node.yaml ends with the `hooks` section, so the indented `event` line becomes a part of it.
    fs::write(&yaml, format!("{text}  event: {event}\n{}", more.concat())).unwrap();

    hooked.cluster.start();
    hooked.await_hook(0, "alpha", "master", "end");
    assert!(has_mark_open(hooked.cluster.nodes[0].pid()), "the daemon did not inherit the file");
    assert!(!has_mark_open(hooked.hook_supervisor_of("alpha")));

    let own_nice = run(&[], ["nice"]).printed();
    for name in ["event", "health", "position"] {
        let listed = eventually(name, || fs::read_to_string(place.join(name)).ok());
        // The list must not contain the file `MARK`. Also require descriptor 0, so that an empty
        // list does not pass the test.
        assert!(listed.contains("0 -> ") && !listed.contains(MARK), "{name} has {listed}");

        // The script's output ends with its file limit, umask, OOM score and nice value. Read these
        // four lines backwards.
        let last: Vec<_> = listed.lines().rev().take(4).collect();
        let [nice, score, mask, files] = last[..] else { panic!("{name} has {listed}") };
        assert_eq!((mask, files, nice), ("0022", "512", own_nice.trim()), "{name}");
        assert!(!score.starts_with('-'), "{name} is protected from the OOM killer: {score}");
    }

    for hook in ["master", "backup"] {
        let listed = hooked.saved_file("alpha", hook, "place");
        // The hook lists its descriptors and its umask. Descriptor 3 is the directory that `ls` is
        // reading.
        assert!(listed.starts_with("0\n1\n2\n3\n0022\n"), "{hook} has {listed}");
    }
}

/// `quorate run` passes file descriptors on to the program, as env(1) does. A caller that has
/// opened a descriptor for the command wants the program to have it.
#[test]
fn a_program_inherits_exactly_the_descriptors_that_the_caller_left_open() {
    let mut stage = RunCluster::of(1);
    let prefix = with_mark_open(stage.cluster.place());
    stage.cluster.nodes[0].prefix.clone_from(&prefix);

    let ask = ["sh", "-c", "ls /proc/$$/fd"];
    let printed = stage.run("alpha", &[], &ask).printed();
    assert_eq!(printed, run(&prefix, ask).printed());
    assert!(NUMBERS.iter().all(|number| printed.lines().any(|line| line == *number)));
}

#[test]
fn a_sigpending_limit_that_prevents_the_supervisors_timer_causes_a_warning() {
    let Some(()) = require(&["prlimit"]) else { return };
    let limited = ["prlimit", "--sigpending=0"].map(str::to_owned).to_vec();

    let mut stage = RunCluster::of(1);
    assert!(!stage.run("alpha", &[], &["true"]).stderr.contains("timer"));
    stage.cluster.nodes[0].prefix.clone_from(&limited);
    let outcome = stage.run("alpha", &[], &["true"]);
    assert!(outcome.code == 0 && outcome.stderr.contains("ulimit -i"), "{outcome:?}");

    // Start the daemon with a limit of 0 pending signals (`ulimit -i`). Each POSIX timer counts
    // against that limit, so the hook supervisor cannot create its timer. The daemon must log a
    // warning about that.
    let mut hooked = HookedCluster::founded(1, "");
    hooked.cluster.nodes[0].prefix = limited;
    hooked.cluster.start();
    hooked.await_hook(0, "alpha", "master", "end");
    eventually("the daemon logs a warning", || {
        hooked.cluster.nodes[0].log().contains("ulimit -i").then_some(())
    });
}
