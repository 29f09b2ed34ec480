// The Cluster view: services, findings, master, links, nodes, and what happened.

import { account } from './account.js';
import { inviteNode, nodeControls, serviceControls } from './controls.js';
import { grouped, h } from './dom.js';
import { count, instant, joined, latency, moment, span } from './format.js';
import { linksTo, voterPages } from './handover.js';
import { linksPanel, votes } from './links.js';
import { adviceLine, button, facts, listPanel, panel, pill } from './parts.js';
import { may } from './session.js';
import { firstSteps } from './settings.js';
import { causes, findings, firstView, isReadOnly, redraw, stateOfLevel, store } from './store.js';

const ROWS_MAX = 60;

let entriesMax = 8;
/** Whether this view has begun to show the first steps. They then stay until they are done. */
let hasFirstSteps = false;

const isTrouble = finding => finding.state === 'down' || finding.state === 'partly';

/** This node and its peers, voters first. */
function allNodes(status) {
  const self = {
    id: status.node,
    role: store.cluster?.members.find(member => member.id === status.node)?.role ?? 'not a member',
    isSelf: true,
    heard: true,
    position: status.accepted,
  };
  return [self, ...status.peers].map(node => ({ ...node, isMaster: node.id === status.master?.id }))
    .sort((one, other) => votes(other) - votes(one) || one.id.localeCompare(other.id));
}

function isBehind({ heard, position }) {
  const { term, version } = store.status.committed;
  return heard && position && (position.term - term || position.version - version) < 0;
}

function successor({ quorum, ranking, master }, nodes) {
  const [next] = ranking.nodes.filter(node => node.rank && node.id !== master?.id).sort((one, other) => one.rank - other.rank);
  const lastResort = ranking.nodes.find(node => node.last_resort && node.id !== master?.id);
  if (quorum.ok && !next && lastResort) return `${lastResort.id} (${lastResort.reason})`;
  if (!quorum.ok || !next) return 'no node can be elected';
  const others = nodes.filter(node => votes(node) && node.heard && !node.isMaster).length;
  const limit = !ranking.automatic ? ', only on request'
    : others < quorum.need ? `, only by transfer: without ${master?.id} too few voters are left` : '';
  return `${next.id} (${next.reason})${limit}`;
}

function lease(status) {
  const left = status.acting_left_ms ?? status.promise_left_ms;
  const whose = status.acting_left_ms === null ? `this node supports only ${status.promised_to}` : 'this node may act';
  return left === null ? 'none known' : `${whose} for ${span(left)} more, renewed every ${span(status.heartbeat_ms)}`;
}

function masterPanel(status, nodes) {
  const { master, quorum: { have, need, ok }, ranking: { failback, next_step: next, policy } } = status;
  const voters = Math.max(nodes.filter(votes).length, have), behind = nodes.filter(isBehind).slice(0, 9).map(node => node.id);
  // A reachable voter may still be unable to vote, or to take over.
  const isDoubtful = have > need && findings().some(isTrouble);
  const margin = !ok ? `: no node can be elected without ${need - have} more` : isDoubtful ? '' : `: ${have - need || 'no'} more may fail`;
  return panel('Master', [
    h('p', { id: 'master', class: !master && 'alarm' }, master?.id ?? 'None known'),
    facts({
      Since: `${moment(store.answeredAt - status.since_ms)}, for ${span(status.since_ms, 1)}`,
      Quorum: h('span', { class: !ok && 'alarm' }, `${have} of ${voters} voters are reachable, ${need} needed${margin}`),
      Successor: successor(status, nodes),
      Next: next && next.message + (next.left_ms ? ` in ${span(next.left_ms)}` : ''),
      Failback: failback && `to ${failback.to}, ${failback.left_ms ? `in ${span(failback.left_ms)}` : 'as soon as it is ready'}`
        + (failback.doublings ? `; it waits ${span(failback.delay_ms)}, because its recent terms ended early` : ''),
      Overrides: joined(...status.overrides.map(overrideText)),
      'cluster.yaml': `revision ${status.revision}, ${behind.length ? `not yet on ${behind.join(', ')}` : 'on all reachable nodes'}`,
    }),
    h('details', h('summary', 'Details of the election'), facts({
      Why: status.reason,
      Source: master?.known.startsWith('told') && master.known.replace('-', ' '),
      Term: `${status.term}; this node has seen ${count(status.changes, 'change')} of master`,
      Lease: lease(status),
      Policy: policy,
    })),
  ]);
}

