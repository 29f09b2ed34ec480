//! Converts the targets that Prometheus has blackbox exporter probe. prometheus.yml has the targets
//! (docs/configuration/configuration.md of Prometheus), and blackbox.yml their [`modules`].

mod exporters;
mod modules;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_cli::terminal::console::Console;
use quorate_config::settings::duration;
use regex_lite::Regex;

use super::conversion::Conversion;
use super::draft::EntryDraft;
use super::foreign::{Foreign, is_among};
use super::{sources, urls};

type Labels = BTreeMap<String, String>;

/// The default of `--timeout-offset`, by which a probe ends before its scrape (prober/handler.go).
const TIMEOUT_OFFSET: Duration = Duration::from_millis(500);
/// Most labels that one `labelmap` copies; each such rule could double them.
const MAPPED_LABELS_MAX: usize = 100;
/// The modules of the exporter's own blackbox.yml that most jobs use.
const USUAL_MODULES: &str = r#"{"http_2xx": {"prober": "http"}, "icmp": {"prober": "icmp"},
"http_post_2xx": {"prober": "http", "http": {"method": "POST"}}, "tcp_connect": {"prober": "tcp"},
"ssh_banner": {"prober": "tcp", "tcp": {"query_response": [{"expect": "^SSH-2.0-"}]}}}"#;

pub(super) fn is_recognized(root: &Foreign) -> bool {
    root.has("scrape_configs") || root.has("modules")
}

fn is_probing(job: &Foreign) -> bool {
    job.text("metrics_path").trim_end_matches('/').ends_with("/probe")
}

/// Adds the content of the files of `file_sd_configs` to `static_configs`. `file` has `root`.
pub(super) fn read_targets(
    root: &mut Foreign,
    file: &Path,
    conversion: &mut Conversion,
    console: &mut Console<'_>,
) {
    let directory = file.parent().unwrap_or(file);
    let lists = root.children.iter_mut().filter(|it| it.key == "scrape_configs");
    for job in lists.flat_map(|it| &mut it.children).filter(|job| is_probing(job)) {
        let mut groups = Foreign::named("static_configs");
        for pattern in job.items("file_sd_configs").iter().flat_map(|it| it.texts("files")) {
            let files = target_files(directory, pattern).unwrap_or_else(|why| {
                conversion.leave_out("target file", pattern, &why);
                Vec::new()
            });
            for file in files {
                let text = sources::read(&file, console).map_err(|error| error.message);
                match text.and_then(|text| Foreign::parse(&text)) {
                    Ok(parsed) => groups.children.extend(parsed.children),
                    Err(why) => conversion.leave_out("target file", &file.to_string_lossy(), &why),
                }
            }
        }
        job.children.push(groups);
        job.coalesce();
    }
}

fn target_files(directory: &Path, pattern: &str) -> Result<Vec<PathBuf>, String> {
    let mut files = sources::matching(directory, pattern)?;
    let mut tail = pattern;
    // A path within a container: its end is sought beside prometheus.yml.
    while files.is_empty() && pattern.starts_with('/') {
        // A bare `*.yml` would match prometheus.yml itself.
        let Some((_, rest)) = tail.split_once('/').filter(|it| !it.1.starts_with('*')) else {
            break;
        };
        (files, tail) = (sources::matching(directory, rest)?, rest);
    }
    if files.is_empty() {
        return Err("it is not on this machine; copy it next to prometheus.yml".to_owned());
    }
    Ok(files)
}

pub(super) fn convert(root: &mut Foreign, conversion: &mut Conversion) {
    let jobs: Vec<_> = root.items("scrape_configs").iter().filter(|job| is_probing(job)).collect();
    let usual = Foreign::json(USUAL_MODULES).unwrap_or_default();
    let modules = root.find("modules").unwrap_or(&usual);
    let places = Foreign::places(&modules.children, "");
    let notes = &mut conversion.notes;
    if jobs.is_empty() {
        notes.add_general(
            "the file: the targets are in the jobs of prometheus.yml with `metrics_path: /probe`, \
             and there is none; name prometheus.yml and blackbox.yml together",
        );
    } else if !root.has("modules") {
        notes.add_general(
            "the file: the modules are taken to be those that blackbox exporter ships; if you have \
             a blackbox.yml, name it too",
        );
    }
    for job in root.items("scrape_configs").iter().filter(|job| !is_probing(job)) {
        if job.find("params.module").is_some() {
            conversion.leave_out("job", job.text("job_name"), "its `metrics_path` is not /probe");
        }
    }
    for job in jobs {
        let name = job.text("job_name");
        let rules = match rules(job) {
            Ok(rules) => rules,
            Err(why) => {
                conversion.leave_out("job", name, &why);
                continue;
            }
        };
        let mut is_foreign = false;
        for labels in targets(job, root.find("global").unwrap_or(&usual)) {
            let Some(labels) = relabelled(labels, &rules) else { continue };
            if !exporters::is_blackbox(&labels, modules) {
                is_foreign = true;
                continue;
            }
            let label = |name: &str| labels.get(name).map_or("", String::as_str);
            let target = label("__param_target");
            let module = label("__param_module");
            let module = if module.is_empty() { "http_2xx" } else { module };
            let drafted = match places.get(module).map(|place| &modules.children[*place]) {
                _ if target.is_empty() => Err("no rule sets its `__param_target`".to_owned()),
                None => Err(format!("there is no module `{module}`; name your blackbox.yml too")),
                Some(module) => {
                    modules::check(module, target, label("__param_hostname")).map(|mut check| {
                        timeout(&mut check, module.text("timeout"), label("__scrape_timeout__"));
                        check.span("every", label("__scrape_interval__")).text("group", name);
                        check
                    })
                }
            };
            let shown =
                urls::name_of(if target.is_empty() { label("__address__") } else { target });
            conversion.check_with_default_contacts(
                labels.get("name").unwrap_or(&shown),
                &Foreign::default(),
                drafted,
                &[],
            );
        }
        if is_foreign {
            let why =
                "it seems to ask another exporter; if not, put `blackbox` into its `job_name`";
            conversion.leave_out("job", name, why);
        }
        for key in job.items("static_configs").iter().flat_map(Foreign::unread) {
            conversion.notes.add("job", name, &format!("not converted: static_configs.{key}"));
        }
        job.ignore("scheme honor_* metric_relabel_configs");
        conversion.note_unread("job", name, job);
    }
}

