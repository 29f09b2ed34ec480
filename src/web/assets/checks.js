// The Checks view: one row for each check, with failing ones first.

import { bars, legend, sampleTimes } from './charts.js';
import { addCheck } from './controls.js';
import { byId, grouped, h } from './dom.js';
import { joined, latency, moment, percent, span } from './format.js';
import { button, pill, switcher } from './parts.js';
import { selectionBar, selectionBox } from './selection.js';
import { firstSteps } from './settings.js';
import { PERIODS, checkPath, choosePeriod, navigate, redraw, store, subject } from './store.js';

/** The most serious first. */
const STATES = ['down', 'unreachable', 'partly', 'failing', 'warning', 'unknown', 'up', 'paused'];
const ROWS_AT_FIRST = 100;

let filter = '', chosenState = null, rowsMax = ROWS_AT_FIRST;

/** The period of the series that have arrived, which may not be the chosen one yet. */
export const shownPeriod = () => Object.values(PERIODS).find(period => period.stepMs === store.uptime?.step_ms) ?? PERIODS[store.step];

export const periodSwitcher = () => switcher('Period',
  Object.fromEntries(Object.entries(PERIODS).map(([step, { name }]) => [step, name])), store.step, choosePeriod);

export const uptimeBars = (check, series) => series &&
  bars(series.down_ms, store.uptime.step_ms, sampleTimes(series.down_ms.length, store.uptime), toneOf(check) === 'down');

export const targetOf = check => joined(check.kind !== 'http' && check.kind, check.target);

/** Whether the node that shows this page is repeating a failed probe. */
export const isFailing = check => Boolean(check.unconfirmed_failure) && !check.planned;

/** The state that the page shows, counts and finds. */
const stateOf = check => isFailing(check) ? 'failing' : check.state;

/** For how long the check has been in that state, if that is known. */
export const stateMs = check => (isFailing(check) ? check.failing_ms : check.since_ms) ?? null;

/** An outage during planned work is no alarm. */
const toneOf = check => check.planned && check.state !== 'paused' ? 'maintenance' : stateOf(check);

export const statePill = check => pill(toneOf(check), stateOf(check));

/** The probes that have failed without causing an outage. A node keeps only the last ten. */
function failedTries({ unconfirmed_failure: reason, recent_failed_tries: tries }) {
  if (reason) return `not yet confirmed: ${reason}`;
  return tries > 0 && `${tries < 10 ? tries : '10 or more'} failed ${tries > 1 ? 'tries' : 'try'} in the last hour`;
}

/** Why a check is not up, and what has been done about it. */
export function remark(check) {
  const { down_at, up_at, unknown_at, no_vote_at = [] } = check;
  const nodes = down_at.length + up_at.length + unknown_at.length - no_vote_at.length;
  const text = joined(
    check.reason,
    nodes > 1 && down_at.length && `down for ${down_at.length} of ${nodes} nodes`,
    failedTries(check),
    check.last_state && `last known: ${check.last_state}`,
    check.flapping && 'flapping',
    check.acknowledged && 'acknowledged',
    check.silenced_until && `${check.planned ? 'planned work' : 'silenced'} until ${moment(check.silenced_until)}`);
  const toneIfUp = failedTries(check) ? 'warning' : 'paused';
  return text && h('p.remark', { 'data-state': toneOf(check) === 'up' ? toneIfUp : toneOf(check) }, text);
}

function row(check, series) {
  const path = checkPath(check.name), ppm = series?.uptime_ppm ?? null;
  const open = event => event.target.closest('a, svg, label') || getSelection().toString() || navigate(path);
  return h('tr', { key: subject(check), onclick: open },
    h('th.name', { scope: 'row' },
      h('div', selectionBox(`Select ${subject(check)}`, [check]), h('a', { href: path }, subject(check)), h('small', targetOf(check))),
      remark(check)),
    h('td.state', statePill(check)),
    h('td.number.wide', stateMs(check) === null ? '–' : span(Math.max(stateMs(check), 1000), 1)),
    h('td.history', uptimeBars(check, series)),
    h('td.number.wide', ppm === null ? '–' : percent(ppm)),
    h('td.number.wide', check.latency_us === null ? '–' : latency(check.latency_us)));
}

