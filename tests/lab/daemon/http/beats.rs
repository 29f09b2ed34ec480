//! Beats over HTTP, from curl and wget, and from clients that may not send them.

use super::balancers::found;
use super::{asked, door, founded, get, sent, shows, start_monitoring};
use crate::support::command::run;

const CHECKS: &str = "checks:
  - {name: nightly backup, beat: 1h}
  - {name: db/dump, beat: 1h, token: 'c2Vj+cmV0/c2VjcmV0'}
  - {name: probed, tcp: '127.0.0.1:1', paused: true}
  - {name: db, beat: 1h, token: '123'}";
const OPEN: &str = "/beat/nightly%20backup";
const TOKEN: &str = "c2Vj+cmV0/c2VjcmV0";

#[test]
fn a_beat_needs_its_token_or_a_local_program_and_may_report_a_failure() {
    let mut cluster = founded(2);
    start_monitoring(&mut cluster, CHECKS);
    let bravo = door(&cluster, "bravo");
    refusals_record_nothing(&bravo);
    let (Some(_), Some(_)) = (found("curl"), found("wget")) else { return };
    let (curl, wget) = ("curl -fsS --noproxy '*'", "wget --no-proxy -qO-");
    let (open, dump) = (format!("http://{bravo}{OPEN}"), format!("http://{bravo}/beat/db/dump"));
    let upload = format!("seq 90000 | {curl} -H 'Expect: 100-continue' --data-binary @-");
    let gzip = format!("gzip | {curl} -H 'Content-Encoding: gzip' --data-binary @-");
    for (line, index, failure) in [
        (format!("{curl} {open}"), 0, None),
        (format!("{upload} {open}/3"), 0, Some("exit code 3: 90000")),
        (format!("{wget} --post-data=done {open}/0"), 0, None),
        (format!("{wget} '{dump}?token={TOKEN}&status=down&msg=no+room'"), 1, Some("no room")),
        (format!("{curl} -XPOST -H 'Host: any' --oauth2-bearer {TOKEN} {dump}"), 1, None),
        (format!("{curl} -d locked {dump}/fail?token={TOKEN}"), 1, Some("locked")),
        (format!("seq 900000 | {curl} -T - {open}/2"), 0, Some("exit code 2: 900000")),
        (format!("seq 900000 | {curl} --data-binary @- {open}"), 0, None),
        (format!("{curl} -XPOST '{open}?success=false&error=disk+full'"), 0, Some("disk full")),
        (format!("{curl} {open}/log -d copying"), 0, Some("disk full")),
        (format!("{curl} {open}/start"), 0, Some("disk full")),
        (format!("{curl} -XPOST '{open}?success=true'"), 0, None),
        (format!("{curl} -d stuck {open}/fail/"), 0, Some("stuck")),
        (format!("{curl} {open}/"), 0, None),
        (format!("echo 'success=false&error=packed' | {gzip} {open}"), 0, Some("packed")),
        (format!("echo done | {gzip} {open}"), 0, None),
        (format!("{curl} -F status=down -F msg=broken {open}/0"), 0, Some("broken")),
        (format!("{curl} {dump}/{TOKEN}"), 1, None),
        (format!("{curl} -d late '{dump}/{TOKEN}/fail?create=1'"), 1, Some("late")),
        (format!("{curl} -d '' '{dump}/{TOKEN}/start?rid=7'"), 1, Some("late")),
        (format!("{curl} -d copying {dump}/{TOKEN}/log"), 1, Some("late")),
        (format!("{curl} --oauth2-bearer {TOKEN} {dump}/{TOKEN}/"), 1, None),
        (format!("{curl} {dump}/{TOKEN}//7"), 1, Some("exit code 7")),
        (format!("{curl} '{dump}?token={TOKEN}?create=1'"), 1, None),
        (format!("{curl} '{dump}?token={TOKEN}/9?rid=7'"), 1, Some("exit code 9")),
        (format!("{curl} http://{bravo}/beat/db%2Fdump/c2Vj%2BcmV0%2Fc2VjcmV0/0"), 1, None),
        (format!("{curl} '{dump}?token={TOKEN}?status=down&msg=gone'"), 1, Some("gone")),
        (format!("{curl} http://{bravo}/beat/db/123"), 3, None),
        (format!("{curl} http://{bravo}/beat/db/123?token=123"), 3, Some("exit code 123")),
        (format!("{curl} '{open}?token={TOKEN}'"), 0, None),
        (format!("{curl} -d stale '{open}?token={TOKEN}/fail?rid=7'"), 0, Some("stale")),
    ] {
        assert_eq!(run(&[], ["sh", "-c", &line]).printed(), "OK", "{line}");
        let state = failure.map_or("up", |_| "down");
        let report = shows(&bravo, "/checks", &format!("/checks/{index}/state"), state);
        let reason = report["checks"][index]["reason"].to_string();
        assert!(failure.is_none_or(|words| reason.contains(words)), "{line}: {reason}");
    }
    assert_eq!(asked(&bravo, "HEAD", &format!("/beat/db/dump/{TOKEN}")).status, 200);
    shows(&bravo, "/checks", "/checks/1/state", "up");
    assert!(cluster.nodes.iter().all(|node| !node.log().contains("c2Vj")));
}

