//! Parsing of the command line.

use std::ffi::OsString;
use std::time::Duration;

use quorate_cli::args::{Args, UsageError};
use quorate_cli::command::{Access, CommandGroup};
use quorate_cli::commands;
use quorate_cli::commands::apply::{ApplyOptions, ApplySource};
use quorate_cli::commands::config::TimingSource;
use quorate_cli::commands::hook::{self, HookTest};
use quorate_cli::commands::run::{Containment, Ending, RunOptions, WaitLimit};
use quorate_cli::commands::wait::WaitCondition;
use quorate_cli::help;
use quorate_cli::parse::{self, Invocation};
use quorate_cli::timing::Preset;
use quorate_config::settings::hooks::HookName;
use quorate_config::wire::run_session::RunWhile;
use quorate_demo::{DemoOptions, Show, Traces};
use quorate_protocol::types::NodeId;
use quorate_system::installation::with_paths;

use quorate_cli::terminal::console::Console;
use quorate_cli::terminal::style::Style;
use test_common::fixtures::TestDir;

use crate::support::generated::assert_snapshot_of_cases;

fn read(line: &str) -> Result<Invocation, String> {
    parse::parse(line.split_whitespace().map(OsString::from)).map_err(|error| error.to_string())
}

/// What `parser` makes of the arguments in a valid command line.
pub(super) fn options<T>(line: &str, parser: fn(&mut Args) -> Result<T, UsageError>) -> T {
    read(line).expect(line);
    let words = line.split_whitespace().map(OsString::from);
    parser(&mut parse::sort(words).unwrap().args).unwrap()
}

/// What a command that needs no daemon prints.
pub(super) fn output(line: &str) -> String {
    let call = quorate_cli::parse::parse(line.split(' ').map(OsString::from)).expect(line);
    let [mut out, mut err] = [Vec::new(), Vec::new()];
    let mut console = Console { out: &mut out, err: &mut err, style: Style::PLAIN, outlet: None };
    (call.action)(&TestDir::new().paths(), &mut console).expect(line);
    String::from_utf8(out).unwrap()
}

pub(super) fn complaint(line: &str) -> String {
    read(line).err().expect(line)
}

/// Compares the error for each of these invalid command lines.
#[track_caller]
pub(super) fn assert_usage_errors(snapshot: &str, lines: &[&str]) {
    let errors =
        lines.iter().map(|line| (format!("quorate {line}").trim().to_owned(), complaint(line)));
    assert_snapshot_of_cases(snapshot, errors);
}

fn bravo() -> NodeId {
    NodeId::new("bravo").unwrap()
}

const DEMO: DemoOptions =
    DemoOptions { nodes: 3, show: Show::Live, timing: Preset::Default, traces: Traces::Removed };

