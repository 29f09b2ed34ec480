//! Runs every fuzz target on its seed inputs, on saved inputs that a fuzzer has found, and on
//! many mutations of both.
//!
//! The random generator has a fixed seed, so every run tries the same inputs. `tests/tools/.fuzz`
//! searches more deeply.

use std::env;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread::available_parallelism;

use super::any::Any;
use super::{TARGETS, Target};

/// The number of mutated inputs for each target.
const ROUNDS: usize = 500;
/// The same number if the variable `LONG_RUNS` is set, as in `.ci/run lab`.
const LONG_ROUNDS: usize = 2_500;
/// The maximum size of a mutated input, in bytes. Separate tests cover larger inputs.
const SIZE_MAX: usize = 8 << 10;

#[test]
fn any_response_of_a_monitored_host_is_parsed_or_rejected() {
    search("answers");
}

/// H14
#[test]
fn any_frame_is_decoded_completely_or_rejected() {
    search("frames");
}

#[test]
fn any_hello_is_decoded_completely_or_rejected() {
    search("hello");
}

#[test]
fn any_join_token_is_parsed_completely_or_rejected() {
    search("token");
}

#[test]
fn any_join_request_or_answer_is_decoded_completely_or_rejected() {
    search("join");
}

#[test]
fn any_peer_message_survives_a_round_trip_or_is_rejected() {
    search("messages");
}

#[test]
fn any_state_file_is_consistent_or_rejected() {
    search("record");
}

/// H44
#[test]
fn any_control_request_is_decoded_or_rejected() {
    search("control");
}

#[test]
fn any_cluster_yaml_is_parsed_or_gives_an_error_with_a_valid_position() {
    search("cluster_yaml");
}

#[test]
fn any_node_yaml_is_parsed_or_gives_an_error_with_a_valid_position() {
    search("node_yaml");
}

#[test]
fn any_http_request_is_parsed_unambiguously_or_rejected() {
    search("http");
}

#[test]
fn an_automatic_edit_of_any_cluster_yaml_gives_a_valid_file_or_an_error() {
    // The fuzz target for automatic edits is named `pen`. It is defined in `yaml_edit.rs`.
    search("pen");
}

#[test]
fn any_value_of_a_setting_survives_a_round_trip_or_is_rejected() {
    search("words");
}

#[test]
fn any_command_line_gives_a_command_or_a_usage_error() {
    search("command_line");
}

/// Promises: P2, P5, P12
/// H18
#[test]
fn no_messages_from_members_make_a_node_crash_or_roll_back_its_state() {
    search("member");
}

#[test]
fn any_roll_call_or_list_of_peers_survives_a_round_trip_or_is_rejected() {
    search("roll_call");
}

#[test]
fn any_reply_of_redis_is_read_completely_or_rejected() {
    search("resp");
}

#[test]
fn any_line_of_redis_conf_is_applied_or_reported_by_its_number() {
    search("redis_conf");
}

#[test]
fn any_file_of_variables_gives_variables_that_are_safe_to_export() {
    search("env_file");
}

#[test]
fn any_keepalived_conf_gives_valid_services_or_is_rejected() {
    search("keepalived");
}

#[test]
fn any_file_of_gatus_gives_valid_checks_or_is_rejected() {
    search("gatus");
}

#[test]
fn any_data_of_uptime_kuma_gives_valid_checks_or_is_rejected() {
    search("kuma");
}

#[test]
fn any_other_imported_file_gives_valid_checks_or_is_rejected() {
    search("other_imports");
}

#[test]
fn any_service_file_keeps_its_meaning_or_gives_an_error_with_a_valid_position() {
    search("service_yaml");
}

#[test]
fn any_backup_is_consistent_or_rejected() {
    search("backup");
}

#[test]
fn any_history_file_is_read_and_copied_without_its_damaged_parts() {
    search("history");
}

#[test]
fn no_body_of_a_web_request_gives_an_invalid_file_or_reveals_a_secret() {
    search("web_body");
}

#[test]
fn any_http_reply_gives_a_result_that_is_safe_to_show() {
    search("http_reply");
}

#[test]
fn a_mail_is_delivered_only_if_the_server_has_accepted_it() {
    search("smtp_reply");
}

#[test]
fn any_rdap_reply_gives_a_result_that_is_safe_to_show() {
    search("rdap_reply");
}

#[test]
fn every_target_has_a_test_and_every_folder_of_saved_inputs_has_a_target() {
    let source = include_str!("search.rs");
    for Target { name, .. } in TARGETS {
        assert!(source.contains(&format!("search(\"{name}\")")), "{name} is not searched");
    }

    for entry in saved_inputs_folder().read_dir().expect("there are kept inputs") {
        let name = entry.expect("a listed entry can be read").file_name();
        assert!(TARGETS.iter().any(|target| name == target.name), "{name:?} is not a target");
    }
}