function overrideText({ what, node, by, since, until }) {
  const parts = [node ? `${node} is on ${what}` : `The cluster is in ${what}`, since && `since ${moment(since)}`, by && `by ${by}`];
  return `${parts.filter(Boolean).join(' ')}, until ${until ? moment(until) : 'an operator ends it'}`;
}

/** Targets that fail do not affect the cluster, but are no planned work either. */
const toneOf = (code, state) => ({ 'targets-down': 'down', 'targets-impaired': 'partly' })[code] ?? state ?? 'paused';

const findingEntry = ({ id, code, state, message, advice, consequences = [] }) => h('li.finding', { key: id, 'data-state': toneOf(code, state) },
  h('p', message),
  code === 'targets-down' ? h('p', h('a', { href: '/#/incidents' }, 'Show the open incidents')) : adviceLine(advice),
  consequences.length > 0 && h('details', h('summary', count(consequences.length, 'consequence')), h('ul', consequences.map(findingEntry))));

/** Whether a finding says that a service has failed on a node, now or in its last run there. */
const isFailedRun = ({ code, failure }) => Boolean(failure) || code === 'start-failed';

/**
 * The causes, with one entry for a service that fails on several nodes. The gravest finding comes
 * first, and becomes that entry.
 */
function stories() {
  const storyOf = cause => cause.service && cause.state && isFailedRun(cause) ? `service ${cause.service}` : cause.id;
  return [...grouped(causes(), storyOf).values()].map(([first, ...others]) => ({
    ...first,
    consequences: [...first.consequences, ...others.flatMap(other => [{ ...other, consequences: [] }, ...other.consequences])],
  }));
}

function serviceEntry(service) {
  const { name, state, verdict, node, since, addresses = [], reason, nodes } = service;
  // As in `quorate service list`: the daemon's verdict on each node to which it could move.
  const others = nodes.filter(one => one.node !== node), ready = others.filter(one => one.ready).map(one => one.node);
  // The findings give the error message of a failed run.
  const hasFailed = one => findings().some(finding => finding.service === name && finding.node === one.node && isFailedRun(finding));
  const hindered = others.filter(one => one.obstacle), failed = hindered.filter(hasFailed).map(one => one.node);
  return h('li.ends.wrap', { key: name }, h('div',
    h('p', h('b', name), ' ', pill(stateOfLevel(verdict.level), verdict.text), ' ', h('small', addresses.join(', '), since && ` since ${moment(since)}`)),
    reason && state !== 'failed' && h('p.warning', reason),
    h('p.soft', `Ready to take over: ${store.status.quorum.ok ? ready.join(', ') || 'none' : 'none, because no node can be elected'}`),
    failed.length > 0 && h('p.warning', `It has failed on ${failed.join(', ')}, which ${failed.length > 1 ? 'are' : 'is'} not eligible.`),
    hindered.filter(one => !hasFailed(one)).map(one => h('p.warning', `${one.node} is not eligible: ${one.obstacle}`))),
  h('div.controls', serviceControls(service)));
}

/** The status page of a peer, unless it only listens on the loopback address of another machine. */
function pageOf({ said, address }) {
  const parts = text => /^([\w.-]+|\[[\da-f:.]+\]):(\d+)$/i.exec(text) ?? [];
  const isLoopback = host => /^(127\.|localhost$|\[::1\])/.test(host);
  const [, listens, port] = parts(said?.http), [, peer] = parts(said?.address ?? address);
  const host = /^(0\.0\.0\.0|\[::\])$/.test(listens) ? peer : listens;
  return host && (!isLoopback(host) || isLoopback(peer)) && `http://${host}:${port}/`;
}