/// M23, M24
#[test]
fn a_start_through_a_follower_and_a_schedule_are_judged_by_the_next_master() {
    let mut cluster = founded(3);
    let checks = "checks: [{name: job, beat: 1h, max_run: 1h}, {name: tick, beat: '@yearly'}]";
    start_monitoring(&mut cluster, checks);
    let bravo = door(&cluster, "bravo");
    for path in ["/beat/tick", "/beat/job", "/beat/job/start"] {
        assert_eq!(get(&bravo, path).status, 200);
    }
    cluster.nodes[2].ask(&["beat", "job", "--log", "copying"]).printed();
    let report = shows(&bravo, "/checks/job", "/log", "copying");
    assert!(report["started"].is_string(), "{report}");
    shows(&bravo, "/checks/tick", "/schedule", "@yearly UTC");
    cluster.nodes[0].ask(&["transfer", "charlie"]).printed();
    shows(&bravo, "/checks/job", "/master", "charlie");
    let (node, file) = (&cluster.nodes[1], cluster.place().join("shorter.yaml"));
    let text = node.ask(&["show"]).printed().replace("max_run: 1h", "max_run: 1s");
    std::fs::write(&file, text.replace("@yearly", "*/2 * * * * *")).unwrap();
    node.ask(&["apply", file.to_str().unwrap()]).printed();
    for (index, reason) in [
        "no result within 1s of the job's start; its last log line: copying",
        "no beat for a scheduled run (*/2 * * * * * UTC)",
    ]
    .into_iter()
    .enumerate()
    {
        shows(&bravo, "/checks", &format!("/checks/{index}/reason"), reason);
    }
    node.ask(&["beat", "job"]).printed();
    shows(&bravo, "/checks", "/checks/0/state", "up");
}

fn refusals_record_nothing(address: &str) {
    for (path, line, status) in [
        (OPEN, "Origin: null", 403),
        (OPEN, "Sec-Fetch-Site: cross-site", 403),
        (OPEN, "Sec-Fetch-Site: same-site", 403),
        (OPEN, "User-Agent: Mozilla/5.0", 403),
        (OPEN, "X-Forwarded-For: 192.0.2.1", 403),
        (OPEN, "Host: rebound.example", 403),
        ("/beat/db/dump", "Accept: */*", 403),
        ("/beat/db/dump?token=", "Authorization: Bearer c2Vj", 403),
        ("/beat/db/dump/c2Vj+cmV0/fail", "Accept: */*", 403),
        ("/beat/db/dump/c2Vj+cmV0/c2VjcmV00", "Accept: */*", 403),
        ("/beat/db/dump/123", "Accept: */*", 403),
        ("/beat/db/dump?token=/fail", "Accept: */*", 403),
        ("/beat/db/dump/c2Vj+cmV0/c2VjcmV0/256", "Accept: */*", 400),
        ("/beat/missing", "Via: 1.1 proxy", 403),
        ("/beat/missing", "Accept: */*", 404),
        ("/beat/probed", "Accept: */*", 404),
        ("/beat/nightly%20backup/begin", "Accept: */*", 400),
    ] {
        let request = format!("POST {path} HTTP/1.0\r\n{line}\r\n\r\n");
        let reply = sent(address, request.as_bytes()).unwrap();
        assert_eq!((reply.status, reply.line("X-Quorate-Node")), (status, None), "{request}");
    }
    asked(address, "OPTIONS", OPEN);
    let cut_short = format!("POST {OPEN} HTTP/1.0\r\nContent-Length: 9\r\n\r\nhalf");
    assert!(sent(address, cut_short.as_bytes()).is_none());
    for chunks in ["4\r\nha", "x\r\n", "1\r\nabc\r\n0\r\n\r\n", "1\r\na\r\n"] {
        let broken = format!("PUT {OPEN} HTTP/1.0\r\nTransfer-Encoding: chunked\r\n\r\n{chunks}");
        assert!(sent(address, broken.as_bytes()).is_none(), "{chunks}");
    }
    for path in ["/checks/nightly%20backup", "/checks/db%2Fdump"] {
        assert_eq!(get(address, path).json().get("last_beat"), Some(&serde_json::Value::Null));
    }
}