#[test]
fn all_after_the_first_word_of_a_program_belongs_to_it() {
    let command = |line| options(line, RunOptions::parse);
    let cmd = |line: &str| line.split(' ').map(OsString::from).collect();
    let run = |timeout, grace, ending, line: &str| RunOptions {
        role: RunWhile::Master,
        timeout,
        grace,
        ending,
        containment: Containment::Preferred,
        job: None,
        cmd: cmd(line),
    };
    let endless = |line: &str| run(WaitLimit::Endless, None, Ending::Leave, line);
    assert_eq!(command("run -- ls --help"), endless("ls --help"));
    assert_eq!(command("run ls -l -- --wait"), endless("ls -l -- --wait"));
    assert_eq!(command("run -- --odd"), endless("--odd"));
    let (five, two) = (Duration::from_secs(5), Duration::from_secs(2));
    let all = run(WaitLimit::Limited(five), Some(two), Ending::Restart, "ls");
    assert_eq!(command("run --wait 5s --grace 2s --restart -- ls"), all);
    let at_once = run(WaitLimit::None, None, Ending::Leave, "ls");
    assert_eq!(command("run --no-wait -- ls"), at_once);
    assert_eq!(command("run --while master -- ls"), endless("ls"));
    let backup = RunOptions {
        role: RunWhile::Backup,
        timeout: WaitLimit::Endless,
        grace: None,
        ending: Ending::Leave,
        containment: Containment::Required,
        job: None,
        cmd: cmd("ls"),
    };
    assert_eq!(command("run --while backup --contain require -- ls"), backup);
    assert_eq!(command("run --contain=auto -- ls"), endless("ls"));
    let job = command("run --once db.dump -- ls");
    assert_eq!(job.timeout, WaitLimit::Limited(Duration::from_secs(600)));
    assert_eq!(job.job.map(|job| job.per), Some(Duration::from_secs(60)));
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
fn a_history_of_nothing_is_refused() {
    assert_usage_errors("usage/history", &["history -n 0", "history -n -1", "history -n many"]);
}

#[test]
fn a_goal_and_a_timing_are_named_by_one_word() {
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
    let with = |access| -> Vec<_> {
        commands::all().filter(|spec| spec.access == access).map(|spec| spec.name).collect()
    };
    assert_eq!(with(Access::Daemon), ["serve", "service-runner"]);
    assert_eq!(
        with(Access::Files),
        ["init", "join", "backup", "restore", "confirm-moved", "recover"]
    );
}

#[test]
fn a_command_that_acts_on_this_machine_refuses_a_host() {
    let local = ["set-position 1", "run ls", "version", "service runit", "config check", "serve"];
    let local = local.map(|line| format!("--host alpha {line}"));
    assert_usage_errors("usage/host", &local.each_ref().map(String::as_str));
    assert_usage_errors("usage/key", &["--operator-key k is-master", "--operator-key k serve"]);
    for line in ["invite", "doctor", "status", "transfer"] {
        assert!(read(&format!("--host alpha {line}")).is_ok(), "{line}");
    }
}

#[test]
fn the_demo_takes_its_numbers_and_words() {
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
    assert!(read("init --name alpha --advertise a:9901 --cluster shop").is_ok());
    assert_usage_errors("usage/init", &["init --cluster a --from b", "init --renew --from b"]);
}

#[test]
fn a_recovery_is_asked_for_in_so_many_words() {
    assert!(read("recover --generation --cluster shop --off x,y a b").is_ok());
    assert_usage_errors("usage/recover", &["recover a", "restore"]);
}

#[test]
fn places_may_stand_before_and_after_the_command() {
    for line in ["--socket /a status", "status --socket /a", "status --socket=/a"] {
        assert_eq!(read(line).unwrap().paths.socket, Some("/a".into()), "{line}");
    }
    let paths = read("--config /c --state-dir /d serve").unwrap().paths;
    assert_eq!((paths.config, paths.state_dir), (Some("/c".into()), Some("/d".into())));
}

#[test]
fn a_socket_path_that_no_system_takes_is_refused() {
    assert!(read(&format!("status --socket /{}", "a".repeat(106))).is_ok());
    let said = complaint(&format!("status --socket /{}", "a".repeat(107)));
    assert!(said.contains("--socket has 108 bytes"), "{said}");
}

#[test]
fn help_is_given_wherever_it_is_asked_for() {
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
fn a_mistyped_word_is_answered_with_the_nearest_one() {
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
fn what_makes_no_sense_is_refused() {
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
fn the_table_describes_every_command_and_the_overview_shows_it() {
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
fn the_help_of_every_command_begins_with_examples_of_it_that_the_parser_accepts() {
    for topic in commands::all().filter(|topic| topic.group != CommandGroup::Internal) {
        let page = help::page(topic);
        assert_eq!(page.lines().nth(2), Some("Examples"), "{page}");
        assert!(!page.contains("\n  --state-dir"), "{page}");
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
fn a_page_says_how_to_type_it_and_what_it_exits_with() {
    let page = help::page(help::find("wait").unwrap());
    assert!(page.contains("Usage: quorate wait --for GOAL [--timeout TIME]\n"), "{page}");
    assert!(page.contains("\n  124  timed out\n"), "{page}");
    for name in ["serve", "init"] {
        let page = help::explain(name).unwrap();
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
fn a_hook_to_try_is_named_and_only_shown_if_so_wanted() {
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
fn a_position_is_a_whole_number() {
    let wrong = ["1.5", "+1", "0x10", "18446744073709551616", "ten", ""];
    let lines = wrong.map(|word| format!("set-position {word}"));
    assert_usage_errors("usage/position", &lines.each_ref().map(String::as_str));
}

#[test]
fn a_revision_alone_is_the_way_back_and_with_a_file_what_it_was_made_from() {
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