fn saved_inputs_folder() -> std::path::PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/spec/properties/kept")
}

/// Returns the inputs that the fuzzer `tests/tools/.fuzz` has found and saved for `target`. Each of
/// them reaches code that no other input reached.
fn saved_inputs(target: Target) -> Vec<Vec<u8>> {
    // A target without saved inputs has no folder.
    let Ok(folder) = saved_inputs_folder().join(target.name).read_dir() else { return Vec::new() };
    let mut paths: Vec<_> =
        folder.map(|entry| entry.expect("a listed entry can be read").path()).collect();
    paths.sort();
    paths.iter().map(|path| std::fs::read(path).expect("a saved input can be read")).collect()
}

/// Runs the target named `name` on its seeds, its saved inputs and mutations of both. Asserts that
/// the parser accepted some of these inputs and rejected some.
fn search(name: &str) {
    let target =
        *TARGETS.iter().find(|target| target.name == name).expect("the target is in TARGETS");
    let seeds = (target.seeds)();
    let inputs = [seeds.clone(), saved_inputs(target)].concat();

    let mut all = inputs.clone();
    let mut any = Any::from_seed(58);
    let rounds = if env::var_os("LONG_RUNS").is_some() { LONG_ROUNDS } else { ROUNDS };
    for round in 0..rounds {
        // Alternate between two strategies. A single edit of a seed often leaves it valid. Several
        // edits of any input explore more code.
        if round % 2 == 0 {
            all.push(mutated(&seeds, target.words, 1, &mut any));
        } else {
            let edits = 1 + any.pick(4);
            all.push(mutated(&inputs, target.words, edits, &mut any));
        }
    }

    // Let only one fuzz target run at a time, since each uses all cores. Running several at once
    // would starve other tests and make them time out.
    static CORES: Mutex<()> = Mutex::new(());
    let _cores = CORES.lock().unwrap_or_else(PoisonError::into_inner);

    // Give each core an equal part of the inputs.
    let core_count = available_parallelism().map_or(1, usize::from);
    let parts = all.chunks(all.len().div_ceil(core_count));
    let accepted = AtomicUsize::new(0);
    std::thread::scope(|scope| {
        for part in parts {
            let count = || part.iter().filter(|input| check_input(target, input)).count();
            let accepted = &accepted;
            scope.spawn(move || accepted.fetch_add(count(), Ordering::Relaxed));
        }
    });

    let accepted = accepted.into_inner();
    let rejected = all.len() - accepted;
    assert!(accepted > 5 && rejected > 5, "{name}: {accepted} accepted, {rejected} rejected");
}

/// Returns whether the parser of `target` accepts `input`. If the check panics, panics again with a
/// message that shows the input.
fn check_input(target: Target, input: &[u8]) -> bool {
    catch_unwind(AssertUnwindSafe(|| (target.check)(input))).unwrap_or_else(|_| {
        panic!("{} fails, for the reason above, on b\"{}\"", target.name, input.escape_ascii())
    })
}

/// Picks one of `inputs` and applies `edits` random edits that imitate corruption, typing errors
/// and attacks.
fn mutated(inputs: &[Vec<u8>], words: &[&str], edits: u64, any: &mut Any<'_>) -> Vec<u8> {
    let mut bytes = inputs[any.below(inputs.len())].clone();
    for _ in 0..edits {
        let start = any.below(bytes.len() + 1);
        let end = (start + any.below(12)).min(bytes.len());

        // Choose the bytes that replace the range from `start` to `end`.
        let piece: Vec<u8> = match any.pick(8) {
            // Delete the range.
            0 => Vec::new(),
            // Duplicate the range.
            1 => bytes[start..end].repeat(2),
            // Flip one bit in each byte.
            2 => bytes[start..end].iter().map(|byte| byte ^ (1 << any.pick(8))).collect(),
            // Use a random byte.
            3 => vec![any.pick(256) as u8],
            // Use a part of another input.
            4 => spliced(&inputs[any.below(inputs.len())], any),
            // Cut the input off instead of replacing the range.
            5 => {
                bytes.truncate(start);
                continue;
            }
            // Use a word from the target's dictionary.
            _ => any.choose(words).unwrap_or_default().as_bytes().to_vec(),
        };

        bytes.splice(start..end, piece);
        bytes.truncate(SIZE_MAX);
    }
    bytes
}

/// Returns a random slice of `other`, shorter than 200 bytes.
fn spliced(other: &[u8], any: &mut Any<'_>) -> Vec<u8> {
    let start = any.below(other.len() + 1);
    let end = (start + any.below(200)).min(other.len());
    other[start..end].to_vec()
}
