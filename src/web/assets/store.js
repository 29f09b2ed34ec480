// What the status page knows, and the requests that keep it current. Views only read it.

import { closeDialogs, grouped } from './dom.js';
import { DAY, HOUR, MINUTE, withLocalTimes } from './format.js';
import { Refusal, request } from './requests.js';

/** For each step of the bars: the period, and the step and the length of its latency chart. */
export const PERIODS = {
  minute: { name: '1 hour', stepMs: MINUTE, chartStep: 'minute', chartLength: 60 },
  hour: { name: '24 hours', stepMs: HOUR, chartStep: 'minute', chartLength: 1440 },
  day: { name: '90 days', stepMs: DAY, chartStep: 'hour', chartLength: 2160 },
};

const STATUS_LIMIT_MS = 5000;

/** Uses the storage of the browser. Where that is blocked or full, the page remembers nothing. */
function withStorage(use) {
  try {
    return use(localStorage);
  } catch {
    return null;
  }
}

/** The step that the user has chosen, now or on an earlier visit. */
let chosenStep = Object.keys(PERIODS).find(step => step === withStorage(storage => storage.getItem('period')));

/**
 * Each report has the name of its path, and is missing until it has arrived. `detail` and `series`
 * are those of the open check. `failure` is the error of the latest round of requests, or OUTDATED.
 * `session` is null while a login is needed.
 */
export const store = { step: chosenStep ?? 'day', answeredAt: 0 };

/** The `failure` of reports that the page has not renewed in time. */
export const OUTDATED = new Error('outdated');

/** On the read-only port there is no login. On the web listener, reports are below /api. */
export const isReadOnly = document.body.dataset.access === 'read-only';

export const subject = ({ name, node }) => node ? `${name} on ${node}` : name;
export const checkPath = name => `/checks/${encodeURIComponent(name)}`;

/** The state that stands for each effect of a finding, the gravest first. */
const EFFECTS = { outage: 'down', risk: 'partly', expected: 'maintenance', none: null };

/** The state that stands for a level of the summary, or of the verdict on a service. */
export const stateOfLevel = level => ({ good: 'up', notice: 'maintenance', warning: 'partly', alarm: 'down' })[level] ?? 'unknown';

/** The findings, each with its `state`. An effect that only a later release knows counts as a risk. */
export function findings() {
  return store.status.findings.map(finding =>
    ({ ...finding, message: withLocalTimes(finding.message), state: EFFECTS[finding.effect in EFFECTS ? finding.effect : 'risk'] }));
}

/** The findings that follow from no other, each with its `consequences` and the gravest `state` among them all. */
export function causes() {
  const all = findings(), byCause = grouped(all, ({ cause }) => all.find(other => other.id === cause));
  const following = finding => (byCause.get(finding) ?? []).flatMap(next => [next, ...following(next)]);
  return (byCause.get(undefined) ?? []).map(finding => {
    const consequences = following(finding), states = [finding, ...consequences].map(one => one.state);
    return { ...finding, consequences, state: Object.values(EFFECTS).find(state => states.includes(state)) };
  });
}

/** The open view, and for `check` the name of the check. */
export function route() {
  const [, name] = /^\/checks\/(.+)/.exec(location.pathname) ?? [];
  // Unlike decodeURIComponent, this accepts a stray percent sign, as the node does.
  if (name) return { view: 'check', name: new URLSearchParams(`name=${name.replace(/[+&]/g, encodeURIComponent)}`).get('name') };
  return { view: location.pathname === '/setup' ? 'setup' : location.hash.slice(2) };
}

/** The view of an address that names none. Without checks, it shows the program that the cluster runs. */
export function firstView() {
  const hasOnlyCluster = !store.checks?.checks.length && (isReadOnly || store.status.services?.length > 0);
  return hasOnlyCluster ? 'cluster' : 'checks';
}

/** Asks for current reports and draws them; resolves when that is done. */
export const refresh = () => store.refresh();
export const redraw = () => dispatchEvent(new Event('redraw'));

