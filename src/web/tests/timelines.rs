//! A property of the public pages: after any sequence of outages, planned work, pauses and removals,
//! the headline, the rows, the badges, the incidents and the feeds agree (M37).

use std::collections::{BTreeMap, BTreeSet};

use quorate_alerting::command::MonitorCommand;
use quorate_protocol::types::Rng;
use serde_json::Value;
use test_common::documents::{committed, stored};

use super::site::Site;

const PUBLIC: [&str; 2] = ["shop", "wiki"];

/// What cluster.yaml says about the check `shop`.
#[derive(Clone, Copy, Default)]
struct Shop {
    is_paused: bool,
    is_removed: bool,
    is_hidden: bool,
    has_window: bool,
}

impl Shop {
    fn sections(self) -> String {
        let Self { is_paused, is_hidden, .. } = self;
        let mut checks = "{name: db, beat: 1d}, {name: wiki, beat: 1d, public: true}".to_owned();
        let mut window = "";
        if !self.is_removed {
            let keys = format!("needs: [db], paused: {is_paused}, public: {}", !is_hidden);
            checks += &format!(", {{name: shop, beat: 1d, {keys}}}");
            if self.has_window {
                window = "silences: [{daily: '00:00-00:00 UTC', checks: [shop]}]";
            }
        }
        format!("checks: [{checks}]\n{window}")
    }
}

/// A feed reader, which shows each id once.
#[derive(Default)]
struct Subscriber {
    ids: BTreeSet<String>,
    /// For each check, the rest of the title of the last entry about it.
    last: BTreeMap<String, String>,
}

impl Subscriber {
    fn poll(&mut self, site: &Site, counts: &mut BTreeMap<String, usize>, place: &str) {
        let feed = site.json("feed.json");
        let items = feed["items"].as_array().unwrap();
        let ids: BTreeSet<_> = items.iter().map(|item| item["id"].to_string()).collect();
        assert_eq!(ids.len(), items.len(), "{place}: an id is repeated in {feed}");

        for item in items.iter().rev() {
            if !self.ids.insert(item["id"].to_string()) {
                continue;
            }
            let (check, news) = item["title"].as_str().unwrap().split_once(' ').unwrap();
            let was_down = self.last.get(check).is_some_and(|it| it.starts_with("is down"));
            let is_closing = ["has recovered", "is no longer monitored"].contains(&news);
            // The past of a check that a page gains again may be news to its subscribers.
            let is_late = self.last.get(check).is_some_and(|it| it == "is no longer monitored");
            assert!(!is_closing || was_down || is_late, "{place}: {check} {news} twice");

            *counts.entry(news.to_owned()).or_default() += 1;
            self.last.insert(check.to_owned(), news.to_owned());
        }
    }
}

/// M37
#[test]
fn all_parts_of_a_public_page_agree_and_each_outage_in_a_feed_is_closed() {
    let mut counts = BTreeMap::new();
    for seed in 0..30 {
        let mut rng = Rng::new(seed);
        let mut shop = Shop::default();
        let mut site = Site::new(&shop.sections());
        let mut subscriber = Subscriber::default();

        for step in 0..40 {
            change(&mut site, &mut shop, &mut rng);
            // The long waits keep most failures from counting as flapping.
            for seconds in [1, [1, 5, 700][rng.bits() as usize % 3]] {
                site.run_for(seconds);
                let place = format!("seed {seed}, step {step}");
                subscriber.poll(&site, &mut counts, &place);
                assert_agreement(&site, &subscriber, &place);
            }
            let is_dependent = !site.record.dependent_outages.is_empty();
            *counts.entry("dependent".to_owned()).or_default() += usize::from(is_dependent);
        }
    }

    let kinds = ["is down", "has recovered", "is no longer monitored", "is operational again"];
    for kind in kinds.into_iter().chain(["dependent"]) {
        assert!(counts.get(kind).is_some_and(|it| *it > 0), "no seed has `{kind}`: {counts:?}");
    }
}

