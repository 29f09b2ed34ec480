//! Tests of `quorate init`: how it creates a node and founds a cluster, and what it does when it is
//! run again.

use std::fs;

use quorate_disk::state_dir::StateDir;
use quorate_protocol::durable::Durable;
use quorate_protocol::types::Term;
use quorate_settings::cluster;
use quorate_setup::init::{CommandOutput, InitOptions, prepare};
use quorate_storage::state_file::StateFile;
use quorate_system::failure::{Exit, Failure};

use test_common::fixtures::{TestDir, parse_config};
use test_common::loopback::unused_address;

/// Returns the options of a plain `quorate init` for the node alpha.
fn options(test_dir: &TestDir) -> InitOptions {
    InitOptions {
        paths: test_dir.paths(),
        name: Some("alpha".to_owned()),
        advertise: Some("10.0.0.1:9901".to_owned()),
        cluster: None,
        from: None,
    }
}

/// Runs plain `quorate init`, which prints the node's line for cluster.yaml.
fn init(test_dir: &TestDir) -> Result<CommandOutput, Failure> {
    prepare(&options(test_dir))
}

/// Runs `quorate init --cluster shop`, which prints a complete cluster.yaml.
fn init_cluster(test_dir: &TestDir) -> Result<CommandOutput, Failure> {
    prepare(&InitOptions { cluster: Some("shop".to_owned()), ..options(test_dir) })
}

/// Writes `text` to a file, and runs `quorate init --from` on that file.
fn init_from(test_dir: &TestDir, text: &str) -> Result<CommandOutput, Failure> {
    let file = test_dir.path("cluster.yaml");
    fs::write(&file, text).unwrap();
    prepare(&InitOptions { from: Some(file), ..options(test_dir) })
}

/// Reads the node's state file.
fn state(test_dir: &TestDir) -> Durable {
    StateFile::read(&StateDir::open(&test_dir.state_path()).unwrap(), parse_config).unwrap()
}

/// Founds a cluster with a single node. Returns the node's directory and the text of cluster.yaml.
fn founded() -> (TestDir, String) {
    let test_dir = TestDir::new();
    let text = init_cluster(&test_dir).unwrap().text;
    init_from(&test_dir, &text).unwrap();
    (test_dir, text)
}

#[test]
fn init_prints_the_same_line_however_often_it_runs() {
    let test_dir = TestDir::new();
    let first = init(&test_dir).unwrap().text;
    assert!(first.starts_with("  - {id: \"alpha\", address: \"10.0.0.1:9901\""), "{first}");
    assert_eq!(init(&test_dir).unwrap().text, first);
}

#[test]
fn init_prints_the_same_cluster_id_only_until_the_cluster_is_founded() {
    let test_dir = TestDir::new();
    let first = init_cluster(&test_dir).unwrap().text;
    assert_eq!(init_cluster(&test_dir).unwrap().text, first);

    // Found the cluster, and then delete the node's state. A further `quorate init` must generate a
    // new cluster id instead of reusing the old one.
    init_from(&test_dir, &first).unwrap();
    let id = state(&test_dir).identity.cluster.to_string();
    fs::remove_file(test_dir.state_path().join("state")).unwrap();

    assert!(first.contains(&id) && !init_cluster(&test_dir).unwrap().text.contains(&id));
}

#[test]
fn init_with_a_cluster_name_prints_a_whole_valid_document() {
    let output = init_cluster(&TestDir::new()).unwrap();
    let config = cluster::parse(&output.text, "cluster.yaml").unwrap();
    assert_eq!(&*config.name, "shop");
    assert_eq!(config.members.all().count(), 1);
}

#[test]
fn lines_of_other_hosts_can_be_appended_to_the_document_of_the_first() {
    let first = TestDir::new();
    let second = TestDir::new();
    let bravo = InitOptions {
        name: Some("bravo".to_owned()),
        advertise: Some(unused_address()),
        ..options(&second)
    };

    let text = init_cluster(&first).unwrap().text + &prepare(&bravo).unwrap().text;
    assert_eq!(cluster::parse(&text, "cluster.yaml").unwrap().members.voters().count(), 2);
    init_from(&first, &text).unwrap();
}

#[test]
fn founding_writes_a_first_state_that_has_never_voted() {
    let (test_dir, text) = founded();
    let state = state(&test_dir);
    assert_eq!((state.sequence, state.term.0, state.vote), (1, 0, None));
    assert_eq!(&*state.committed.body, text);
    assert_eq!((state.committed.position.version, state.committed.revision), (1, 1));
}

