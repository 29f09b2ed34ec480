// The revisions of cluster.yaml: what each has changed, and going back to one.

import { listOf } from './choices.js';
import { action, openDialog } from './dialog.js';
import { grouped, h } from './dom.js';
import { abridged, joined, moment, sentence } from './format.js';
import { isSame, labelOf } from './inputs.js';
import { listPanel, pill } from './parts.js';
import { ask, currentDocument, may, post } from './session.js';
import { store } from './store.js';

const MORE_REVISIONS = 20;
/** The lists whose entries have names. */
const NOUNS = { checks: 'check', contacts: 'contact', nodes: 'node', operators: 'operator', pages: 'page' };
const SUBJECTS = { silences: 'planned maintenance', notify: 'default contacts', public: 'public page', invites: 'invitations', web: 'web access' };

let revisionsMax = 5;
/** What each listed revision has changed. */
const summaries = new Map();

const changedKeys = (before, after) => Object.keys({ ...after, ...before }).filter(name => !isSame(before[name], after[name]));

/** The label that the form of `section` has for a key. */
function fieldLabel(section, name) {
  const { keys, kinds } = store.keys[section];
  const key = [...keys, ...kinds.flatMap(kind => [kind.key, ...kind.options])].find(own => own.name === name) ?? { name };
  return key.target ?? labelOf(key);
}

/** Clauses such as "paused the checks shop, wiki". */
function listChanges(section, ...lists) {
  const [before, after] = lists.map(list => new Map(listOf(list).map(entry => [`${entry.name ?? entry.id}`, entry])));
  const renames = new Map([...after].filter(([name, { was }]) => !before.has(name) && before.has(was) && !after.has(was)).map(([name, { was }]) => [was, name]));
  const changeOf = name => {
    if (renames.has(name)) return ['renamed', `${name} to ${renames.get(name)}`];
    if (!after.has(name)) return ['removed', name];
    if (!before.has(name)) return renames.get(after.get(name).was) !== name && ['added', name];
    const keys = changedKeys(before.get(name), after.get(name));
    if (keys.join() === 'paused') return [after.get(name).paused ? 'paused' : 'resumed', name];
    return keys.length > 0 && ['changed', `${name} (${abridged(keys.map(key => fieldLabel(section, key)))})`];
  };
  const changes = [...new Set([...after.keys(), ...before.keys()])].map(changeOf).filter(Boolean);
  return [...grouped(changes, ([verb]) => verb)]
    .map(([verb, some]) => `${verb} the ${NOUNS[section]}${some.length > 1 ? 's' : ''} ${abridged(some.map(([, what]) => what))}`);
}

function summary(before, after) {
  const clauses = changedKeys(before, after).flatMap(key =>
    key in NOUNS ? listChanges(key, before[key], after[key]) : `changed the ${SUBJECTS[key] ?? key.replaceAll('_', ' ')}`);
  return sentence(clauses.join('; ') || 'changed only secrets, comments or the layout');
}

/** Loads the list, newest first, and the summaries of those that are shown. */
export async function loadRevisions() {
  if (!store.revisions?.some(kept => kept.revision >= store.status.revision)) {
    store.revisions = (await ask('documents')).sort((one, other) => other.revision - one.revision);
  }
  // A node keeps only recent revisions, and one of an older release does not have this path.
  const trees = {}, treeOf = revision => trees[revision] ??= post('/revision', { revision })
    .then(({ tree }) => tree, error => [404, 409].includes(error.status) ? null : Promise.reject(error));
  for (const { revision } of store.revisions.slice(0, revisionsMax).filter(kept => !summaries.has(kept.revision))) {
    const [before, after] = await Promise.all([revision > 1 && treeOf(revision - 1), treeOf(revision)]);
    summaries.set(revision, before && after ? summary(before, after) : revision > 1 ? 'This node cannot compare it with the previous revision' : 'Created the cluster');
  }
}

/** The lines that only one of two texts has, in their order. */
function difference(before, after) {
  const [old, current] = [before, after].map(text => text.split('\n'));
  const only = (own, other, name, sign) => {
    const left = grouped(other, line => line);
    return own.flatMap((line, at) => left.get(line)?.pop() === undefined ? [{ at, node: h(name, `${sign} ${line}`) }] : []);
  };
  const changed = [...only(old, current, 'del', '-'), ...only(current, old, 'ins', '+')].sort((one, other) => one.at - other.at);
  return changed.length ? h('pre', changed.map(line => line.node)) : h('p', 'Only secrets or the order of lines differ, if anything.');
}

const bodyOf = async revision => (await ask('revision', { revision })).body;

async function showRevision(revision, previous) {
  const [body, before] = await Promise.all([bodyOf(revision), previous && bodyOf(previous.revision)]);
  openDialog(`Revision ${revision}`, [
    previous && [h('h3', `Changes since revision ${previous.revision}`), difference(before, body)],
    h('details', { open: !previous }, h('summary', 'The whole file'), h('pre', body)),
  ]);
}

async function goBack(revision) {
  const [current, body] = await Promise.all([currentDocument(), bodyOf(revision)]);
  const restore = async () => (await post('/restore', { base: current.revision, revision })).outcome === 'unchanged'
    ? 'Nothing had to change.' : `Went back to revision ${revision}.`;
  openDialog(`Go back to revision ${revision}`, [
    h('p', 'That revision differs from the current one in these lines. Nodes, operators, invitations and web access stay as they are.'),
    difference(current.text, body),
  ], { 'Go back': restore });
}

function revisionEntry({ revision, author, time }, index, all) {
  const about = `revision ${revision}`;
  return h('li.ends.wrap', { key: revision },
    h('div', h('p', summaries.get(revision), ' ', !index && pill('up', 'current')), h('small', joined(`Revision ${revision}`, time && moment(time), author))),
    h('div.controls',
      action('View', () => showRevision(revision, all[index + 1]), { about }),
      index > 0 && may('admin') && action('Go back', () => goBack(revision), { about })));
}

function showEarlier() {
  revisionsMax += MORE_REVISIONS;
}

export const revisionsPanel = () => listPanel('Revisions of cluster.yaml', store.revisions.map(revisionEntry).slice(0, revisionsMax),
  store.revisions.length > revisionsMax && action('Show earlier', showEarlier));
