// The public page. All that it knows is in status.json.

import { axis, bars, legend, sampleTimes, total } from './charts.js';
import { byId, grouped, h, show } from './dom.js';
import { DAY, moment, percent, rough } from './format.js';
import { announce, listPanel, markStale, noteStep, noteText, notesOf, pill, switcher, timeline } from './parts.js';
import { repeat, request } from './requests.js';

/** The most serious first. */
const WORDS = { down: 'Down', degraded: 'Degraded', unknown: 'Unknown', maintenance: 'Maintenance', up: 'Operational', paused: 'Paused' };
/** With more checks than this, groups start closed unless they have a problem. */
const UNFOLDED_MAX = 20;
const WEEKS = 52;

let status, period;

/** A bar for each of the last 90 days, or for each week of the last year. */
function history(check) {
  const isDown = check.state === 'down', scale = { time: status.time, step_ms: DAY };
  if (period === 'days') return bars(check.down_ms, DAY, sampleTimes(check.down_ms.length, scale), isDown);
  const days = [...Array(WEEKS * 7).fill(null), ...check.earlier_down_ms, ...check.down_ms].slice(-WEEKS * 7);
  const weeks = Array.from({ length: WEEKS }, (_, week) => total(days.slice(week * 7, week * 7 + 7)));
  const dayOf = sampleTimes(days.length, scale);
  return bars(weeks, 7 * DAY, week => `${dayOf(week * 7)} – ${dayOf(week * 7 + 6)}`, isDown);
}

function service(check) {
  const [start, ppm] = period === 'days' ? ['90 days ago', check.uptime_ppm] : ['1 year ago', check.year_uptime_ppm];
  return h('li', { key: check.name },
    h('div.ends', h('h3', check.name), pill(check.state, WORDS[check.state])),
    history(check),
    axis(start, ppm === null ? 'No data yet' : `${percent(ppm)} uptime`, 'Today'));
}

function group([name, checks], _, groups) {
  const worst = Object.keys(WORDS).find(state => checks.some(check => check.state === state));
  const affected = checks.filter(check => check.state === worst).length;
  const open = status.checks.length <= UNFOLDED_MAX || groups.length === 1 || worst === 'down' || worst === 'degraded';
  // A visitor's own choice lasts until the group gets or loses its reason to be open.
  return h('section', { key: name }, h('details', { open, key: open },
    h('summary', h('h2', name ?? 'Services'), pill(worst, WORDS[worst] + (affected < checks.length ? `: ${affected} of ${checks.length}` : ''))),
    h('ul.entries', checks.map(service))));
}

function incidentEntry(incident) {
  const { check, since, ended, state, withdrawn, flapping } = incident, notes = notesOf(incident, status.notes);
  const outcome = !ended ? pill(state, WORDS[state]) : withdrawn ? pill('paused', 'No longer monitored') : pill('up', 'Resolved');
  const extent = flapping ? 'several times within' : withdrawn ? 'for at least' : 'for';
  return h('li',
    h('div.ends', h('h3', check), outcome),
    h('small', `${moment(since)} · ${WORDS[state].toLowerCase()} ${extent} ${rough(Date.parse(ended ?? status.time) - Date.parse(since))}`),
    notes.length > 0 && timeline(notes.map(noteStep)));
}

/** Planned maintenance, and the notes of the last week that belong to no incident. */
function notices({ checks, notes, time }) {
  const recent = notes.filter(note => !note.incident && Date.parse(time) - Date.parse(note.time) < 7 * DAY);
  const windows = grouped(checks.filter(check => check.maintenance_until),
    check => `${check.maintenance_from ? moment(check.maintenance_from) : 'Now'} – ${moment(check.maintenance_until)}`);
  const names = own => own.length > 5 ? `${own.length} services` : own.map(check => check.name).join(', ');
  return [
    ...recent.map(note => h('li', noteText(note))),
    ...[...windows].map(([when, own]) => h('li', h('p.planned', `Planned maintenance: ${names(own)}`), h('small', when))),
  ];
}

function draw(chosen) {
  const { checks, incidents } = status, ended = incidents.filter(incident => incident.ended);
  period = chosen ?? (checks.some(check => check.earlier_down_ms.length) ? 'year' : 'days');
  show(byId('updated'), `Updated ${moment(status.time)}.`);
  show(byId('view'),
    listPanel('Current incidents', incidents.filter(incident => !incident.ended).map(incidentEntry)),
    listPanel('Notices', notices(status)),
    h('div.ends.wrap', legend(), switcher('Period', { days: '90 days', year: '1 year' }, period, draw)),
    [...grouped(checks, check => check.group)].map(group),
    listPanel('Past incidents', ended.length ? ended.map(incidentEntry) : [h('li.soft', 'None recorded in the last year.')]));
}

function expire() {
  markStale('This page cannot be updated at the moment. It shows the last known status.');
  announce('unknown', 'The current status is unknown');
}

repeat(async () => {
  const current = await request('status.json').catch(() => null);
  if (!current) return expire();
  markStale();
  announce(current.state, current.headline);
  status = current;
  draw(period);
}, () => 15e3, expire)();
