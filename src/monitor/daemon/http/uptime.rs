//! `/uptime`: series of the uptime history, from which pages draw bars and charts.

use quorate_alerting::record::Subject;
use quorate_config::wire::control::SCHEMA;
use quorate_config::wire::http::{HttpRequest, HttpResponse};
use quorate_config::wire::json;
use quorate_node::http::cache::ResponseCache;

use crate::daemon::http::{NO_SUCH_CHECK, cached};
use crate::daemon::{MonitorView, report};
use crate::formats::{CheckSeriesReport, UptimeSeriesReport};
use crate::history::{SampleStep, Uptime, UptimeHistory};

/// Each step, with the length of the series of all checks, and of that of a single one.
const STEPS: [(&str, SampleStep, u64, u64); 3] = [
    ("minute", SampleStep::Minute, 60, 24 * 60),
    ("hour", SampleStep::Hour, 24, 90 * 24),
    ("day", SampleStep::Day, 90, 90),
];

pub(super) fn answer(
    view: &MonitorView,
    history: &UptimeHistory,
    request: &HttpRequest<'_>,
    cache: &ResponseCache,
) -> HttpResponse {
    let word = request.raw_parameter("step").unwrap_or("day");
    let Some((_, step, short, long)) = STEPS.into_iter().find(|it| it.0 == word) else {
        return HttpResponse::line(400, "`step` must be minute, hour or day");
    };
    let only = request.parameter("check");
    let one = |subject: Subject| {
        let Subject::Check(name, node) = &subject else { return None };
        let count = if only.is_some() { long } else { short };
        let series = history.series(&view.history_of(&subject), step, count, view.now.wall);
        let latencies = if only.is_some() { &series[..] } else { &[] };
        Some(CheckSeriesReport {
            name: name.to_string(),
            node: node.as_deref().map(str::to_owned),
            latency_us: latencies.iter().map(|it| it.latency_us).collect(),
            uptime_ppm: total(&series).up_ppm(),
            down_ms: downtimes(&series),
        })
    };
    let make = || {
        let checks = view.settings.config.checks.iter();
        let checks = checks.filter(|(name, _)| only.as_deref().is_none_or(|it| it == &***name));
        let subjects = checks.flat_map(|(name, policy)| Subject::all_of(name, policy));
        json::of(&UptimeSeriesReport {
            schema: SCHEMA,
            time: report::time(view.now.wall),
            step_ms: step as u64 * 1000,
            checks: subjects.filter_map(one).collect(),
        })
    };
    match only.as_deref().map(|name| view.settings.check(name)) {
        None => cached(cache, step as u64, &make),
        Some(Some(_)) => HttpResponse::json(200, make() + "\n"),
        Some(None) => HttpResponse::line(404, NO_SUCH_CHECK),
    }
}

/// The downtime of each sample in milliseconds; `None` where the check was not monitored.
pub fn downtimes(series: &[Uptime]) -> Vec<Option<u32>> {
    let down_ms = |it: &Uptime| u32::try_from(it.down_s * 1000).unwrap_or(u32::MAX);
    series.iter().map(|it| (it.decided_s() > 0).then(|| down_ms(it))).collect()
}

pub fn total(series: &[Uptime]) -> Uptime {
    series.iter().copied().fold(Uptime::default(), Uptime::plus)
}