/** Links to the pages of the other nodes, for the time when this node does not answer. */
export function otherPages() {
  const { node, peers } = store.status;
  const pages = isReadOnly ? peers.map(peer => [peer.id, pageOf(peer)]).filter(([, href]) => href) : voterPages().filter(([id]) => id !== node);
  return pages.length > 0 && [' Other nodes: ', linksTo(pages), '.'];
}

function nodeState(node) {
  if (!node.heard) return pill('down', node.last_heard_ms === null ? 'never seen' : `silent for ${span(node.last_heard_ms, 1)}`);
  if (node.isMaster) return pill('up', 'master');
  if (store.status.overrides.some(override => override.node === node.id)) return pill('maintenance', 'standby');
  const follows = node.isSelf ? store.status.master?.id : node.follows;
  return follows ? `follows ${follows}` : pill('partly', 'follows no master');
}

function connection(node) {
  if (node.isSelf) return 'this node';
  if (!node.heard) return h('span.alarm', node.link);
  if (node.hears_us === false) return h('span.alarm', 'one way: it receives nothing from this node');
  return node.round_trip_us === null ? 'connected' : `${latency(node.round_trip_us)} round trip`;
}

function troubles(node) {
  const placeOf = finding => finding.node ?? store.status.services?.find(service => service.name === finding.service)?.node;
  const { length } = findings().filter(finding => placeOf(finding) === node.id && isTrouble(finding));
  return length ? h('span.alarm', `${length}`) : node.heard ? 'none' : 'unknown';
}

const COLUMNS = {
  Role: node => node.role,
  State: nodeState,
  Connection: node => [connection(node), node.clock_deviant && h('span.alarm', '; its clock is too far off')],
  Problems: troubles,
  'cluster.yaml': node => !node.heard || !node.position ? 'unknown' : isBehind(node) ? 'behind' : 'current',
};

function nodesPanel(nodes) {
  const row = node => h('tr', { key: node.id },
    h('th', { scope: 'row' }, isReadOnly && pageOf(node) ? h('a', { href: pageOf(node) }, node.id) : node.id),
    Object.entries(COLUMNS).map(([name, cell]) => h('td', { 'data-name': name }, cell(node))),
    may('operate') && h('td', h('div.controls', nodeControls(node))));
  return panel('Nodes', [
    h('table.nodes',
      h('thead', h('tr', ['Node', ...Object.keys(COLUMNS)].map(name => h('th', name)), may('operate') && h('td'))),
      h('tbody', nodes.slice(0, ROWS_MAX).map(row))),
    nodes.length > ROWS_MAX && h('p', `${nodes.length - ROWS_MAX} more are shown by quorate node list.`),
  ], inviteNode());
}

function showEarlier() {
  entriesMax *= 4;
  redraw();
}

function accountPanel(history, status) {
  const entries = account(history, status);
  // Checks get at most half of the list, so that they do not push a failover out of it.
  const surplus = new Set(entries.filter(one => one.isAboutCheck).slice(entriesMax / 2));
  const shown = entries.filter(one => !surplus.has(one)).slice(0, entriesMax);
  const entry = ({ time, state, text, details }) => h('li', { key: time + text, 'data-state': state }, h('details',
    h('summary', h('time', instant(time)), ' ', text),
    h('ul.log', details.map(event => h('li', h('time', instant(event.time)), ' ', event.message)))));
  return panel('What happened', [
    history.error && h('p.warning', `The history cannot be read: ${history.error}`),
    history.unreadable > 0 && h('p.warning', `${count(history.unreadable, 'line')} of the history cannot be read.`),
    h('ol.steps', shown.map(entry)),
    entries.length > shown.length && button('Show earlier events', showEarlier),
  ], h('small', `as ${status.node} saw it`));
}

export function clusterView() {
  const { status, history } = store, nodes = allNodes(status);
  hasFirstSteps ||= Boolean(store.document) && !store.document.tree.contacts?.length;
  return [
    listPanel('Services', (status.services ?? []).map(serviceEntry)),
    listPanel('Findings', stories().map(findingEntry)),
    firstView() === 'cluster' && hasFirstSteps && firstSteps(),
    h('div.two', masterPanel(status, nodes), linksPanel(nodes)),
    nodesPanel(nodes),
    history && accountPanel(history, status),
  ];
}
