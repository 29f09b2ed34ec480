// The status page: its frame, the choice of the view, and the updates.

import { checkView } from './check.js';
import { checksView } from './checks.js';
import { clusterView, otherPages } from './cluster.js';
import { byId, closeDialogs, h, show } from './dom.js';
import { instant, span } from './format.js';
import { headline, isPhone } from './headline.js';
import { incidentsView, openIncidents } from './incidents.js';
import { announce, markStale } from './parts.js';
import { Refusal, repeat, request } from './requests.js';
import { lacksLogin, reloadSession } from './session.js';
import { loadSettings, settingsView } from './settings.js';
import { accountControls, setupView, signInView } from './sign_in.js';
import { OUTDATED, firstView, isReadOnly, loadReports, navigate, route, setSession, store } from './store.js';

/** The views that there are now, each with its label. */
function tabs() {
  const open = openIncidents().length, cluster = ['Cluster', clusterView];
  if (isReadOnly && !store.checks?.checks.length) return { cluster };
  const all = { checks: ['Checks', checksView], incidents: [open ? `Incidents (${open})` : 'Incidents', incidentsView], cluster };
  return isReadOnly ? all : { ...all, settings: ['Settings', settingsView] };
}

const needsLogin = () => !isReadOnly && (store.session === null || route().view === 'setup');

function drawEntrance() {
  const [key, view] = route().view === 'setup' ? [location.hash, setupView] : ['sign-in', signInView];
  if (byId('view').firstChild?.key === key) return;
  markStale();
  announce('unknown');
  for (const id of ['tabs', 'account', 'also', 'release', 'toast']) show(byId(id));
  show(byId('view'), h('div', { key }, view()));
  byId('view').querySelector('input:not([readonly])').focus();
  document.title = 'Sign in · quorate';
}

function failureText({ failure, status, answeredAt }) {
  const what = failure === OUTDATED ? 'This page has not asked the node lately'
    : failure.status === 403 ? `This node refuses access: ${failure.message}`
      : failure instanceof Refusal ? `This node has no current status: ${failure.message}` : 'This node does not answer';
  return status ? `${what}. Below is its report of ${instant(answeredAt)}.` : `${what}.`;
}

/** The lines below the headline. A phone folds all but the first, so that the first check stays in sight. */
function furtherLines(lines) {
  const items = lines.map(([tone, words]) => h('li', { 'data-state': tone }, words));
  if (items.length < 2 || !isPhone()) return items;
  const [first, ...rest] = items;
  return [first, h('li', { key: 'more' }, h('details', h('summary', `${rest.length} more`), h('ul', rest)))];
}

function draw() {
  if (needsLogin()) return drawEntrance();
  const { status, failure } = store;
  markStale(failure && [failureText(store), status && failure !== OUTDATED && otherPages()]);
  if (!status) return;
  const { view, name } = route(), all = tabs();
  const chosen = view === 'check' ? 'checks' : Object.hasOwn(all, view) ? view : firstView();
  const [[state, text], ...also] = failure ? [['unknown', 'The current state is unknown']] : headline();
  announce(state, text);
  show(byId('also'), furtherLines(also));
  document.title = `${failure && failure !== OUTDATED ? 'No answer' : name ?? text} · ${status.cluster}`;
  document.body.classList.toggle('brief', view === 'check');
  // The Cluster view has these lines in full.
  byId('also').hidden = chosen === 'cluster';
  show(byId('cluster'), status.cluster);
  show(byId('account'), store.session && accountControls());
  show(byId('tabs'), Object.keys(all).length > 1 && Object.entries(all).map(([id, [label]]) =>
    h('a', { key: id, href: `/#/${id}`, 'aria-current': id === chosen && 'page' }, label)));
  show(byId('view'), h('div.view', { key: name ? `check ${name}` : chosen }, view === 'check' ? checkView(name) : all[chosen][1]()));
  show(byId('release'), `Shown by ${status.node}, which has run quorate ${status.version} for ${span(status.uptime_ms, 1)}. Times are in your time zone.`);
}

function expire() {
  store.failure = OUTDATED;
  draw();
}

store.refresh = repeat(async () => {
  // Another tab may have signed in. Until then, the node refuses this request.
  if (store.session === null) await request('/api/session?renew=false').then(setSession, () => null);
  if (!needsLogin()) {
    store.failure = await loadReports().then(() => !isReadOnly && route().view === 'settings' && loadSettings()).catch(error => error);
    if (!isReadOnly && lacksLogin(store.failure)) {
      // A new password may have replaced the cookie of that request meanwhile.
      await reloadSession();
      store.failure = store.session === null ? null : OUTDATED;
      if (!store.session) store.status = null;
    }
  }
  draw();
}, () => store.checks?.checks.length > 100 ? 5000 : 2000, expire);

/** Follows a link to another view without loading the page again. */
function followLink(event) {
  const link = event.target.closest('a[href^="/#/"], a[href^="/checks/"], a[href="/"]');
  if (!link || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
  event.preventDefault();
  navigate(link.href);
  scrollTo(0, 0);
}

addEventListener('click', followLink);
addEventListener('redraw', draw);
addEventListener('popstate', () => {
  closeDialogs();
  draw();
  // The link that had the focus may be gone.
  if (document.activeElement === document.body) byId('view').focus({ preventScroll: true });
  store.refresh();
});
store.refresh();
