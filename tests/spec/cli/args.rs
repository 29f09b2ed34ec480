//! Parsing of the command line.

use std::ffi::OsString;
use std::time::Duration;

use quorate::cli::args::{Args, UsageError};
use quorate::cli::command::{Access, CommandGroup};
use quorate::cli::commands;
use quorate::cli::commands::apply::{ApplyOptions, ApplySource};
use quorate::cli::commands::config::TimingSource;
use quorate::cli::commands::demo::{DemoOptions, Show, Traces};
use quorate::cli::commands::hook::{self, HookTest};
use quorate::cli::commands::run::{Containment, Ending, RunOptions, WaitLimit};
use quorate::cli::commands::wait::WaitCondition;
use quorate::cli::help;
use quorate::cli::parse::{self, Invocation};
use quorate::cli::terminal::style::Style;
use quorate::cli::timing::Preset;
use quorate::protocol::types::NodeId;
use quorate::settings::hooks::HookName;
use quorate::system::installation::with_paths;
use quorate::wire::run_session::RunWhile;

use super::commands::World;

fn read(line: &str) -> Result<Invocation, String> {
    parse::parse(line.split_whitespace().map(OsString::from)).map_err(|error| error.to_string())
}

/// What `parser` makes of the arguments in a valid command line.
pub(super) fn options<T>(line: &str, parser: fn(&mut Args) -> Result<T, UsageError>) -> T {
    read(line).expect(line);
    let words = line.split_whitespace().map(OsString::from);
    parser(&mut parse::sort(words).unwrap().args).unwrap()
}

fn output(line: &str) -> String {
    World::new().run(line).out
}

pub(super) fn complaint(line: &str) -> String {
    read(line).err().expect(line)
}

fn bravo() -> NodeId {
    NodeId::new("bravo").unwrap()
}

const DEMO: DemoOptions =
    DemoOptions { nodes: 3, show: Show::Live, timing: Preset::Lan, traces: Traces::Removed };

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
    assert!(complaint("run --while slave -- ls").contains("must be master or backup"));
    assert_eq!(command("run --contain=auto -- ls"), endless("ls"));
    assert!(complaint("run --contain no -- ls").contains("must be auto or require"));
    let job = command("run --once db.dump -- ls");
    assert_eq!(job.timeout, WaitLimit::Limited(Duration::from_secs(600)));
    assert_eq!(job.job.map(|job| job.per), Some(Duration::from_secs(60)));
    assert!(complaint("run --again -- ls").contains("--again needs --once"));
    assert!(complaint("run --once a/b -- ls").contains("letters, digits"));
    assert!(complaint("run --once a --restart -- ls").contains("either --once or --restart"));
    assert!(complaint("run --once a --per 500ms -- ls").contains("whole seconds"));
    assert!(complaint("run --restart").contains("CMD is missing"));
    assert!(complaint("run --wait 1s --no-wait ls").contains("either --wait or --no-wait"));
}

#[test]
fn a_history_of_nothing_is_refused() {
    for line in ["history -n 0", "history -n -1", "history -n many"] {
        assert!(complaint(line).contains("a number above 0"), "{line}");
    }
}

