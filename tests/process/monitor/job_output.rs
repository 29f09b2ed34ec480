//! Tests of the output of a job (`quorate run --once`): where the output is written, and which part
//! of it is published in the job's record and in alerts.
//!
//! With `--publish-output`, the last five lines of a failed job are published. The `Shop` is a stub
//! server that receives the alerts.

use std::fs;

use crate::support::command::{Outcome, run};
use crate::support::jobs::ONE_SLOT;
use crate::support::run_cluster::RunCluster;
use crate::support::shop::Shop;

/// The flag of `quorate run` that publishes the end of a failed job's output.
const PUBLISH: &[&str] = &["--publish-output"];

/// The exit code of `quorate run` if it fails itself, for example to write the job's output.
const RUN_FAILED: i32 = 125;

/// Runs the shell script `script` as a job in the cluster's directory, as cron would. `redirection`
/// is appended to the command line, for example `>log 2>&1`.
fn cron(cluster: &RunCluster, flags: &[&str], script: &str, redirection: &str) -> Outcome {
    let (_, line) = cluster.line("alpha", &[&ONE_SLOT, flags].concat(), &["sh", "-c", script]);
    let shell = format!("cd \"$0\" && \"$@\" {redirection}");
    run(&["sh", "-c", &shell, cluster.cluster.place().to_str().unwrap()].map(str::to_owned), line)
}

/// Waits until the job is listed as failed, and returns the output lines that were published.
fn published(cluster: &RunCluster) -> Vec<String> {
    cluster.await_job_results("alpha", &["failed"]).remove(0).output
}

/// Adds a contact and two beat checks to the cluster. One check has its token in cluster.yaml, and
/// the other in a secret file.
fn add_secrets(cluster: &RunCluster) -> Shop {
    let node = &cluster.cluster.nodes[0];
    let file = node.home.join("secrets/token");
    fs::create_dir_all(node.home.join("secrets")).unwrap();
    fs::write(&file, "Zq4wXe8rCt2yVu6i\n").unwrap();

    Shop::with_webhook(node, |_| {
        format!(
            "checks:\n  - {{name: one, beat: 26h, token: Lk9jHg5fDs1aPo3m}}\n  \
             - {{name: two, beat: 26h, token: {{file: {file:?}}}}}\n"
        )
    })
}

/// R274
#[test]
fn a_job_writes_to_the_descriptors_of_its_caller_and_nothing_is_published() {
    let cluster = RunCluster::of(1);
    let shop = Shop::with_webhook(&cluster.cluster.nodes[0], |_| String::new());

    // The job prints the targets of its own standard output and standard error.
    let ran = cron(&cluster, &[], "readlink /proc/$$/fd/1 /proc/$$/fd/2; exit 3", ">log 2>&1");
    assert_eq!(ran.code, 3);

    let log = cluster.cluster.place().join("log").canonicalize().unwrap();
    assert_eq!(fs::read_to_string(&log).unwrap(), format!("{0}\n{0}\n", log.display()));

    assert_eq!(published(&cluster), Vec::<String>::new());
    let (_, alert) = shop.await_alerts(&["down"]).remove(0);
    assert!(alert["reason"].as_str().unwrap().ends_with("exit code 3"), "{alert}");
}

/// R274
#[test]
fn stored_secrets_are_redacted_in_published_lines_and_all_output_is_passed_on() {
    let cluster = RunCluster::of(1);
    let shop = add_secrets(&cluster);
    let probe = "health.command=/bin/true --password=Mn7bVc3x";
    cluster.ask("alpha", &["service", "add", "web", probe]).printed();

    // The job prints 50,000 lines, then the three secrets, and then a line that only looks like a
    // secret.
    let script = "echo data; exec >&2; seq 50000; echo /beat/one/Lk9jHg5fDs1aPo3m/start; \
                  echo Bearer Zq4wXe8rCt2yVu6i; echo refused Mn7bVc3x; echo key=missing; exit 3";
    let ran = cron(&cluster, PUBLISH, script, "");
    assert_eq!((ran.code, &*ran.stdout, ran.stderr.lines().count()), (3, "data\n", 50_004));

    let last =
        ["50000", "/beat/one/<secret>/start", "Bearer <secret>", "refused <secret>", "key=missing"];
    assert_eq!(published(&cluster), last);

    let shown = cluster.ask("alpha", &["job", "show", "invoices"]).printed();
    assert!(shown.ends_with(&format!("on alpha:\n  {}\n", last.join("\n  "))), "{shown}");

    let (_, alert) = shop.await_alerts(&["down"]).remove(0);
    assert!(alert["reason"].as_str().unwrap().ends_with(&last.join(" | ")), "{alert}");
}