fn timeout(check: &mut EntryDraft, of_module: &str, of_scrape: &str) {
    let mut limits = Vec::new();
    for (text, offset) in [(of_module, Duration::ZERO), (of_scrape, TIMEOUT_OFFSET)] {
        match duration::parse(text) {
            Ok(limit) => limits.extend(limit.checked_sub(offset).filter(|it| !it.is_zero())),
            Err(_) if text.is_empty() => {}
            Err(_) => _ = check.lose(&format!("the timeout `{text}`")),
        }
    }
    check.text("timeout", &limits.into_iter().min().map(duration::show).unwrap_or_default());
}

/// The labels of each target before they are rewritten.
fn targets(job: &Foreign, global: &Foreign) -> Vec<Labels> {
    let mut common = Labels::new();
    common.insert("job".to_owned(), job.text("job_name").to_owned());
    let mut interval = "1m";
    let mut timeout = "10s";
    for level in [global, job] {
        interval = level.text_or("scrape_interval", interval);
        // An inherited timeout is at most the interval.
        let is_longer = duration::parse(timeout).ok() > duration::parse(interval).ok();
        timeout = level.text_or("scrape_timeout", if is_longer { interval } else { timeout });
    }
    common.insert("__scrape_interval__".to_owned(), interval.to_owned());
    common.insert("__scrape_timeout__".to_owned(), timeout.to_owned());
    for parameter in job.items("params") {
        let first = parameter.children.first().unwrap_or(parameter);
        common.insert(format!("__param_{}", parameter.key), first.value.clone());
    }
    let mut targets = Vec::new();
    for group in job.items("static_configs") {
        let own = group.items("labels");
        for address in group.texts("targets") {
            let mut labels = common.clone();
            for label in own {
                labels.insert(label.key.clone(), label.value.clone());
            }
            labels.insert("__address__".to_owned(), address.to_owned());
            targets.push(labels);
        }
    }
    targets
}

/// The `relabel_configs` that can change what is probed, each with its regular expression.
fn rules(job: &Foreign) -> Result<Vec<(&Foreign, Regex)>, String> {
    let mut rules = Vec::new();
    for rule in job.items("relabel_configs") {
        let action = rule.text_or("action", "replace");
        let regex = if rule.has("regex") { rule.text("regex") } else { "(.*)" };
        if is_among(action, "replace keep drop labelmap labeldrop") {
            let compiled = Regex::new(&format!("(?s)^(?:{regex})$"));
            rules.push((rule, compiled.map_err(|why| format!("its regex `{regex}`: {why}"))?));
        } else {
            return Err(format!("the relabel action `{action}` is not converted"));
        }
    }
    Ok(rules)
}

/// None if a rule drops the target.
fn relabelled(mut labels: Labels, rules: &[(&Foreign, Regex)]) -> Option<Labels> {
    for (rule, regex) in rules {
        let or = |key, default| if rule.has(key) { rule.text(key) } else { default };
        let mut values = rule.texts("source_labels");
        values.iter_mut().for_each(|name| *name = labels.get(*name).map_or("", String::as_str));
        let source = values.join(or("separator", ";"));
        match (&*rule.text("action").to_ascii_lowercase(), regex.captures(&source)) {
            ("keep", None) | ("drop", Some(_)) => return None,
            ("" | "replace", Some(found)) => {
                let mut value = String::new();
                found.expand(or("replacement", "$1"), &mut value);
                labels.insert(rule.text("target_label").to_owned(), value);
            }
            ("labeldrop", _) => labels.retain(|name, _| !regex.is_match(name)),
            ("labelmap", _) => {
                for (name, value) in labels
                    .clone()
                    .into_iter()
                    .filter(|it| regex.is_match(&it.0))
                    .take(MAPPED_LABELS_MAX)
                {
                    labels.insert(regex.replace(&name, or("replacement", "$1")).into(), value);
                }
            }
            _ => {}
        }
    }
    Some(labels)
}
