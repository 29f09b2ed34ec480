//! Tests of the command-line parser and of the help pages.
//!
//! The expected error messages are snapshots, which are stored in `tests/snapshots/usage`.

use std::ffi::OsString;
use std::time::Duration;

use quorate_cli::args::{Args, UsageError};
use quorate_cli::command::{Access, CommandGroup};
use quorate_cli::commands::apply::{ApplyOptions, ApplySource};
use quorate_cli::commands::config::TimingSource;
use quorate_cli::commands::hook::{self, HookTest};
use quorate_cli::commands::run::run_options;
use quorate_cli::commands::wait::WaitCondition;
use quorate_cli::parse::{self, Invocation};
use quorate_cli::terminal::console::Console;
use quorate_cli::terminal::style::Style;
use quorate_cli::timing::Preset;
use quorate_cli::{commands, help};
use quorate_demo::{DemoOptions, Show, Traces};
use quorate_protocol::types::NodeId;
use quorate_run::options::{Containment, Ending, RunOptions, WaitLimit};
use quorate_settings::hooks::HookName;
use quorate_system::installation::with_paths;
use quorate_wire::run_session::RunWhile;

use crate::support::generated::assert_snapshot_of_cases;
use test_common::fixtures::TestDir;

/// Parses `line`, split at whitespace. A usage error is returned as its message.
fn parse_line(line: &str) -> Result<Invocation, String> {
    parse::parse(line.split_whitespace().map(OsString::from)).map_err(|error| error.to_string())
}

/// Asserts that `line` is a valid command line, and returns the options that `parser` extracts from
/// its arguments.
pub(super) fn options<T>(line: &str, parser: fn(&mut Args) -> Result<T, UsageError>) -> T {
    parse_line(line).expect(line);
    let words = line.split_whitespace().map(OsString::from);
    parser(&mut parse::sort(words).unwrap().args).unwrap()
}

/// Runs a command that needs no daemon, and returns its standard output.
pub(super) fn output(line: &str) -> String {
    let call = quorate_cli::parse::parse(line.split(' ').map(OsString::from)).expect(line);

    let mut out = Vec::new();
    let mut err = Vec::new();
    let mut console = Console { out: &mut out, err: &mut err, style: Style::PLAIN, outlet: None };

    (call.action)(&TestDir::new().paths(), &mut console).expect(line);
    String::from_utf8(out).unwrap()
}

/// Returns the error message for the invalid command line `line`.
pub(super) fn complaint(line: &str) -> String {
    parse_line(line).err().expect(line)
}

/// Asserts that all `lines` are invalid command lines, and that their error messages match the
/// snapshot named `snapshot`.
#[track_caller]
pub(super) fn assert_usage_errors(snapshot: &str, lines: &[&str]) {
    let errors =
        lines.iter().map(|line| (format!("quorate {line}").trim().to_owned(), complaint(line)));
    assert_snapshot_of_cases(snapshot, errors);
}

fn bravo() -> NodeId {
    NodeId::new("bravo").unwrap()
}

/// The options of `quorate demo` without any flag.
const DEMO: DemoOptions =
    DemoOptions { nodes: 3, show: Show::Live, timing: Preset::Default, traces: Traces::Removed };

#[test]
fn run_parses_its_own_flags_and_passes_everything_after_the_program_name_on() {
    let command = |line| options(line, run_options);
    let plain_run = |program: &str| RunOptions {
        role: RunWhile::Master,
        timeout: WaitLimit::Endless,
        grace: Duration::from_secs(90),
        stop_request: Default::default(),
        ending: Ending::Leave,
        containment: Containment::Preferred,
        job: None,
        cmd: program.split(' ').map(OsString::from).collect(),
    };

    assert_eq!(command("run -- ls --help"), plain_run("ls --help"));
    assert_eq!(command("run ls -l -- --wait"), plain_run("ls -l -- --wait"));
    assert_eq!(command("run -- --odd"), plain_run("--odd"));

    let all = RunOptions {
        timeout: WaitLimit::Limited(Duration::from_secs(5)),
        grace: Duration::from_secs(2),
        ending: Ending::Restart,
        ..plain_run("ls")
    };
    assert_eq!(command("run --wait 5s --grace 2s --restart -- ls"), all);

    let at_once = RunOptions { timeout: WaitLimit::None, ..plain_run("ls") };
    assert_eq!(command("run --no-wait -- ls"), at_once);
    assert_eq!(command("run --while master -- ls"), plain_run("ls"));

    let backup = RunOptions {
        role: RunWhile::Backup,
        grace: Duration::from_secs(2),
        containment: Containment::Required,
        ..plain_run("ls")
    };
    assert_eq!(command("run --while backup --contain require -- ls"), backup);
    assert_eq!(command("run --contain=auto -- ls"), plain_run("ls"));

    // A job has defaults of its own: it waits for ten minutes, and runs once per minute.
    let job = command("run --once db.dump -- ls");
    assert_eq!(job.timeout, WaitLimit::Limited(Duration::from_mins(10)));
    assert_eq!(job.job.map(|job| job.per), Some(Duration::from_mins(1)));

    assert_usage_errors(
        "usage/run",
        &[
            "run --while slave -- ls",
            "run --contain no -- ls",
            "run --again -- ls",
            "run --once a/b -- ls",
            "run --once a --restart -- ls",
            "run --once a --per 500ms -- ls",
            "run --restart",
            "run --wait 1s --no-wait ls",
        ],
    );
}