#[test]
fn a_decoded_password_is_masked_but_a_digit_in_a_header_is_not() {
    let cluster = RunCluster::of(1);
    let _shop = Shop::with_webhook(&cluster.cluster.nodes[0], |url| {
        let proxy = url.replace("://", "://ann:Wx%40Pw99@");
        format!(
            "checks: [{{name: api, http: '{url}/', proxy: '{proxy}', headers: {{X-Version: '1'}}}}]\n"
        )
    });

    assert_eq!(cron(&cluster, PUBLISH, "echo line 101: Wx@Pw99; exit 3", "2>&1").code, 3);
    assert_eq!(published(&cluster), ["line 101: <secret>"]);
}

/// R274
#[test]
fn no_lines_are_published_while_a_secret_file_cannot_be_read() {
    let cluster = RunCluster::of(1);
    let _shop = add_secrets(&cluster);
    // Make the secret file unreadable as text: the last byte is not valid UTF-8.
    fs::write(cluster.cluster.nodes[0].home.join("secrets/token"), b"Zq4wXe8r\xff").unwrap();

    assert_eq!(cron(&cluster, PUBLISH, "echo Zq4wXe8r >&2; exit 3", "").code, 3);
    let lines = published(&cluster).join("\n");
    assert!(lines.starts_with("quorate: the output is withheld"), "{lines}");
    assert!(lines.contains("secrets/token") && !lines.contains("Zq4wXe8r"), "{lines}");
}

/// R274
#[test]
fn stdout_and_stderr_with_one_destination_are_published_in_their_original_order() {
    let cluster = RunCluster::of(1);
    let ran = cron(&cluster, PUBLISH, "echo one; echo two >&2; echo three; exit 1", "2>&1");
    assert_eq!(ran.stdout, "one\ntwo\nthree\n");
    assert_eq!(published(&cluster), ["one", "two", "three"]);
}

#[test]
fn a_job_that_succeeds_publishes_nothing() {
    let cluster = RunCluster::of(1);
    assert_eq!(cron(&cluster, PUBLISH, "seq 50000", "2>&1").printed().lines().count(), 50_000);
    assert_eq!(cluster.await_job_results("alpha", &["succeeded"])[0].output, [""; 0]);
}

/// R274
#[test]
fn a_job_whose_output_cannot_be_written_runs_to_its_end_and_fails() {
    let cluster = RunCluster::of(1);
    assert_eq!(cron(&cluster, PUBLISH, "seq 50000", ">/dev/full 2>&1").code, RUN_FAILED);
    // Five lines are published: the last four lines of the job's output, and then the write error.
    let lines = published(&cluster);
    assert_eq!(lines[3], "50000");
    assert!(lines[4].starts_with("quorate: cannot write the output of the job: No space"));
}

#[test]
fn a_job_fails_if_its_output_exceeds_the_limit_on_file_sizes() {
    let cluster = RunCluster::of(1);
    let (_, line) = cluster.line("alpha", &[&ONE_SLOT, PUBLISH].concat(), &["seq", "5000"]);
    let log = cluster.cluster.place().join("log");
    let shell = ["sh", "-c", "ulimit -f 1; \"$@\" >\"$0\" 2>&1", log.to_str().unwrap()];
    assert_eq!(run(&shell.map(str::to_owned), line).code, RUN_FAILED);
    assert!(published(&cluster)[4].contains("File too large"));
}

#[test]
fn a_job_gets_sigpipe_when_the_reader_of_its_output_exits() {
    let cluster = RunCluster::of(1);
    assert_eq!(cron(&cluster, PUBLISH, "yes", "2>&1 | head -n 1").printed(), "y\n");
    // 141 is 128 plus the number of SIGPIPE.
    assert_eq!(cluster.await_job_results("alpha", &["failed"])[0].exit_code, Some(141));
}

/// The job writes 20 pages of output to `quorate run`, which passes them on to a process that never
/// reads. Each of the two pipes holds 16 pages, so the job can write everything and exit. Only
/// after that does `quorate run` fail to write the last pages.
#[test]
fn a_job_fails_if_its_output_is_lost_after_it_has_exited() {
    let cluster = RunCluster::of(1);
    let bytes = 20 * rustix::param::page_size();
    let script = format!("head -c {bytes} /dev/zero; echo $$ >pid");
    // The reader of the pipe never reads. It only waits until the job has exited, using the PID in
    // the file `pid`.
    let reader = "2>&1 | until [ -s pid ] && [ ! -e /proc/$(cat pid) ]; do sleep 0.05; done";

    cron(&cluster, PUBLISH, &script, reader).printed();
    let exit_code = cluster.await_job_results("alpha", &["failed"])[0].exit_code;
    assert_eq!(exit_code.map(i32::from), Some(RUN_FAILED));
}