function table(groups, found) {
  const series = new Map(store.uptime?.checks.map(one => [subject(one), one]));
  const hasHeadings = [...groups.keys()].some(Boolean);
  return h('table.checks',
    h('thead', h('tr',
      h('th.name', h('div', selectionBox('Select all', found), 'Check')), h('th.state', 'State'), h('th.number.wide', 'For'),
      h('th.history', h('span.ends', h('span', shownPeriod().name, h('span.wide', ' ago')), h('span.wide', 'now'))),
      h('th.number.wide', 'Uptime'), h('th.number.wide', 'Response'))),
    [...groups].map(([name, checks]) => h('tbody', { key: name },
      hasHeadings && h('tr.group', h('th', { colspan: 6, scope: 'rowgroup' }, name || 'Other checks')),
      checks.map(check => row(check, series.get(subject(check)))))));
}

function matches(check) {
  if (chosenState && toneOf(check) !== chosenState) return false;
  const text = joined(subject(check), check.group, check.kind, check.target).toLowerCase();
  // The word of a state must be a whole word of the text, or "up" would find a backup that is down.
  const hasWord = word => STATES.includes(word) ? text.split(/\P{L}+/u).includes(word) : text.includes(word);
  return filter.toLowerCase().split(' ').every(word => word === stateOf(check) || word === toneOf(check) || hasWord(word));
}

function setFilter(event) {
  filter = event.target.value;
  redraw();
}

/** The number of checks in a state, as a button that shows only those. It stays while it is pressed. */
function stateCount(state, { length } = []) {
  const isChosen = state === chosenState;
  const toggle = () => {
    chosenState = isChosen ? null : state;
    redraw();
  };
  return (length > 0 || isChosen) && button(`${length} ${state}`, toggle, { key: state, class: 'pill', 'data-state': state, 'aria-pressed': `${isChosen}` });
}

function showAll() {
  rowsMax = Infinity;
  redraw();
  document.querySelectorAll('.checks a')[ROWS_AT_FIRST].focus();
}

export function checksView() {
  if (!store.checks?.checks.length) return firstSteps() ?? h('p.soft', 'There are no checks yet.');
  const all = store.checks.checks, byState = grouped(all, toneOf);
  const rank = check => Math.min(STATES.indexOf('unknown'), STATES.indexOf(check.planned ? 'up' : check.last_state ?? stateOf(check)));
  const heading = check => rank(check) < STATES.indexOf('unknown') ? 'Needs attention' : check.group ?? '';
  const found = [...grouped(all.filter(matches).sort((one, other) => rank(one) - rank(other)), heading).values()].flat();
  return [
    firstSteps(),
    h('div.toolbar',
      h('div.counts', { role: 'group', 'aria-label': 'Filter by state' }, [...STATES, 'maintenance'].map(state => stateCount(state, byState.get(state)))),
      h('div.tools',
        h('input', {
          id: 'filter', type: 'search', value: filter, oninput: setFilter, placeholder: 'Search',
          'aria-label': 'Search by name, group, target or state', 'aria-keyshortcuts': '/',
        }),
        periodSwitcher(),
        addCheck())),
    selectionBar(found),
    found.length > 0 && h('section.flush', table(grouped(found.slice(0, rowsMax), heading), found)),
    found.length > rowsMax && button(`Show all ${found.length} checks`, showAll),
    h('div.ends.wrap', h('small', { role: 'status' }, (filter || chosenState) && `${found.length} of ${all.length} checks match.`), legend()),
  ];
}

addEventListener('keydown', event => {
  if (event.key !== '/' || event.target.closest('input:not([type=checkbox]), textarea, dialog') || !byId('filter')) return;
  event.preventDefault();
  byId('filter').focus();
});
