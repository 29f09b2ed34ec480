//! The endpoint `/uptime`, which returns time series from the uptime history. Web pages draw their
//! bars and charts from them.

use quorate_alerting::record::Subject;
use quorate_node::http::cache::ResponseCache;
use quorate_wire::control::SCHEMA;
use quorate_wire::http::{HttpRequest, HttpResponse};
use quorate_wire::json;

use crate::daemon::http::{NO_SUCH_CHECK, cached};
use crate::daemon::{MonitorView, report};
use crate::formats::{CheckSeriesReport, UptimeSeriesReport};
use crate::history::{SampleStep, Uptime, UptimeHistory};

/// One value of the `step` parameter.
struct Resolution {
    name: &'static str,
    step: SampleStep,
    /// The number of samples in each series if the request is for all checks.
    overview_len: u64,
    /// The number of samples if the request is for a single check.
    detail_len: u64,
}

const RESOLUTIONS: [Resolution; 3] = [
    Resolution { name: "minute", step: SampleStep::Minute, overview_len: 60, detail_len: 24 * 60 },
    Resolution { name: "hour", step: SampleStep::Hour, overview_len: 24, detail_len: 90 * 24 },
    Resolution { name: "day", step: SampleStep::Day, overview_len: 90, detail_len: 90 },
];

/// Responds with the uptime series of all checks. If the query parameter `check` names a check,
/// responds with a longer series for just that check, including latencies.
pub(super) fn answer(
    view: &MonitorView,
    history: &UptimeHistory,
    request: &HttpRequest<'_>,
    cache: &ResponseCache,
) -> HttpResponse {
    let step_name = request.raw_parameter("step").unwrap_or("day");
    let resolution = RESOLUTIONS.into_iter().find(|it| it.name == step_name);
    let Some(Resolution { step, overview_len, detail_len, .. }) = resolution else {
        return HttpResponse::line(400, "`step` must be minute, hour or day");
    };

    let selected = request.parameter("check");
    let series_of = |subject: Subject| {
        let Subject::Check(name, node) = &subject else { return None };
        let count = if selected.is_some() { detail_len } else { overview_len };
        let series = history.series(&view.history_of(&subject), step, count, view.now.wall);
        let latencies = if selected.is_some() { &series[..] } else { &[] };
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
        let checks = checks.filter(|(name, _)| selected.as_deref().is_none_or(|it| it == &***name));
        let subjects = checks.flat_map(|(name, policy)| Subject::all_of(name, policy));
        json::of(&UptimeSeriesReport {
            schema: SCHEMA,
            time: report::time(view.now.wall),
            step_ms: step as u64 * 1000,
            checks: subjects.filter_map(series_of).collect(),
        })
    };

    // If no check is selected, the request is for the overview of all checks. Only that response is
    // cached, with `step` as the cache key.
    let Some(name) = selected.as_deref() else { return cached(cache, step as u64, &make) };
    if view.settings.check(name).is_none() {
        return HttpResponse::line(404, NO_SUCH_CHECK);
    }
    HttpResponse::json(200, make() + "\n")
}

/// Returns the downtime of each sample in milliseconds, or `None` for a sample in which the check
/// was not monitored.
pub fn downtimes(series: &[Uptime]) -> Vec<Option<u32>> {
    let down_ms = |it: &Uptime| u32::try_from(it.down_s * 1000).unwrap_or(u32::MAX);
    series.iter().map(|it| (it.decided_s() > 0).then(|| down_ms(it))).collect()
}

pub fn total(series: &[Uptime]) -> Uptime {
    series.iter().copied().fold(Uptime::default(), Uptime::plus)
}
