//! `/uptime`: series of the uptime history, from which pages draw bars and charts.

use crate::daemon::http::cache::ResponseCache;
use crate::daemon::http::monitoring::{NO_SUCH_CHECK, cached};
use crate::daemon::monitor::history::{SampleStep, Uptime, UptimeHistory};
use crate::daemon::monitor::{MonitorView, report};
use crate::monitor::record::Subject;
use crate::wire::control::SCHEMA;
use crate::wire::http::{HttpRequest, HttpResponse};
use crate::wire::json::{self, Object};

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
        let series = history.series(&view.history_of(&subject), (step, count), view.now.wall);
        let latencies = if only.is_some() { &series[..] } else { &[] };
        let object = Object::new().text("name", &**name).text("node", node.as_deref());
        let object = object.raw("latency_us", &numbers(latencies, |it| it.latency_us));
        Some(with_series(object, &series).end())
    };
    let make = || {
        let checks = view.settings.config.checks.iter();
        let checks = checks.filter(|(name, _)| only.as_deref().is_none_or(|it| it == &***name));
        let subjects = checks.flat_map(|(name, policy)| Subject::all_of(name, policy));
        Object::new()
            .number("schema", u64::from(SCHEMA))
            .text("time", &*report::time(view.now.wall))
            .number("step_ms", step as u64 * 1000)
            .raw("checks", &json::list(subjects.filter_map(one)))
            .end()
    };
    match only.as_deref().map(|name| view.settings.check(name)) {
        None => cached(cache, step as u64, &make),
        Some(Some(_)) => HttpResponse::json(200, make() + "\n"),
        Some(None) => HttpResponse::line(404, NO_SUCH_CHECK),
    }
}

/// Adds the uptime of `series`, and the downtime of each of its samples.
pub(super) fn with_series(object: Object, series: &[Uptime]) -> Object {
    let down_ms = numbers(series, |it| (it.judged_s() > 0).then_some(it.down_s * 1000));
    object.number("uptime_ppm", total(series).up_ppm()).raw("down_ms", &down_ms)
}

pub(super) fn total(series: &[Uptime]) -> Uptime {
    series.iter().copied().fold(Uptime::default(), Uptime::plus)
}

fn numbers(series: &[Uptime], number: fn(&Uptime) -> Option<u64>) -> String {
    json::of(&series.iter().map(number).collect::<Vec<_>>())
}