#[test]
fn founding_starts_at_the_term_that_is_given_in_cluster_yaml() {
    let test_dir = TestDir::new();
    let text = init_cluster(&test_dir).unwrap().text;
    let refused = init_from(&test_dir, &format!("term: {}\n{text}", u64::MAX)).unwrap_err();
    assert!(refused.message.contains("term"), "{refused}");

    // The key `term` in cluster.yaml sets the node's first election term. It does not affect
    // `position.term`, the term in which this version of cluster.yaml was written, which remains 0.
    init_from(&test_dir, &format!("term: 1048586\n{text}")).unwrap();
    let state = state(&test_dir);
    assert_eq!((state.term.0, state.accepted.position.term.0), (1_048_586, 0));
}

#[test]
fn founding_again_from_the_same_bytes_changes_nothing() {
    let (test_dir, text) = founded();
    let output = init_from(&test_dir, &text).unwrap();
    assert!(output.notes.iter().any(|note| note.contains("nothing to do")));
    assert_eq!(state(&test_dir).sequence, 1);
}

#[test]
fn founding_again_from_other_bytes_is_refused_once_the_node_has_voted() {
    let (test_dir, text) = founded();

    // As long as the node has never voted, `init --from` may be repeated with a different
    // cluster.yaml.
    let edited = format!("{text}# more\n");
    init_from(&test_dir, &edited).unwrap();
    let before_vote = state(&test_dir);
    assert_eq!((&*before_vote.committed.body, before_vote.sequence), (&*edited, 2));

    // Record a vote in the node's state.
    let mut store =
        StateFile::load(StateDir::open(&test_dir.state_path()).unwrap(), parse_config).unwrap();
    let vote = Some(before_vote.identity.node.clone());
    let term = Term(before_vote.term.0 + 1);
    store.write(Durable { sequence: 3, term, vote, ..before_vote }).unwrap();
    drop(store);

    let failure = init_from(&test_dir, &text).unwrap_err();
    assert_eq!(failure.exit, Exit::CannotCreate);
    assert_eq!(&*state(&test_dir).committed.body, edited);
}

/// F77
#[test]
fn init_on_a_founded_node_prints_its_line_and_creates_no_second_cluster() {
    let (test_dir, text) = founded();
    assert!(text.ends_with(&init(&test_dir).unwrap().text));
    assert_eq!(init_cluster(&test_dir).unwrap().text, text, "the existing cluster is printed");
}

#[test]
fn on_a_running_node_init_can_be_repeated_and_changes_nothing() {
    let (test_dir, text) = founded();
    // Lock the state directory, as a running daemon does.
    let _daemon = StateDir::open(&test_dir.state_path()).unwrap();

    assert!(text.ends_with(&init(&test_dir).unwrap().text));
    assert_eq!(init_cluster(&test_dir).unwrap().text, text);
    assert!(init_from(&test_dir, &text).unwrap().notes[0].contains("nothing to do"));

    let other = init_from(&test_dir, &format!("{text}# another file\n"));
    assert_eq!(other.unwrap_err().exit, Exit::CannotCreate);
}

/// F63
#[test]
fn a_node_that_lost_its_state_can_return_only_with_a_new_storage_id() {
    let (test_dir, text) = founded();
    fs::remove_file(test_dir.state_path().join("state")).unwrap();

    let failure = init_from(&test_dir, &text).unwrap_err();
    assert_eq!(failure.exit, Exit::Config);
    assert!(failure.message.contains("another `storage`"), "{failure}");
    // `quorate init` prints a different line for this node than the old cluster.yaml has, because
    // the node has a new storage id.
    assert!(!text.ends_with(&init(&test_dir).unwrap().text));
}

#[test]
fn a_document_without_this_node_is_refused_and_the_error_has_the_missing_line() {
    let ours = TestDir::new();
    let theirs = TestDir::new();
    let bravo = InitOptions { name: Some("bravo".to_owned()), ..options(&theirs) };
    let bravo = InitOptions { cluster: Some("shop".to_owned()), ..bravo };

    let failure = init_from(&ours, &prepare(&bravo).unwrap().text).unwrap_err();
    assert_eq!(failure.exit, Exit::Config);
    assert!(failure.message.contains("does not list node alpha"), "{failure}");
    assert!(failure.message.contains(init(&ours).unwrap().text.trim_end()), "{failure}");
}