#[test]
fn history_rejects_a_count_that_is_not_a_positive_number() {
    assert_usage_errors("usage/history", &["history -n 0", "history -n -1", "history -n many"]);
}

#[test]
fn wait_conditions_and_timing_sources_are_parsed_from_one_argument() {
    for (line, expected) in [
        ("wait --for master", WaitCondition::Master),
        ("wait --for=quorum --timeout 2m", WaitCondition::Quorum),
        (
            "wait --for role=follower",
            WaitCondition::Role(quorate_protocol::status::CurrentRole::Follower),
        ),
        ("wait --for revision=7", WaitCondition::Revision(7)),
        ("wait --for node=bravo", WaitCondition::Node(bravo())),
        ("wait --for master=bravo", WaitCondition::MasterIs(bravo())),
    ] {
        assert_eq!(options(line, WaitCondition::parse), expected, "{line}");
    }

    for (line, expected) in [
        ("config timing", TimingSource::Presets),
        ("config timing wan", TimingSource::Preset(Preset::Wan)),
        ("config timing - --json", TimingSource::File("-".into())),
    ] {
        assert_eq!(options(line, |args| Ok(TimingSource::parse(args))), expected, "{line}");
    }
}

#[test]
fn only_the_daemon_and_its_setup_never_use_the_paths_of_another_node() {
    // A command's `Access` determines where it looks for the node's files and socket. A command
    // with `Access::Daemon` or `Access::Files` uses only the paths of the current user. It never
    // falls back to those of the system-wide daemon.
    let commands_with = |access| -> Vec<_> {
        commands::all().filter(|spec| spec.access == access).map(|spec| spec.name).collect()
    };

    assert_eq!(commands_with(Access::Daemon), ["serve", "service-runner"]);
    assert_eq!(
        commands_with(Access::Files),
        ["init", "join", "backup", "restore", "confirm-moved", "recover"]
    );
}

#[test]
fn a_command_that_acts_on_this_machine_rejects_the_host_flag() {
    let local =
        ["set-position 1", "run ls", "version", "init-files runit", "config check", "serve"];
    let local = local.map(|line| format!("--host alpha {line}"));
    assert_usage_errors("usage/host", &local.each_ref().map(String::as_str));

    assert_usage_errors("usage/key", &["--operator-key k is-master", "--operator-key k serve"]);

    for line in ["invite", "doctor", "status", "transfer"] {
        assert!(parse_line(&format!("--host alpha {line}")).is_ok(), "{line}");
    }
}

#[test]
fn demo_parses_its_flags_and_rejects_invalid_values() {
    assert_eq!(options("demo", DemoOptions::parse), DEMO);
    let all = DemoOptions { nodes: 5, show: Show::Once, timing: Preset::Wan, traces: Traces::Kept };
    assert_eq!(options("demo --nodes 5 --once --timing wan --keep", DemoOptions::parse), all);

    assert_usage_errors(
        "usage/demo",
        &["demo --nodes 10", "demo --nodes many", "demo --timing lam"],
    );
}

#[test]
fn init_refuses_flags_that_contradict_each_other() {
    assert!(parse_line("init --name alpha --advertise a:9901 --cluster shop").is_ok());
    assert_usage_errors("usage/init", &["init --cluster a --from b", "init --renew --from b"]);
}

#[test]
fn recover_and_restore_reject_incomplete_command_lines() {
    assert!(parse_line("recover --generation --cluster shop --off x,y a b").is_ok());
    assert_usage_errors("usage/recover", &["recover a", "restore"]);
}

