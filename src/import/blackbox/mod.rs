//! Converts the targets that Prometheus probes through blackbox exporter into checks. The targets
//! are listed in prometheus.yml (see docs/configuration/configuration.md of Prometheus), and their
//! [`modules`] are defined in blackbox.yml.

mod exporters;
mod modules;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_cli::terminal::console::Console;
use quorate_settings::duration;
use regex_lite::Regex;

use super::conversion::{Conversion, Drafted};
use super::draft::EntryDraft;
use super::foreign::{Foreign, is_among};
use super::{sources, urls};

/// The Prometheus labels of one target, by name.
type Labels = BTreeMap<String, String>;

/// The default of the exporter's `--timeout-offset`. A probe times out this much earlier than the
/// scrape that requested it (prober/handler.go).
const TIMEOUT_OFFSET: Duration = Duration::from_millis(500);
/// The maximum number of labels that one `labelmap` rule copies. Without a limit, each such rule
/// could double the number of labels.
const MAPPED_LABELS_MAX: usize = 100;
/// The most common modules of the blackbox.yml that the exporter ships. They are assumed if the
/// user gives no blackbox.yml.
const USUAL_MODULES: &str = r#"{"http_2xx": {"prober": "http"}, "icmp": {"prober": "icmp"},
"http_post_2xx": {"prober": "http", "http": {"method": "POST"}}, "tcp_connect": {"prober": "tcp"},
"ssh_banner": {"prober": "tcp", "tcp": {"query_response": [{"expect": "^SSH-2.0-"}]}}}"#;

/// Whether `root` is a prometheus.yml or a blackbox.yml.
pub(super) fn is_recognized(root: &Foreign) -> bool {
    root.has("scrape_configs") || root.has("modules")
}

/// Whether `job` scrapes the path `/probe`, as the jobs of blackbox exporter do.
fn is_probing(job: &Foreign) -> bool {
    job.text("metrics_path").trim_end_matches('/').ends_with("/probe")
}