#[test]
fn a_document_with_another_key_for_this_node_is_refused() {
    let ours = TestDir::new();
    let clone = TestDir::new();
    let failure = init_from(&ours, &init_cluster(&clone).unwrap().text).unwrap_err();
    assert!(failure.message.contains("another `key`"), "{failure}");
}

#[test]
fn an_invalid_document_creates_no_state() {
    let test_dir = TestDir::new();
    let failure = init_from(&test_dir, "cluster: shop\nnodez: []\n").unwrap_err();
    assert_eq!(failure.exit, Exit::BadData);
    assert!(!test_dir.state_path().join("state").exists());
}

#[test]
fn options_that_contradict_node_yaml_are_refused() {
    let test_dir = TestDir::new();
    init(&test_dir).unwrap();
    let other = InitOptions { name: Some("bravo".to_owned()), ..options(&test_dir) };
    let failure = prepare(&other).unwrap_err();
    assert_eq!(failure.exit, Exit::Config);
    assert!(failure.message.contains("`id: alpha`"), "{failure}");
}

#[test]
fn an_invalid_name_or_address_creates_no_files() {
    let test_dir = TestDir::new();
    let bad_name = InitOptions { name: Some("not a name".to_owned()), ..options(&test_dir) };
    let advertise = Some("no-port\"\nid: x".to_owned());
    let bad_address = InitOptions { advertise, ..options(&test_dir) };

    for options in [bad_name, bad_address] {
        assert_eq!(prepare(&options).unwrap_err().exit, Exit::Config);
        assert_no_files(&test_dir);
    }
}

#[track_caller]
fn assert_no_files(test_dir: &TestDir) {
    assert_eq!(fs::read_dir(test_dir.path(".")).unwrap().count(), 0);
}

#[test]
fn an_invalid_cluster_name_creates_no_files() {
    let test_dir = TestDir::new();
    for name in ["bad/name", "", "a\"b", &"x".repeat(65)] {
        let cluster = Some(name.to_owned());
        let failure = prepare(&InitOptions { cluster, ..options(&test_dir) }).unwrap_err();
        assert_eq!(failure.exit, Exit::Config);
        assert!(failure.message.contains("A-Z a-z 0-9"), "{failure}");
        assert_no_files(&test_dir);
    }
}

#[test]
fn a_missing_document_creates_no_files() {
    let test_dir = TestDir::new();
    let from = Some(test_dir.path("cluster.yaml"));
    let failure = prepare(&InitOptions { from, ..options(&test_dir) }).unwrap_err();
    assert_eq!(failure.exit, Exit::NoInput);
    assert_no_files(&test_dir);
}

/// H65
#[test]
fn a_named_pipe_is_refused_as_a_document_without_blocking() {
    let test_dir = TestDir::new();
    let from = test_dir.path("pipe");
    let kind = rustix::fs::FileType::Fifo;
    rustix::fs::mknodat(rustix::fs::CWD, &from, kind, 0o600.into(), 0).unwrap();

    let from = Some(from);
    let failure = prepare(&InitOptions { from, ..options(&test_dir) }).unwrap_err();
    assert!(failure.message.contains("named pipe"), "{failure}");
}

#[test]
fn a_lost_certificate_does_not_change_the_identity_of_the_node() {
    let (test_dir, text) = founded();
    fs::remove_file(test_dir.state_path().join("keys/node.crt")).unwrap();
    assert!(text.ends_with(&init(&test_dir).unwrap().text));
}

#[test]
fn a_founded_node_never_gets_a_second_key() {
    let (test_dir, _) = founded();
    fs::remove_dir_all(test_dir.state_path().join("keys")).unwrap();

    let failure = init(&test_dir).unwrap_err();
    assert_eq!(failure.exit, Exit::Config);
    assert!(failure.message.contains("restore keys/ from a backup"), "{failure}");
    assert!(!test_dir.state_path().join("keys").exists());
}

/// F111
#[test]
fn a_node_that_advertises_an_ipv6_address_listens_on_ipv6() {
    let test_dir = TestDir::new();
    let advertise = Some("[2001:db8::1]:9911".to_owned());
    prepare(&InitOptions { advertise, ..options(&test_dir) }).unwrap();
    let node_yaml = fs::read_to_string(test_dir.path("node.yaml")).unwrap();
    assert!(node_yaml.contains("listen: \"[::]:9911\""), "{node_yaml}");
}