#[test]
fn path_flags_are_accepted_before_and_after_the_command() {
    for line in ["--socket /a status", "status --socket /a", "status --socket=/a"] {
        assert_eq!(parse_line(line).unwrap().paths.socket, Some("/a".into()), "{line}");
    }

    let paths = parse_line("--config /c --state-dir /d serve").unwrap().paths;
    assert_eq!((paths.config, paths.state_dir), (Some("/c".into()), Some("/d".into())));
}

#[test]
fn a_socket_path_longer_than_107_bytes_is_rejected() {
    // A Unix socket address holds 108 bytes, including the final NUL. So the longest path is a
    // slash and 106 more bytes.
    assert!(parse_line(&format!("status --socket /{}", "a".repeat(106))).is_ok());
    let message = complaint(&format!("status --socket /{}", "a".repeat(107)));
    assert!(message.contains("--socket has 108 bytes"), "{message}");
}

#[test]
fn help_and_version_can_be_requested_in_every_usual_form() {
    for line in ["--help", "-h", "help"] {
        assert_eq!(output(line), with_paths(&help::overview()), "{line}");
    }

    for line in ["status --help", "status -h", "help status", "--help status"] {
        assert_eq!(output(line), help::explain("status").unwrap(), "{line}");
    }
    assert_eq!(output("wait --help"), help::explain("wait").unwrap());
    assert_eq!(output("help config check"), help::explain("config check").unwrap());

    for line in ["config --help", "config -h", "help config"] {
        assert_eq!(output(line), help::explain("config").unwrap(), "{line}");
    }

    for line in ["version", "--version", "-V", "status --version"] {
        assert_eq!(output(line), format!("quorate {}\n", env!("CARGO_PKG_VERSION")), "{line}");
    }
}

#[test]
fn the_error_for_a_mistyped_word_suggests_the_nearest_valid_one() {
    assert_usage_errors(
        "usage/typos",
        &[
            "stauts",
            "ismaster",
            "config chekc",
            "status --jsno",
            "wait --for mastre",
            "wait --for role=folower",
            "explain alarm-stal",
            "explain quorum",
            "help stat",
        ],
    );
}

#[test]
fn invalid_command_lines_are_rejected_with_a_pointer_to_the_help() {
    let lines = [
        "",
        "xyzzy",
        "status --socket=",
        "events --new",
        "help demo-node",
        "demo-nod",
        "config",
        "status now",
        "transfer a b",
        "explain 76",
        "fence-check",
        "fence-check token seven",
        "fence-check token 0",
        "fence-check token 7 8",
        "transfer a/b",
        "status --json --json",
        "status --json=yes",
        "status -x",
        "wait",
        "wait --for",
        "wait --for candidate",
        "wait --for revision=x",
        "wait --for node=a/b",
        "wait --for master --timeout 30",
        "step-down --for soon",
    ];

    assert_usage_errors("usage/nonsense", &lines);
    for line in lines {
        assert!(complaint(line).ends_with("--help"), "{line}");
    }
}

#[test]
fn every_public_command_is_in_the_full_overview_and_has_a_help_page() {
    let overview = output("help --all");
    for topic in commands::all().filter(|topic| topic.group != CommandGroup::Internal) {
        assert!(overview.contains(&format!("\n  {:<18} {}\n", topic.name, topic.summary)));
        assert_eq!(output(&format!("{} --help", topic.name)), with_paths(&help::page(topic)));
    }
}

#[test]
fn the_short_overview_has_about_two_dozen_commands_and_points_to_the_others() {
    let overview = output("--help");
    let listed = commands::all().filter(|it| overview.contains(&format!("\n  {}  ", it.name)));
    assert!((23..=25).contains(&listed.count()), "{overview}");

    for name in ["run", "is-master", "job list"] {
        assert!(overview.contains(&format!("\n  {name}  ")), "{name} is not in: {overview}");
    }
    assert!(overview.contains("quorate help --all"), "{overview}");
}

#[test]
fn the_short_overview_lists_serve_first_among_the_ways_to_run_a_program() {
    let overview = output("--help");
    let position = |typed: &str| overview.find(&format!("\n  {typed}  ")).expect(typed);

    for other in ["run", "service add"] {
        assert!(position("serve -- CMD") < position(other), "{overview}");
    }
}