/// Reads the target files that `file_sd_configs` refers to, and adds their contents to the job's
/// `static_configs`. `root` is the parsed content of `file`.
pub(super) fn read_targets(
    root: &mut Foreign,
    file: &Path,
    conversion: &mut Conversion,
    console: &mut Console<'_>,
) {
    let directory = file.parent().unwrap_or(file);
    let lists = root.children.iter_mut().filter(|list| list.key == "scrape_configs");
    for job in lists.flat_map(|list| &mut list.children).filter(|job| is_probing(job)) {
        let mut groups = Foreign::named("static_configs");
        for pattern in job.items("file_sd_configs").iter().flat_map(|config| config.texts("files"))
        {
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

/// Returns the files that match `pattern`, where `directory` is the directory of prometheus.yml.
fn target_files(directory: &Path, pattern: &str) -> Result<Vec<PathBuf>, String> {
    let mut files = sources::matching(directory, pattern)?;
    let mut tail = pattern;

    // Prometheus may run in a container, so an absolute path need not exist on this machine. Strip
    // the path's leading components one by one, and look for the rest next to prometheus.yml.
    while files.is_empty() && pattern.starts_with('/') {
        let Some((_, rest)) = tail.split_once('/') else { break };
        // Stop before the pattern is reduced to a bare `*.yml`, which would match prometheus.yml
        // itself.
        if rest.starts_with('*') {
            break;
        }
        files = sources::matching(directory, rest)?;
        tail = rest;
    }

    if files.is_empty() {
        return Err("it is not on this machine; copy it next to prometheus.yml".to_owned());
    }
    Ok(files)
}

/// Adds a check for each target of each job that uses blackbox exporter.
pub(super) fn convert(root: &mut Foreign, conversion: &mut Conversion) {
    let jobs: Vec<_> = root.items("scrape_configs").iter().filter(|job| is_probing(job)).collect();
    let usual = Foreign::json(USUAL_MODULES).unwrap_or_default();
    let modules = root.find("modules").unwrap_or(&usual);
    let places = Foreign::index_by_id(&modules.children, "");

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

    // Report the jobs that have a `module` parameter but do not scrape `/probe`. They were probably
    // meant for blackbox exporter, but they are not converted.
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

        let no_settings = Foreign::default();
        let mut has_other_exporter = false;
        for labels in targets(job, root.find("global").unwrap_or(&no_settings)) {
            let Some(labels) = relabelled(labels, &rules) else { continue };
            if !exporters::is_blackbox(&labels, modules) {
                has_other_exporter = true;
                continue;
            }

            // The check is named after the label `name`, or else after its target.
            let target = label(&labels, "__param_target");
            let shown = urls::name_of(if target.is_empty() {
                label(&labels, "__address__")
            } else {
                target
            });
            let wanted = labels.get("name").unwrap_or(&shown);

            let drafted = draft_check(&labels, name, modules, &places);
            conversion.check_with_default_contacts(wanted, &Foreign::default(), drafted, &[]);
        }

        if has_other_exporter {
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

/// Builds the check for the target that has `labels` after relabelling. The name of its job becomes
/// the check's group. `places` maps the name of each module to its index in `modules`.
fn draft_check(
    labels: &Labels,
    job_name: &str,
    modules: &Foreign,
    places: &BTreeMap<String, usize>,
) -> Drafted {
    let target = label(labels, "__param_target");
    if target.is_empty() {
        return Err("no rule sets its `__param_target`".to_owned());
    }

    // The exporter uses `http_2xx` if the request names no module.
    let module = label(labels, "__param_module");
    let module = if module.is_empty() { "http_2xx" } else { module };
    let Some(place) = places.get(module) else {
        return Err(format!("there is no module `{module}`; name your blackbox.yml too"));
    };
    let module = &modules.children[*place];

    let mut check = modules::check(module, target, label(labels, "__param_hostname"))?;
    set_timeout(&mut check, module.text("timeout"), label(labels, "__scrape_timeout__"));
    check.span("every", label(labels, "__scrape_interval__")).text("group", job_name);
    Ok(check)
}

/// Returns the value of the label `name`. As in Prometheus, a missing label is empty.
fn label<'a>(labels: &'a Labels, name: &str) -> &'a str {
    labels.get(name).map_or("", String::as_str)
}

/// Sets the timeout of `check` to the shorter of two limits: `module_timeout`, and `scrape_timeout`
/// minus `TIMEOUT_OFFSET`.
fn set_timeout(check: &mut EntryDraft, module_timeout: &str, scrape_timeout: &str) {
    let mut limits = Vec::new();
    for (text, offset) in [(module_timeout, Duration::ZERO), (scrape_timeout, TIMEOUT_OFFSET)] {
        match duration::parse(text) {
            Ok(limit) if limit > offset => limits.push(limit - offset),
            // A timeout that leaves no time for the probe is ignored, like a missing one.
            Ok(_) => {}
            Err(_) if text.is_empty() => {}
            Err(_) => _ = check.note_lost(&format!("the timeout `{text}`")),
        }
    }

    check.text("timeout", &limits.into_iter().min().map(duration::show).unwrap_or_default());
}

/// Returns the labels of each target of `job`, before relabelling.
fn targets(job: &Foreign, global: &Foreign) -> Vec<Labels> {
    let mut common = Labels::new();
    common.insert("job".to_owned(), job.text("job_name").to_owned());

    // The job's settings override the global ones, which override the defaults of Prometheus.
    let mut interval = "1m";
    let mut timeout = "10s";
    for level in [global, job] {
        interval = level.text_or("scrape_interval", interval);
        // If this level does not set `scrape_timeout`, it inherits the value of the previous level.
        // Prometheus limits an inherited timeout to the scrape interval.
        let is_longer = duration::parse(timeout).ok() > duration::parse(interval).ok();
        timeout = level.text_or("scrape_timeout", if is_longer { interval } else { timeout });
    }
    common.insert("__scrape_interval__".to_owned(), interval.to_owned());
    common.insert("__scrape_timeout__".to_owned(), timeout.to_owned());

    // Prometheus turns the first value of each URL parameter into a label.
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

/// Returns the job's `relabel_configs`, each with its compiled regular expression. Fails if a rule
/// has an unsupported action or an invalid expression.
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

/// Applies the relabelling `rules` to the labels of a target. Returns `None` if a rule drops the
/// target.
fn relabelled(mut labels: Labels, rules: &[(&Foreign, Regex)]) -> Option<Labels> {
    for (rule, regex) in rules {
        let setting_or = |key, default| if rule.has(key) { rule.text(key) } else { default };

        // The rule's expression is matched against the joined values of its source labels.
        let names = rule.texts("source_labels");
        let values: Vec<&str> = names.into_iter().map(|name| label(&labels, name)).collect();
        let source = values.join(setting_or("separator", ";"));

        match (&*rule.text("action").to_ascii_lowercase(), regex.captures(&source)) {
            ("keep", None) | ("drop", Some(_)) => return None,
            ("" | "replace", Some(found)) => {
                let mut value = String::new();
                found.expand(setting_or("replacement", "$1"), &mut value);
                labels.insert(rule.text("target_label").to_owned(), value);
            }
            ("labeldrop", _) => labels.retain(|name, _| !regex.is_match(name)),
            ("labelmap", _) => {
                let matching = labels.clone().into_iter().filter(|(name, _)| regex.is_match(name));
                for (name, value) in matching.take(MAPPED_LABELS_MAX) {
                    let new_name = regex.replace(&name, setting_or("replacement", "$1"));
                    labels.insert(new_name.into(), value);
                }
            }
            // In all other cases, the rule leaves the target as it is.
            _ => {}
        }
    }
    Some(labels)
}
