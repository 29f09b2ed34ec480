//! A property of the public pages: after any sequence of edits, notes and "Go back", no page, feed
//! or badge shows a check or a note that was not explicitly published there, and no page loses a
//! check, unless the user has asked for that or has agreed (M36). Every edit can be undone.
//!
//! The test has its own account of what the user has asked for, and knows nothing of the review.

use std::collections::{BTreeMap, BTreeSet};

use quorate_alerting::command::MonitorCommand;
use quorate_monitor::settings;
use quorate_protocol::types::Rng;
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::edited::EditedDocument;
use quorate_settings::review::review;
use quorate_settings::yaml_edit::{YamlEdit, YamlValue, changes};
use test_common::documents::stored;

use super::site::Site;

const CHECKS: [&str; 3] = ["check-a", "check-b", "check-c"];
/// Only the first two ever have a page.
const GROUPS: [&str; 4] = ["Acme", "Bolt", "Acne", "Ours"];
const PAGES: [&str; 3] = ["one", "two", "three"];
const MAIN: &str = "";

/// A page, and the name of a check or the text of a note on it.
type Placement = (String, String);

/// What a user types, and the placements that these words ask for.
struct Request {
    edit: YamlEdit,
    asks_for: Vec<Placement>,
    /// The page that the words remove, or the check that they take off its pages.
    withdraws: Option<&'static str>,
}

struct Run {
    site: Site,
    rng: Rng,
    /// Each accepted cluster.yaml, with the checks that its pages showed.
    revisions: Vec<(String, BTreeSet<Placement>)>,
    /// The pages on which each note was when it was posted.
    notes: BTreeMap<String, BTreeSet<String>>,
    counts: Counts,
}

#[derive(Default, Debug)]
struct Counts {
    questions: usize,
    publications: usize,
    shown_notes: usize,
    withheld_notes: usize,
}

#[test]
fn no_page_shows_a_check_or_a_note_that_was_not_published_there() {
    let mut counts = Counts::default();
    for seed in 0..40 {
        let checks = CHECKS.map(|name| format!("{{name: {name}, beat: 1h}}")).join(", ");
        let site = Site::new(&format!("checks: [{checks}]"));
        let revisions = vec![(site.document.text().to_owned(), BTreeSet::new())];
        let mut run = Run { site, rng: Rng::new(seed), revisions, notes: BTreeMap::new(), counts };
        for step in 0..50 {
            run.step(step, &format!("seed {seed}, step {step}"));
        }
        counts = run.counts;
    }

    let Counts { questions, publications, shown_notes, withheld_notes } = counts;
    let all = [questions, publications, shown_notes, withheld_notes];
    assert!(all.iter().all(|count| *count > 20), "{counts:?}");
}

impl Run {
    fn step(&mut self, step: usize, place: &str) {
        let before = self.shown(&CHECKS);
        let mut allowed = before.clone();
        let mut required = before.clone();
        let mut has_agreed = false;
        match self.below(10) {
            0 | 1 => self.post(&format!("note-{step:03}"), &before),
            2 => {
                let index = self.below(self.revisions.len());
                let (text, shown) = self.revisions[index].clone();
                required.retain(|it| shown.contains(it));
                allowed.extend(shown.iter().cloned());
                let edited = changes::going_back(&stored(&text).source, &self.site.document);
                self.commit(edited.unwrap(), true);
                assert_eq!(self.shown(&CHECKS), shown, "{place}: every edit can be undone");
            }
            _ => {
                let Request { edit, asks_for, withdraws } = self.request();
                // The page of a group takes its checks off the main page.
                for (_, check) in asks_for.iter().filter(|(page, _)| page != MAIN) {
                    required.remove(&(MAIN.to_owned(), check.clone()));
                }
                allowed.extend(asks_for);
                required
                    .retain(|(page, check)| ![&**page, &**check].map(Some).contains(&withdraws));
                let edited = EditedDocument::of_keys(&self.site.document, &[edit]).unwrap();
                let agrees = self.below(2) == 0;
                has_agreed = self.commit(edited, agrees) && agrees;
            }
        }

        let checks = self.shown(&CHECKS);
        let text = self.site.document.text();
        if !has_agreed {
            assert!(
                checks.is_subset(&allowed),
                "{place}: {checks:?} exceeds {allowed:?} in\n{text}"
            );
            assert!(
                checks.is_superset(&required),
                "{place}: {checks:?} lacks {required:?} in\n{text}"
            );
        }
        self.counts.publications += checks.difference(&before).count();

        let texts: Vec<&str> = self.notes.keys().map(String::as_str).collect();
        let notes = self.shown(&texts);
        for (page, note) in &notes {
            assert!(self.notes[note].contains(page), "{place}: {note} is on `{page}` in\n{text}");
        }
        self.counts.shown_notes += notes.len();
        self.counts.withheld_notes += texts.len().saturating_sub(notes.len());
    }