#[test]
fn every_help_page_begins_with_valid_examples_of_its_command() {
    for topic in commands::all().filter(|topic| topic.group != CommandGroup::Internal) {
        let page = help::page(topic);
        assert_eq!(page.lines().nth(2), Some("Examples"), "{page}");
        // Flags that all commands share are not listed on each page.
        assert!(!page.contains("\n  --state-dir"), "{page}");

        // Each example must parse, and must call the command of this page at least once. Lines that
        // end with a backslash are joined first.
        for example in topic.examples.replace("\\\n", "").lines() {
            let commands = crate::support::shell::calls(example).into_iter().map(|words| {
                let call = quorate_cli::parse::parse(words.iter().map(OsString::from));
                call.unwrap_or_else(|error| panic!("{example}: {error}")).command
            });
            assert!(commands.collect::<Vec<_>>().contains(&topic.name), "{example}");
        }
    }
}

#[test]
fn help_fits_80_columns_and_is_ascii() {
    let pages = commands::all().map(help::page).chain([help::overview(), help::full_overview()]);
    for line in pages.flat_map(|page| page.lines().map(str::to_owned).collect::<Vec<_>>()) {
        assert!(line.len() <= 80 && line.is_ascii(), "{line}");
    }
}

#[test]
fn a_help_page_shows_the_usage_and_the_exit_codes() {
    let page = help::page(help::find("wait").unwrap());
    assert!(page.contains("Usage: quorate wait --for GOAL [--timeout TIME]\n"), "{page}");
    assert!(page.contains("\n  124  timed out\n"), "{page}");

    for name in ["serve", "init"] {
        let page = help::explain(name).unwrap();
        // These are the codes of sysexits(3) with which the two commands can fail.
        for code in [65, 66, 73, 74, 75, 77, 78] {
            assert!(page.contains(&format!("\n  {code}   ")), "{code} in {page}");
        }
    }

    let page = help::page(help::find("transfer").unwrap());
    assert!(
        page.contains("Usage: quorate transfer [--force] [--wait TIME] [--json] [NODE]\n"),
        "{page}"
    );

    let page = help::page(help::find("fence-check").unwrap());
    assert!(page.contains("Usage: quorate fence-check [--timeout TIME] FILE [TERM]\n"), "{page}");
}

#[test]
fn a_group_of_commands_has_its_own_page_and_internal_commands_have_none() {
    let page = help::explain("config").unwrap();
    for name in ["config check", "config origin"] {
        assert!(page.contains(name), "{page}");
    }
    assert!(help::shown_names().all(|name| name != "demo-node"));
}

#[test]
fn hook_test_takes_one_hook_name_and_dry_run_overrides_force() {
    let command = |line| options(line, hook::options);
    assert_eq!(command("hook test master"), (HookName::Master, HookTest::Run));
    assert_eq!(command("hook test backup --force"), (HookName::Backup, HookTest::Force));

    let both = command("hook test --force no_quorum --dry-run");
    assert_eq!(both, (HookName::NoQuorum, HookTest::Show));
    assert_eq!(command("hook test no-quorum"), (HookName::NoQuorum, HookTest::Run));

    assert_usage_errors(
        "usage/hook",
        &["hook test", "hook test noquorum", "hook test master backup", "hook"],
    );
}

#[test]
fn set_position_accepts_only_an_unsigned_decimal_integer() {
    let invalid = ["1.5", "+1", "0x10", "18446744073709551616", "ten", ""];
    let lines = invalid.map(|word| format!("set-position {word}"));
    assert_usage_errors("usage/position", &lines.each_ref().map(String::as_str));
}

#[test]
fn apply_revision_is_a_rollback_without_a_file_and_the_base_revision_with_one() {
    let text = |line| options(line, ApplyOptions::parse).text;
    assert_eq!(text("apply --revision 3"), ApplySource::Revision(3));

    let file = |made_from| ApplySource::File { path: "f".into(), made_from };
    assert_eq!(text("apply f"), file(None));
    assert_eq!(text("apply f --revision 3"), file(Some(3)));

    assert_usage_errors(
        "usage/revisions",
        &[
            "apply",
            "apply --revision three",
            "apply --revision 3 --rebase",
            "history --patch",
            "history --all --documents",
        ],
    );
}

#[test]
fn the_address_of_a_node_may_leave_out_the_port() {
    let table = [
        ("10.0.0.1", "10.0.0.1:9901"),
        ("pi.example.net", "pi.example.net:9901"),
        ("2001:db8::1", "[2001:db8::1]:9901"),
        ("[2001:db8::1]", "[2001:db8::1]:9901"),
        ("10.0.0.1:7000", "10.0.0.1:7000"),
        ("10.0.0.1:0", "10.0.0.1:0"),
    ];

    for (typed, wanted) in table {
        let address =
            options(&format!("init --advertise {typed}"), |args| args.address("advertise"));
        assert_eq!(address.as_deref(), Some(wanted));
    }
}
