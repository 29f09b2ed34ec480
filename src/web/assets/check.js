// The page of one check, at /checks/NAME. Alerts link to it.

import { savedBeatPanel, sentBy } from './beat.js';
import { axis, latencyChart } from './charts.js';
import { isFailing, periodSwitcher, remark, shownPeriod, stateMs, statePill, targetOf, uptimeBars } from './checks.js';
import { checkControls } from './controls.js';
import { h } from './dom.js';
import { DAY, count, instant, joined, latency, moment, percent, rough, span } from './format.js';
import { incidentEntry } from './incidents.js';
import { facts, listPanel, markedProbe, panel, pill, probeEntry, probeList } from './parts.js';
import { store, subject } from './store.js';

const INCIDENTS_MAX = 10;

function verdict(check) {
  const ms = stateMs(check);
  return h('div',
    h('p', check.node && h('b', `${check.node} `), statePill(check),
      ms !== null && ` for ${rough(ms)}, since ${moment(isFailing(check) ? store.answeredAt - ms : check.since)}`),
    remark(check));
}

function expiry(time) {
  const leftMs = Date.parse(time) - Date.now();
  const left = leftMs <= 0 ? h('span.alarm', 'expired') : `in ${leftMs < DAY ? rough(leftMs) : count(Math.floor(leftMs / DAY), 'day')}`;
  return [left, ' ', h('small', moment(time))];
}

function history(check) {
  const own = report => report?.checks.find(one => subject(one) === subject(check));
  const period = shownPeriod(), latencies = own(store.series), series = own(store.uptime);
  const share = ppm => Number.isFinite(ppm) && percent(ppm);
  return panel(check.node ? `History on ${check.node}` : 'History', [
    facts({
      'Uptime, 24 hours': share(check.uptime_24h_ppm) || 'no data',
      'Uptime, 30 days': share(check.uptime_30d_ppm) || 'no data',
      'Response time now': check.latency_us !== null && latency(check.latency_us),
      'Certificate expires': check.certificate_expires && expiry(check.certificate_expires),
    }, 'figures'),
    h('div.ends', h('h3', 'Downtime'), h('small', share(series?.uptime_ppm) && `${percent(series.uptime_ppm)} uptime in ${period.name}`)),
    uptimeBars(check, series),
    latencies && latencyChart(latencies, store.series, period.chartLength),
    axis(`${period.name} ago`, 'now'),
  ], periodSwitcher());
}

const lastFailure = ({ last_failure: failure }) => failure && panel('Last failure', [
  h('p', joined(failure.since && moment(failure.since), `seen by ${failure.node}`, failure.reason)),
  failure.detail && h('pre', failure.detail),
]);

/** A time to the second, and how far it is from now. */
function timeOfJob(time) {
  const leftMs = Date.parse(time) - Date.now();
  return [instant(time), ' ', h('small', leftMs > 0 ? `in ${rough(leftMs)}` : `${rough(-leftMs)} ago`)];
}

function lastBeat({ last_beat: recorded, last_received_beat: received }) {
  if (received) return timeOfJob(received);
  return recorded ? [timeOfJob(recorded), h('p', h('small', 'Further beats may have arrived in the ten minutes after this one.'))] : 'none yet';
}

/** When a job has to report, and when it last did. A schedule ends in its time zone. */
function jobPanel(detail) {
  const [, expression, zone] = /^(.+) (\S+)$/.exec(detail.schedule ?? '') ?? [];
  const isForeignZone = zone !== Intl.DateTimeFormat().resolvedOptions().timeZone;
  return panel('Job', facts({
    Schedule: expression ? h('code', expression) : `every ${span(detail.every_ms)}`,
    'Time zone': zone && [zone, isForeignZone && h('p', h('small', 'The times below are in your own zone.'))],
    'Last beat': detail.states[0].state !== 'paused' && lastBeat(detail),
    Started: detail.started && timeOfJob(detail.started),
    'Next beat due': detail.next_beat_due && timeOfJob(detail.next_beat_due),
  }));
}

const recentProbes = ({ recent_probes: probes = [] }) => probes.length > 0 && panel('Recent probes', h('ol.probes', probes.map(probeEntry)));

const failedTries = ({ failed_tries: tries = [] }) => tries.length > 0 && panel('Failed tries', [
  h('ol.probes', tries.map(probe => markedProbe(probe, pill('warning', 'failed')))),
  h('small', 'These probes were repeated. A failure causes an alert or downtime only if it is confirmed.'),
]);

export function checkView(name) {
  const { detail } = store;
  if (store.detailOf !== name) return h('p.soft', 'Loading …');
  if (!detail) {
    return panel('No such check', h('p', `There is no check “${name}”. It may have been removed. `, h('a', { href: '/' }, 'See all checks')));
  }
  const [first] = detail.states, isSeenDown = detail.states.some(check => check.down_at.length), isJob = first?.kind === 'beat';
  return [
    h('section.subject', h('h2', name), h('p.soft', first && targetOf(first)), detail.states.map(verdict),
      h('div.controls', checkControls(name, detail.states)),
      first?.description && h('p.lines', first.description),
      /^https?:\/\//i.test(first?.runbook) && h('p', h('a', { href: first.runbook }, 'Runbook'))),
    savedBeatPanel(name),
    isJob && jobPanel(detail),
    isSeenDown && lastFailure(detail),
    detail.states.map(history),
    !isSeenDown && lastFailure(detail),
    failedTries(detail),
    h('div.two',
      h('div.view',
        detail.probes.length > 0 && panel('What each node sees', probeList(detail.probes)),
        panel('Settings', facts({
          Group: first?.group,
          Severity: first?.severity,
          Probed: !isJob && `every ${span(detail.every_ms)}`,
          'Sent by': isJob && sentBy(name),
          'Depends on': detail.needs.join(', '),
          'Alerts go to': detail.notify.join(', ') || h('span.warning', 'no contact'),
        }))),
      recentProbes(detail)),
    listPanel('Latest incidents', detail.incidents.slice(0, INCIDENTS_MAX).map(incident => incidentEntry(incident))),
  ];
}