fn change(site: &mut Site, shop: &mut Shop, rng: &mut Rng) {
    let check = ["db", "shop", "shop", "wiki"][rng.bits() as usize % 4];
    let is_known = site.settings().config.checks.get(check).is_some_and(|it| !it.is_paused);
    let is_on = rng.bits().is_multiple_of(3);

    match rng.bits() % 12 {
        0 => shop.is_paused = is_on,
        1 => shop.is_removed = is_on,
        2 => shop.is_hidden = is_on,
        3 => shop.has_window = is_on,
        4 if is_known => {
            let for_ms = if is_on { 1_000_000 } else { 0 };
            let by = "root".into();
            site.command(MonitorCommand::Silence { check: Some(check.into()), for_ms, by });
        }
        _ if is_known => {
            let failure = rng.bits().is_multiple_of(2).then(|| "broken".to_owned());
            site.command(MonitorCommand::Beat { check: check.into(), failure });
        }
        _ => {}
    }
    site.document = stored(&committed(&shop.sections()));
}

fn assert_agreement(site: &Site, subscriber: &Subscriber, place: &str) {
    let pages = site.pages();
    let badge = |path: &str| pages[""].find(path).unwrap().body.to_string();
    let status = site.json("status.json");
    let list = |key: &str| status[key].as_array().unwrap().iter();
    let word = |value: &Value| value.as_str().unwrap().to_owned();

    for check in PUBLIC {
        let state = list("checks").find(|it| it["name"] == check).map(|it| word(&it["state"]));
        let is_down = state.as_deref() == Some("down");
        let last = subscriber.last.get(check).map_or("", String::as_str);
        let place = format!("{place}: {check} is {state:?}, and the feed says `{last}`");

        let has_incident =
            list("incidents").any(|it| it["check"] == check && it["ended"].is_null());
        assert_eq!(has_incident, is_down, "{place}");
        assert!(is_down || !last.starts_with("is down"), "{place}");
        // A page that gets a check back during its outage has announced that outage before.
        let is_back = site.record.announcements.iter().any(|it| it.withdrawn.is_some());
        assert!(!is_down || last.starts_with("is down") || is_back, "{place}");

        if let Some(state) = state {
            assert!(badge(&format!("badge/state/{check}.svg")).contains(&format!(">{state}<")));
            assert!(state != "up" || last != "is no longer monitored", "{place}");
        }
    }

    let is_any_down = list("checks").any(|it| it["state"] == "down");
    assert_eq!(word(&status["headline"]).ends_with(" down"), is_any_down, "{place}");
    assert!(badge("badge.svg").contains(&format!(">{}<", word(&status["state"]))), "{place}");
}

#[test]
fn an_outage_across_midnight_is_one_incident_and_is_divided_between_two_days() {
    let mut site = Site::new("checks: [{name: shop, beat: 1d, public: true}]");
    let beat = |failure| MonitorCommand::Beat { check: "shop".into(), failure };
    let last_days = |site: &Site| {
        let days = site.json("status.json")["checks"][0]["down_ms"].as_array().unwrap().clone();
        [days[days.len() - 2].as_u64(), days[days.len() - 1].as_u64()]
    };

    // The command takes a second, so the outage is counted from 23:58.
    site.now.wall.0 += 86_400_000 - site.now.wall.0 % 86_400_000 - 121_000;
    site.command(beat(Some("broken".to_owned())));
    site.count_for(60);
    assert_eq!(last_days(&site), [None, Some(60_000)]);

    site.count_for(240);
    assert_eq!(last_days(&site), [Some(120_000), Some(180_000)]);
    assert_eq!(site.json("status.json")["state"], "down");

    site.command(beat(None));
    site.count_for(60);
    assert_eq!(last_days(&site), [Some(120_000), Some(180_000)]);
    assert_eq!(site.json("status.json")["incidents"].as_array().unwrap().len(), 1);
    assert_eq!(site.json("feed.json")["items"].as_array().unwrap().len(), 2);
}