#[test]
fn a_goal_and_a_timing_are_named_by_one_word() {
    for (line, expected) in [
        ("wait --for master", WaitCondition::Master),
        ("wait --for=quorum --timeout 2m", WaitCondition::Quorum),
        ("wait --for role=follower", WaitCondition::Role("follower")),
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
    assert!(complaint("--operator-key k is-master").contains("name it with --host"));
    assert!(complaint("--operator-key k serve").contains("run it without --operator-key"));
    for line in ["set-position 1", "run ls", "version", "service runit", "config check", "serve"] {
        let message = complaint(&format!("--host alpha {line}"));
        assert!(message.contains("works on this machine only"), "{line}: {message}");
    }
    for line in ["invite", "doctor", "status", "transfer"] {
        assert!(read(&format!("--host alpha {line}")).is_ok(), "{line}");
    }
}

#[test]
fn the_demo_takes_its_numbers_and_words() {
    assert_eq!(options("demo", DemoOptions::parse), DEMO);
    let all = DemoOptions { nodes: 5, show: Show::Once, timing: Preset::Wan, traces: Traces::Kept };
    assert_eq!(options("demo --nodes 5 --once --timing wan --keep", DemoOptions::parse), all);
    assert!(complaint("demo --nodes 10").contains("a number from 1 to 9"));
    assert!(complaint("demo --nodes many").contains("a number from 1 to 9"));
    assert!(complaint("demo --timing lam").contains("did you mean lan?"));
}

#[test]
fn init_refuses_flags_that_contradict_each_other() {
    assert!(read("init --name alpha --advertise a:9901 --cluster shop").is_ok());
    assert!(complaint("init --cluster a --from b").contains("one of them"));
    assert!(
        complaint("init --renew --from b").contains("--renew gives this disk a new storage id")
    );
}

#[test]
fn a_recovery_is_asked_for_in_so_many_words() {
    assert!(read("recover --generation --cluster shop --off x,y a b").is_ok());
    assert!(complaint("recover a").contains("confirm that with --generation"));
    assert!(complaint("restore").contains("FILE is missing"));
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
        assert_eq!(output(line), with_paths(&help::overview(Style::PLAIN)), "{line}");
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
    let table = [
        ("stauts", "unknown command stauts; did you mean status?"),
        ("ismaster", "did you mean is-master?"),
        ("config chekc", "did you mean config check?"),
        ("status --jsno", "unknown flag --jsno; did you mean --json?"),
        ("wait --for mastre", "did you mean master?"),
        ("wait --for role=folower", "did you mean role=follower?"),
        (
            "explain alarm-stal",
            "unknown code alarm-stal; did you mean quorate explain alarm-stall?",
        ),
        ("explain quorum", "did you mean quorate explain quorum-"),
        ("help stat", "did you mean quorate help status?"),
    ];
    for (line, expected) in table {
        let said = complaint(line);
        assert!(said.contains(expected), "{line}: {said}");
    }
}

#[test]
fn what_makes_no_sense_is_refused() {
    let table = [
        ("", "a command is missing"),
        ("xyzzy", "unknown command xyzzy\n"),
        ("status --socket=", "--socket is empty"),
        ("events --new", "--new needs --follow"),
        ("help demo-node", "unknown command demo-node"),
        ("demo-nod", "unknown command demo-nod\n"),
        ("config", "config needs a subcommand: check or timing or origin"),
        ("status now", "unexpected argument now"),
        ("transfer a b", "unexpected argument b"),
        ("explain 76", "unknown code 76\n"),
        ("fence-check", "FILE is missing"),
        ("fence-check token seven", "`seven` is not a term"),
        ("fence-check token 0", "`0` is not a term"),
        ("fence-check token 7 8", "unexpected argument 8"),
        ("transfer a/b", "a/b is not a valid node name"),
        ("status --json --json", "--json is given twice"),
        ("status --json=yes", "--json"),
        ("status -x", "unknown flag -x"),
        ("wait", "--for is missing"),
        ("wait --for", "--for"),
        ("wait --for candidate", "did you mean role=candidate?"),
        ("wait --for revision=x", "x is not an integer"),
        ("wait --for node=a/b", "a/b is not a valid node name"),
        ("wait --for master --timeout 30", "30"),
        ("step-down --for soon", "soon"),
    ];
    for (line, expected) in table {
        let said = complaint(line);
        assert!(said.contains(expected), "{line}: {said}");
        assert!(said.ends_with("--help"), "{line}: {said}");
    }
}

#[test]
fn the_table_describes_every_command_and_the_overview_shows_it() {
    let overview = help::overview(Style::PLAIN);
    for topic in commands::all().filter(|topic| topic.group != CommandGroup::Internal) {
        assert!(overview.contains(&format!("\n  {:<18} {}\n", topic.name, topic.summary)));
        assert_eq!(output(&format!("{} --help", topic.name)), with_paths(&help::page(topic)));
    }
}

const TERMINAL: Style = Style { size: Some((80, 24)), ..Style::PLAIN };

#[test]
fn a_terminal_gets_the_first_day_on_its_first_screen_and_the_names_of_all_others() {
    let overview = help::overview(TERMINAL);
    let (first, others) = overview.split_once("Other commands").unwrap();
    let listed = first.lines().filter_map(|line| line.strip_prefix("  ")?.split("  ").next());
    assert_eq!(listed.collect::<Vec<_>>(), help::FIRST_DAY);
    let lists = others.lines().filter_map(|line| line.get(21..));
    let names: Vec<&str> = lists.flat_map(|list| list.split(',')).map(str::trim).collect();
    for topic in commands::all().filter(|topic| topic.group != CommandGroup::Internal) {
        let count = names.iter().chain(&help::FIRST_DAY).filter(|it| **it == topic.name).count();
        assert_eq!(count, 1, "{}", topic.name);
    }
    assert!(overview.lines().count() <= 52, "{overview}");
}

#[test]
fn the_help_of_every_command_begins_with_examples_of_it_that_the_parser_accepts() {
    for topic in commands::all().filter(|topic| topic.group != CommandGroup::Internal) {
        let page = help::page(topic);
        assert_eq!(page.lines().nth(2), Some("Examples"), "{page}");
        assert!(!page.contains("\n  --state-dir"), "{page}");
        for example in topic.examples.replace("\\\n", "").lines() {
            let commands = crate::support::shell::calls(example).into_iter().map(|words| {
                let call = quorate::cli::parse::parse(words.iter().map(OsString::from));
                call.unwrap_or_else(|error| panic!("{example}: {error}")).command
            });
            assert!(commands.collect::<Vec<_>>().contains(&topic.name), "{example}");
        }
    }
}

#[test]
fn help_fits_80_columns_and_is_ascii() {
    let pages = commands::all().map(help::page).chain([Style::PLAIN, TERMINAL].map(help::overview));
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
    assert!(page.contains("Usage: quorate transfer [--force] [--json] [NODE]\n"), "{page}");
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
    assert!(
        complaint("hook test").contains("NAME is missing: master, backup, no_quorum, event, fence")
    );
    assert_eq!(command("hook test no-quorum"), (HookName::NoQuorum, HookTest::Run));
    assert!(complaint("hook test noquorum").contains("quorate hook test no_quorum"));
    assert!(complaint("hook test master backup").contains("unexpected argument backup"));
    assert!(complaint("hook").contains("needs a subcommand: test"));
}

#[test]
fn a_position_is_a_whole_number() {
    for wrong in ["1.5", "+1", "0x10", "18446744073709551616", "ten"] {
        let complaint = complaint(&format!("set-position {wrong}"));
        assert!(complaint.contains(&format!("`{wrong}` is not an integer from 0")), "{complaint}");
    }
    assert!(complaint("set-position").contains("N is missing"));
}

#[test]
fn a_revision_alone_is_the_way_back_and_with_a_file_what_it_was_made_from() {
    let text = |line| options(line, ApplyOptions::parse).text;
    assert_eq!(text("apply --revision 3"), ApplySource::Revision(3));
    let file = |made_from| ApplySource::File { path: "f".into(), made_from };
    assert_eq!(text("apply f"), file(None));
    assert_eq!(text("apply f --revision 3"), file(Some(3)));
    assert!(complaint("apply").contains("--revision N to restore"));
    assert!(complaint("apply --revision three").contains("must be a number"));
    assert!(complaint("apply --revision 3 --rebase").contains("needs FILE"));
    assert!(complaint("history --patch").contains("--documents"));
    assert!(complaint("history --all --documents").contains("give one of them"));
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
