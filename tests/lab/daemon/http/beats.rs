//! Tests of beats (the pings by which a job reports that it ran) over HTTP. They cover requests
//! from curl and wget, and requests that must be rejected.

use super::balancers::found;
use super::{
    await_json_value, founded, get, http_address, send_raw, send_request, start_monitoring,
};
use crate::support::command::run;

const CHECKS: &str = "checks:
  - {name: nightly backup, beat: 1h}
  - {name: db/dump, beat: 1h, token: 'c2Vj+cmV0/c2VjcmV0'}
  - {name: probed, tcp: '127.0.0.1:1', paused: true}
  - {name: db, beat: 1h, token: '123'}";
/// The URL path at which the check `nightly backup` receives beats. That check has no token, so
/// only local programs may use this path.
const OPEN: &str = "/beat/nightly%20backup";
/// The token of the check `db/dump`. It contains `+` and `/`, which are special in URLs.
const TOKEN: &str = "c2Vj+cmV0/c2VjcmV0";

#[test]
fn a_beat_needs_its_token_or_a_local_program_and_may_report_a_failure() {
    let mut cluster = founded(2);
    start_monitoring(&mut cluster, CHECKS);
    let bravo = http_address(&cluster, "bravo");
    assert_rejected_beats_are_not_recorded(&bravo);

    let (Some(_), Some(_)) = (found("curl"), found("wget")) else { return };

    // Fragments from which the test cases build shell commands. `open` and `dump` are the URLs at
    // which the checks `nightly backup` and `db/dump` receive beats.
    let curl = "curl -fsS --noproxy '*'";
    let wget = "wget --no-proxy -qO-";
    let open = format!("http://{bravo}{OPEN}");
    let dump = format!("http://{bravo}/beat/db/dump");
    let upload = format!("seq 90000 | {curl} -H 'Expect: 100-continue' --data-binary @-");
    let gzip = format!("gzip | {curl} -H 'Content-Encoding: gzip' --data-binary @-");

    // Each case has a shell command, the index of the check in `CHECKS`, and the expected failure
    // reason. `None` means that the check is up afterwards.
    for (line, index, failure) in [
        // Basic ways to report a success or a failure.
        (format!("{curl} {open}"), 0, None),
        (format!("{upload} {open}/3"), 0, Some("exit code 3: 90000")),
        (format!("{wget} --post-data=done {open}/0"), 0, None),
        (format!("{wget} '{dump}?token={TOKEN}&status=down&msg=no+room'"), 1, Some("no room")),
        (format!("{curl} -XPOST -H 'Host: any' --oauth2-bearer {TOKEN} {dump}"), 1, None),
        (format!("{curl} -d locked {dump}/fail?token={TOKEN}"), 1, Some("locked")),
        (format!("seq 900000 | {curl} -T - {open}/2"), 0, Some("exit code 2: 900000")),
        (format!("seq 900000 | {curl} --data-binary @- {open}"), 0, None),
        (format!("{curl} -XPOST '{open}?success=false&error=disk+full'"), 0, Some("disk full")),
        // The actions `/log` and `/start` do not change the check's state, so the previous failure
        // remains.
        (format!("{curl} {open}/log -d copying"), 0, Some("disk full")),
        (format!("{curl} {open}/start"), 0, Some("disk full")),
        (format!("{curl} -XPOST '{open}?success=true'"), 0, None),
        // Trailing slashes, compressed bodies and multipart forms.
        (format!("{curl} -d stuck {open}/fail/"), 0, Some("stuck")),
        (format!("{curl} {open}/"), 0, None),
        (format!("echo 'success=false&error=packed' | {gzip} {open}"), 0, Some("packed")),
        (format!("echo done | {gzip} {open}"), 0, None),
        (format!("{curl} -F status=down -F msg=broken {open}/0"), 0, Some("broken")),
        // These requests send the check's token as a part of the URL path.
        (format!("{curl} {dump}/{TOKEN}"), 1, None),
        (format!("{curl} -d late '{dump}/{TOKEN}/fail?create=1'"), 1, Some("late")),
        (format!("{curl} -d '' '{dump}/{TOKEN}/start?rid=7'"), 1, Some("late")),
        (format!("{curl} -d copying {dump}/{TOKEN}/log"), 1, Some("late")),
        (format!("{curl} --oauth2-bearer {TOKEN} {dump}/{TOKEN}/"), 1, None),
        (format!("{curl} {dump}/{TOKEN}//7"), 1, Some("exit code 7")),
        // Some clients append a suffix such as `?create=1` or `/9` to a URL that already has a
        // query. That must work, and so must a percent-encoded path.
        (format!("{curl} '{dump}?token={TOKEN}?create=1'"), 1, None),
        (format!("{curl} '{dump}?token={TOKEN}/9?rid=7'"), 1, Some("exit code 9")),
        (format!("{curl} http://{bravo}/beat/db%2Fdump/c2Vj%2BcmV0%2Fc2VjcmV0/0"), 1, None),
        (format!("{curl} '{dump}?token={TOKEN}?status=down&msg=gone'"), 1, Some("gone")),
        // The token of the check `db` is `123`, so `/beat/db/123` could end in either the token or
        // an exit code. It is read as the token, unless the query already supplies the token.
        (format!("{curl} http://{bravo}/beat/db/123"), 3, None),
        (format!("{curl} http://{bravo}/beat/db/123?token=123"), 3, Some("exit code 123")),
        // A check that has no token also accepts requests with a token.
        (format!("{curl} '{open}?token={TOKEN}'"), 0, None),
        (format!("{curl} -d stale '{open}?token={TOKEN}/fail?rid=7'"), 0, Some("stale")),
    ] {
        assert_eq!(run(&[], ["sh", "-c", &line]).printed(), "OK", "{line}");

        let state = if failure.is_some() { "down" } else { "up" };
        let report = await_json_value(&bravo, "/checks", &format!("/checks/{index}/state"), state);
        let reason = report["checks"][index]["reason"].to_string();
        assert!(failure.is_none_or(|expected| reason.contains(expected)), "{line}: {reason}");
    }

    assert_eq!(send_request(&bravo, "HEAD", &format!("/beat/db/dump/{TOKEN}")).status, 200);
    await_json_value(&bravo, "/checks", "/checks/1/state", "up");

    // No node may log the token. `c2Vj` is its beginning.
    assert!(cluster.nodes.iter().all(|node| !node.log().contains("c2Vj")));
}

