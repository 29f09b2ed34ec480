//! Golden tests for the transcripts in `tests/transcripts`, which explain the protocol to
//! newcomers. A transcript is a Markdown page with prose, blocks of steps, and a log of the nodes'
//! messages, writes and actions after each block.
//!
//! The logs must match what the simulated nodes do. `UPDATE_DOCUMENTS=1 cargo test transcripts`
//! rewrites the logs. Review the diff before you commit it.

mod note;
mod page;
mod scene;
mod script;
mod story;

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::sync::Mutex;

use page::Piece;
use scene::Scene;
use script::Step;

/// The environment variable that makes the test rewrite the logs instead of comparing them.
const UPDATE: &str = "UPDATE_DOCUMENTS";
/// The random seed with which the logs were recorded.
const SEED: u64 = 1;
/// The expectations in the transcripts must hold for every seed from `SEED` up to this one.
const LAST_SEED: u64 = 10;
/// The page that lists all transcripts.
const INDEX: &str = "README.md";

fn folder() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../tests/transcripts")
}

/// The lock for reading or writing a page, so that no test reads a page that another test has only
/// partly written.
static FILES: Mutex<()> = Mutex::new(());

fn text_of(name: &str) -> String {
    let _held = FILES.lock().unwrap();
    fs::read_to_string(folder().join(name)).unwrap()
}

fn rewrite(name: &str, text: &str) {
    let _held = FILES.lock().unwrap();
    fs::write(folder().join(name), text).unwrap();
}

/// Returns the sorted file names of all pages except the index.
fn pages() -> Vec<String> {
    let entries = fs::read_dir(folder()).expect("the folder is part of the repository");
    let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let pages: BTreeSet<String> = names.filter(|name| name != INDEX).collect();
    pages.into_iter().collect()
}

/// Runs the steps of the page `text` with the random seed `seed`. Returns the page with the logs
/// that this run produced.
fn play_page(text: &str, seed: u64) -> Result<Vec<Piece>, String> {
    let mut pieces = page::read(text)?;
    // The simulated cluster. A `found` step creates it, and all later blocks of steps continue to
    // use it.
    let mut scene: Option<Scene> = None;

    for piece in &mut pieces {
        let Piece::Scene { steps, log } = piece else { continue };
        // Start a new log for this block of steps.
        if let Some(scene) = &mut scene {
            scene.begin();
        }

        for line in steps {
            let step = Step::read(line)?;
            if let Step::Found { size, failback, is_settled } = step {
                let scene = scene.insert(Scene::found(size, failback, seed));
                if is_settled {
                    scene.settle();
                }
            }

            let scene = scene.as_mut().ok_or("create a cluster first")?;
            scene
                .play(&step, line)
                .map_err(|why| format!("{why}; until then:\n{}", tail(scene)))?;
        }

        *log = scene.as_ref().ok_or("a block without steps")?.lines();
    }

    if scene.is_none() {
        return Err("no steps".to_owned());
    }
    Ok(pieces)
}

/// Returns the last 20 lines of the log, for an error message.
fn tail(scene: &Scene) -> String {
    let lines = scene.lines();
    lines[lines.len().saturating_sub(20)..].join("\n")
}

#[test]
fn every_transcript_matches_the_simulated_run() {
    let is_update = std::env::var_os(UPDATE).is_some();
    let mut mismatches = Vec::new();

    for name in pages() {
        let text = text_of(&name);
        let happened = play_page(&text, SEED).unwrap_or_else(|why| panic!("{name}: {why}"));
        if is_update {
            rewrite(&name, &page::write(&happened));
            continue;
        }

        for (stored, actual) in page::read(&text).unwrap().iter().zip(&happened) {
            if let Piece::Scene { log: stored_log, steps } = stored
                && let Piece::Scene { log: actual_log, .. } = actual
                && stored_log != actual_log
            {
                let difference = page::difference(stored_log, actual_log);
                mismatches.push(format!("{name}, after `{}`:\n{difference}", steps.join("; ")));
            }
        }
    }

    assert!(
        mismatches.is_empty(),
        "{}\n\nIf this is wanted: {UPDATE}=1 cargo test transcripts, and read the diff.",
        mismatches.join("\n\n")
    );
}

#[test]
fn the_expectations_of_every_transcript_hold_for_several_seeds() {
    let mut failures = Vec::new();
    for name in pages() {
        let text = text_of(&name);
        for seed in SEED..=LAST_SEED {
            if let Err(why) = play_page(&text, seed) {
                failures.push(format!("{name}, seed {seed}: {why}"));
            }
        }
    }

    assert!(failures.is_empty(), "{} times:\n{}", failures.len(), failures.join("\n\n"));
}

#[test]
fn the_index_lists_every_transcript_once_in_order_with_a_sentence() {
    let index = text_of(INDEX);

    // An entry has the form `[title](name.md): sentence`. Links into other folders are not entries.
    let links = index.lines().filter_map(|line| {
        let (_, rest) = line.split_once("](")?;
        let (name, sentence) = rest.split_once(')')?;
        let is_page = !name.contains('/');
        is_page.then(|| (name.to_owned(), sentence.trim_start_matches(": ").to_owned()))
    });
    let links: Vec<(String, String)> = links.collect();

    let listed: Vec<&String> = links.iter().map(|(name, _)| name).collect();
    let pages = pages();
    assert_eq!(listed, pages.iter().collect::<Vec<_>>(), "the index and the folder differ");

    // Each entry of the index needs a description of at least 20 bytes.
    let undescribed = links.iter().find(|(_, sentence)| sentence.len() < 20);
    assert_eq!(undescribed, None, "the index does not describe this transcript");
}

#[test]
fn every_transcript_says_which_promises_it_shows() {
    for name in pages() {
        let text = text_of(&name);
        let shows = text.lines().find_map(|line| line.strip_prefix("Shows: "));
        assert!(shows.is_some_and(|shows| shows.starts_with("**P")), "{name}: no `Shows: **P…`");
    }
}

#[test]
fn an_unknown_step_a_log_without_steps_and_a_wrong_expectation_are_refused() {
    let scene = |steps: &str| play_page(&format!("```steps\n{steps}\n```\n"), SEED);
    assert!(scene("found 3 voters\nrun 1 s").is_ok());

    for (steps, expected) in [
        ("found 3 voters\ndance", "unknown step `dance`"),
        ("found 3 voters\ncut a - x", "unknown step `cut a - x`"),
        ("run 1 s", "create a cluster first"),
        ("found 3 voters\nexpect a acts", "not so: expect a acts"),
        ("found 3 voters\nisolate a\nrun until a acts", "never came to be: run until a acts"),
    ] {
        let error = scene(steps).expect_err(steps);
        assert!(error.contains(expected), "{steps}: {error}");
    }

    assert!(page::read("```log\n```\n").is_err());
    assert!(page::read("```steps\n").is_err());
}

#[test]
fn a_page_round_trips_and_a_log_diff_shows_the_changed_lines() {
    let text = "# T\n\n```steps\nheal\n```\n```log\na\nb\nc\n```\n\nend\n";
    let pieces = page::read(text).unwrap();
    assert_eq!(page::write(&pieces), text);

    let lines = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
    let difference = page::difference(&lines("a b c d e"), &lines("a b x d e"));
    assert_eq!(difference, "  a\n  b\n- c\n+ x");
    assert_eq!(page::difference(&lines("a b"), &lines("a")), "  a\n- b");
}