export function navigate(url) {
  history.pushState(null, '', url);
  dispatchEvent(new Event('popstate'));
}

export function choosePeriod(step) {
  store.step = chosenStep = step;
  withStorage(storage => storage.setItem('period', step));
  refresh();
}

const PERMISSIONS = ['read', 'operate', 'admin'];

/** Whether `session` has at least that permission. */
export const permits = (session, permission) => PERMISSIONS.indexOf(session?.permission) >= PERMISSIONS.indexOf(permission);

/**
 * Continues with `session`, which is null after the end of the login. All that the page holds, such
 * as a token in a dialog, belongs to one operator and permission. So it begins anew if those end.
 */
export function setSession(session) {
  const before = store.session;
  store.session = session;
  if (!before || session?.operator === before.operator && permits(session, before.permission)) return;
  closeDialogs();
  location.reload();
}

let renewedAt = -Infinity;

/** Another tab may have replaced the login, or an edit may have changed its permission. Only a renewal sets the cookies. */
async function loadSession() {
  const isDue = performance.now() - renewedAt >= 10 * MINUTE;
  setSession(await request(isDue ? '/api/session' : '/api/session?renew=false', { limitMs: STATUS_LIMIT_MS }));
  if (isDue) renewedAt = performance.now();
}

const loaded = {};

/** Loads a report, unless it was loaded from `path` less than `keptMs` ago. 404 makes it null. */
async function load(name, path, keptMs = 0) {
  if (store[name] && loaded[name]?.path === path && performance.now() - loaded[name].at < keptMs) return;
  store[name] = await request(isReadOnly ? path : `/api${path}`, { limitMs: name === 'status' ? STATUS_LIMIT_MS : undefined }).catch(error => {
    if (error instanceof Refusal && error.status === 404 && /^\/(checks|incidents|uptime)/.test(path)) return null;
    throw error;
  });
  loaded[name] = { path, at: performance.now() };
}

async function loadUptime() {
  const isFirst = !store.uptime?.checks.length;
  const isYoung = () => store.uptime?.checks.every(series => series.down_ms.slice(0, -2).every(ms => ms === null));
  await load('uptime', `/uptime?step=${store.step}`, isFirst ? 0 : 10e3);
  // A young history starts with a period in which there is something to see.
  while (isFirst && !chosenStep && store.step !== 'minute' && isYoung()) {
    store.step = store.step === 'day' ? 'hour' : 'minute';
    await load('uptime', `/uptime?step=${store.step}`);
  }
}

async function loadCheck(name) {
  await Promise.all([load('detail', checkPath(name)), loadUptime()]);
  // The node also answers for a former name of the check.
  const present = store.detail?.states[0]?.name ?? name;
  if (present !== name && route().name === name) history.replaceState(null, '', checkPath(name = present));
  await load('series', `/uptime?step=${PERIODS[store.step].chartStep}&check=${encodeURIComponent(name)}`, 30e3);
  store.detailOf = name;
}

/** Loads what the open view needs. */
export async function loadReports() {
  const { view, name } = route();
  await Promise.all([!isReadOnly && loadSession(), load('status', '/status')]);
  store.answeredAt = Date.now();
  const monitoring = store.status.monitoring;
  if (!monitoring) store.checks = store.incidents = null;
  await Promise.all([
    monitoring && load('checks', '/checks'),
    monitoring && load('incidents', '/incidents'),
    view === 'check' ? loadCheck(name) : monitoring && view !== 'cluster' && loadUptime(),
    !isReadOnly && view !== 'check' && store.document?.revision !== store.status.revision && load('document', '/document'),
  ]);
  if (view === 'cluster' || firstView() === 'cluster') {
    await Promise.all([load('cluster', '/cluster', 4000), load('history', '/history')]);
  } else {
    // It would pass as current when the view is opened again.
    store.history = null;
  }
}