/// M23, M24
#[test]
fn a_new_master_detects_an_overlong_job_and_a_missed_scheduled_run() {
    let mut cluster = founded(3);
    let checks = "checks: [{name: job, beat: 1h, max_run: 1h}, {name: tick, beat: '@yearly'}]";
    start_monitoring(&mut cluster, checks);
    let bravo = http_address(&cluster, "bravo");

    for path in ["/beat/tick", "/beat/job", "/beat/job/start"] {
        assert_eq!(get(&bravo, path).status, 200);
    }
    cluster.nodes[2].ask(&["beat", "job", "--log", "copying"]).printed();
    let report = await_json_value(&bravo, "/checks/job", "/log", "copying");
    assert!(report["started"].is_string(), "{report}");
    await_json_value(&bravo, "/checks/tick", "/schedule", "@yearly UTC");

    cluster.nodes[0].ask(&["transfer", "charlie"]).printed();
    await_json_value(&bravo, "/checks/job", "/master", "charlie");

    // Before the transfer, `job` has reported a start and `tick` has sent a beat. Verify that the
    // new master knows both, by tightening the checks until they fail. With `max_run: 1s`, the
    // started run of `job` is overdue. With a schedule of every two seconds, the next beat of
    // `tick` is overdue.
    let node = &cluster.nodes[1];
    let file = cluster.place().join("shorter.yaml");
    let text = node.ask(&["show"]).printed().replace("max_run: 1h", "max_run: 1s");
    std::fs::write(&file, text.replace("@yearly", "*/2 * * * * *")).unwrap();
    node.ask(&["apply", file.to_str().unwrap()]).printed();

    let reasons = [
        "no result within 1s of the job's start; its last log line: copying",
        "no beat for a scheduled run (*/2 * * * * * UTC)",
    ];
    for (index, reason) in reasons.into_iter().enumerate() {
        await_json_value(&bravo, "/checks", &format!("/checks/{index}/reason"), reason);
    }

    node.ask(&["beat", "job"]).printed();
    await_json_value(&bravo, "/checks", "/checks/0/state", "up");
}

/// Sends forbidden and malformed beats to `address`, and asserts that no check records any of them.
fn assert_rejected_beats_are_not_recorded(address: &str) {
    for (path, header, status) in [
        // The request comes from a browser or through a proxy, so it does not count as local.
        (OPEN, "Origin: null", 403),
        (OPEN, "Sec-Fetch-Site: cross-site", 403),
        (OPEN, "Sec-Fetch-Site: same-site", 403),
        (OPEN, "User-Agent: Mozilla/5.0", 403),
        (OPEN, "X-Forwarded-For: 192.0.2.1", 403),
        (OPEN, "Host: rebound.example", 403),
        // The token is missing or wrong.
        ("/beat/db/dump", "Accept: */*", 403),
        ("/beat/db/dump?token=", "Authorization: Bearer c2Vj", 403),
        ("/beat/db/dump/c2Vj+cmV0/fail", "Accept: */*", 403),
        ("/beat/db/dump/c2Vj+cmV0/c2VjcmV00", "Accept: */*", 403),
        ("/beat/db/dump/123", "Accept: */*", 403),
        ("/beat/db/dump?token=/fail", "Accept: */*", 403),
        // The faults of these requests, in order:
        // - The exit code 256 is too large.
        // - The check is unknown (requested through a proxy).
        // - The check is unknown (requested directly).
        // - The check does not take beats.
        // - The action `begin` is unknown.
        ("/beat/db/dump/c2Vj+cmV0/c2VjcmV0/256", "Accept: */*", 400),
        ("/beat/missing", "Via: 1.1 proxy", 403),
        ("/beat/missing", "Accept: */*", 404),
        ("/beat/probed", "Accept: */*", 404),
        ("/beat/nightly%20backup/begin", "Accept: */*", 400),
    ] {
        let request = format!("POST {path} HTTP/1.0\r\n{header}\r\n\r\n");
        let reply = send_raw(address, request.as_bytes()).unwrap();
        assert_eq!((reply.status, reply.line("X-Quorate-Node")), (status, None), "{request}");
    }

    // An OPTIONS request and a request with an incomplete body do not count as beats either.
    send_request(address, "OPTIONS", OPEN);
    let cut_short = format!("POST {OPEN} HTTP/1.0\r\nContent-Length: 9\r\n\r\nhalf");
    assert!(send_raw(address, cut_short.as_bytes()).is_none());
    for chunks in ["4\r\nha", "x\r\n", "1\r\nabc\r\n0\r\n\r\n", "1\r\na\r\n"] {
        let broken = format!("PUT {OPEN} HTTP/1.0\r\nTransfer-Encoding: chunked\r\n\r\n{chunks}");
        assert!(send_raw(address, broken.as_bytes()).is_none(), "{chunks}");
    }

    for path in ["/checks/nightly%20backup", "/checks/db%2Fdump"] {
        assert_eq!(get(address, path).json().get("last_beat"), Some(&serde_json::Value::Null));
    }
}