    fn post(&mut self, text: &str, shown: &BTreeSet<Placement>) {
        let check = if self.below(4) == 0 { None } else { Some(self.pick(&CHECKS)) };
        let is_addressed = |(page, name): &&Placement| check.map_or(page == MAIN, |it| it == name);
        let pages = shown.iter().filter(is_addressed).map(|(page, _)| page.clone()).collect();
        self.notes.insert(text.to_owned(), pages);
        self.site
            .command(MonitorCommand::AddNote { check: check.map(Into::into), text: text.into() });
    }

    fn request(&mut self) -> Request {
        let settings = self.site.settings();
        let check = self.pick(&CHECKS);
        let group = self.pick(&GROUPS);
        let word = |text: &str| YamlValue::Word(text.into());
        let entry = |pairs: &[(&str, &str)]| {
            YamlValue::Table(pairs.iter().map(|(key, text)| ((*key).into(), word(text))).collect())
        };
        let stored = settings.check(check).unwrap();
        let on_pages_of = |group: Option<&str>| -> Vec<Placement> {
            let pages = settings.pages.iter().filter(|it| Some(&*it.groups[0]) == group);
            pages.map(|page| (page.name.to_string(), check.to_owned())).collect()
        };
        let own_pages = on_pages_of(stored.group.as_deref());
        let set = |key, value| YamlEdit::at(&["checks", check, key], value);

        let kind = self.below(9);
        let page = self.pick(&PAGES);
        let withdraws = match kind {
            4 | 5 => Some(check),
            7 => Some(page),
            _ => None,
        };
        let (edit, asks_for) = match kind {
            0 | 1 => (set("group", Some(word(group))), Vec::new()),
            2 | 3 if own_pages.is_empty() => {
                (set("public", Some(YamlValue::Switch(true))), vec![(MAIN.into(), check.into())])
            }
            2 | 3 => (set("public", Some(YamlValue::Switch(true))), own_pages),
            4 => (set("public", Some(YamlValue::Switch(false))), Vec::new()),
            5 => (set("public", None), own_pages),
            6 => {
                let pairs = [("name", check), ("beat", "1h"), ("group", group)];
                (YamlEdit::PutEntry("checks", entry(&pairs)), Vec::new())
            }
            7 => (YamlEdit::RemoveEntry("pages", page.into()), Vec::new()),
            _ => {
                let group = self.pick(&GROUPS[..2]);
                let has_page = !on_pages_of(Some(group)).is_empty();
                let is_new = settings.pages.iter().all(|it| *it.name != *page);
                let members = settings.checks.iter().filter(|it| {
                    let follows = it.is_public.is_none_or(|is_public| is_public && is_new);
                    it.group.as_deref() == Some(group) && follows && !has_page
                });
                let asks_for = members.map(|it| (page.into(), it.name.to_string())).collect();
                (YamlEdit::PutEntry("pages", entry(&[("name", page), ("group", group)])), asks_for)
            }
        };
        Request { edit, asks_for, withdraws }
    }

    /// Commits `edited`, unless the review has a question to which the user does not agree. Returns
    /// whether there was a question.
    fn commit(&mut self, edited: EditedDocument, agrees: bool) -> bool {
        let review = review(&self.site.document, &edited, self.site.now.wall.0).accepted().unwrap();
        let is_asked = !review.page_changes.is_empty();
        self.counts.questions += usize::from(is_asked);
        if is_asked && !agrees {
            return true;
        }

        let old = std::mem::replace(&mut self.site.document, edited.document);
        self.follow_renamed_page(&old);
        self.site.run_for(1);
        self.revisions.push((self.site.document.text().to_owned(), self.shown(&CHECKS)));
        is_asked
    }

    /// A page that vanishes while another appears with the same group has only a new address.
    fn follow_renamed_page(&mut self, old: &ClusterDocument) {
        let old = &settings::of(old).unwrap().pages;
        let new = &self.site.settings().pages;
        for gone in old.iter().filter(|it| new.iter().all(|other| other.name != it.name)) {
            let added = new.iter().filter(|it| old.iter().all(|other| other.name != it.name));
            for page in added.filter(|it| it.groups == gone.groups) {
                for pages in self.notes.values_mut().filter(|pages| pages.contains(&*gone.name)) {
                    pages.insert(page.name.to_string());
                }
            }
        }
    }

    /// Returns where a visitor finds each of `texts`: in a file of a page, or as a badge.
    fn shown(&self, texts: &[&str]) -> BTreeSet<Placement> {
        let mut shown = BTreeSet::new();
        for (name, page) in self.site.pages() {
            let files = ["", "status.json", "feed.atom", "feed.json", "badge.svg"];
            let all = files.map(|path| page.find(path).unwrap().body.to_string()).concat();
            for text in texts {
                if all.contains(text) || page.find(&format!("badge/state/{text}.svg")).is_some() {
                    shown.insert((name.clone(), (*text).to_owned()));
                }
            }
        }
        shown
    }

    fn below(&mut self, count: usize) -> usize {
        self.rng.bits() as usize % count
    }

    fn pick(&mut self, all: &[&'static str]) -> &'static str {
        all[self.below(all.len())]
    }
}
