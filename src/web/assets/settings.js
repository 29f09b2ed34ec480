// The Settings view: contacts, the public page, and the revisions of cluster.yaml. Also the panels
// that other views take from cluster.yaml: maintenance windows, and the first steps.

import { action, confirmed, openDialog } from './dialog.js';
import { grouped, h } from './dom.js';
import { editCheck, editContact, editPublicPage, listOf, removeEntry } from './editor.js';
import { count, joined, moment } from './format.js';
import { button, listPanel, panel, pill } from './parts.js';
import { request } from './requests.js';
import { ask, currentDocument, may, monitor, post } from './session.js';
import { redraw, store } from './store.js';

let revisionsMax = 5, hasTested = false;

async function testContact(name) {
  await monitor({ send: [name, null] });
  hasTested = true;
  return `A test message was delivered to ${name}.`;
}

const isDefault = contact => listOf(store.document.tree.notify).map(String).includes(`${contact.name}`);

/** What the removal of `contact` leads to. A paused contact takes over no alerts. */
function afterRemoval(contact) {
  const isReplaced = listOf(store.document.tree.contacts).some(other => other !== contact && isDefault(other) && other.paused !== true);
  return isReplaced || !isDefault(contact) ? 'It gets no more alerts.' : h('span.alarm',
    'This is the last default contact. Without it, nobody is alerted about the cluster, or about checks that name no contact of their own. ',
    'To prevent that, first edit another contact and make it a default contact.');
}

function contactEntry(contact) {
  const name = `${contact.name}`;
  const kind = store.keys?.contacts.kinds.find(({ key }) => key.name in contact)?.key.name;
  const failure = store.incidents?.incidents.find(incident => !incident.ended && incident.subject === `contact ${name}`);
  return h('li.ends.wrap', { key: name },
    h('div',
      h('p', h('b', name), ' ', h('small', joined(kind, isDefault(contact) && 'default contact')), ' ', contact.paused === true && pill('paused')),
      failure && h('p.alarm', failure.reason)),
    h('div.controls',
      may('operate') && action('Send a test', () => testContact(name), { about: name }),
      may('admin') && [
        action('Edit', () => editContact(name), { about: name }),
        confirmed('Remove', name, afterRemoval(contact), () => removeEntry('contacts', name)),
      ]));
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
    h('div', h('p', h('b', `Revision ${revision} `), !index && pill('up', 'current')), h('small', joined(time && moment(time), author))),
    h('div.controls',
      action('View', () => showRevision(revision, all[index + 1]), { about }),
      index > 0 && may('admin') && action('Go back', () => goBack(revision), { about })));
}

function showEarlier() {
  revisionsMax = Infinity;
  redraw();
}

/** Loads what only this view needs. */
export async function loadSettings() {
  const { revision } = store.status;
  store.keys ??= await request('/api/keys');
  if (!store.revisions?.some(kept => kept.revision >= revision)) store.revisions = await ask('documents');
}

export function settingsView() {
  if (!store.document || !store.revisions) return h('p.soft', 'Loading …');
  const { tree } = store.document, contacts = listOf(tree.contacts).map(contactEntry);
  const shown = listOf(tree.checks).filter(check => check.public === true).length;
  const revisions = [...store.revisions].sort((one, other) => other.revision - one.revision).map(revisionEntry);
  return [
    listPanel('Contacts', contacts.length ? contacts : [h('li.soft', 'None yet: no alert is sent.')],
      may('admin') && action('Add contact', () => editContact(), { isPrimary: true })),
    panel('Public page', shown ? h('p', h('a', { href: '/public/' }, tree.public?.title ?? 'Status'), ` shows ${count(shown, 'check')} to everybody.`)
      : h('p.soft', 'It appears once a check is marked as public.'), may('admin') && action('Edit', editPublicPage, { about: 'public page' })),
    listPanel('Revisions of cluster.yaml', revisions.slice(0, revisionsMax), revisions.length > revisionsMax && button('Show all', showEarlier)),
  ];
}

export function windowsPanel() {
  const entry = ({ from, until, checks, group, ...rest }, index) => {
    const when = joined(from && `${moment(from)} – ${moment(until)}`, ...Object.entries(rest).map(([key, value]) => `${key}: ${value}`));
    const base = store.document.revision;
    const remove = () => post('/edit', { base, changes: [{ path: ['silences', index] }] }).then(() => 'The window is removed.');
    return h('li.ends', { key: when },
      h('div', h('p', when, Date.parse(until) < Date.now() && [' ', pill('paused', 'over')]),
        h('small', [...listOf(group).map(name => `the group ${name}`), ...listOf(checks)].join(', ') || 'All checks and nodes')),
      may('operate') && confirmed('Remove', when, 'Its checks then alert at that time too.', remove));
  };
  return listPanel('Planned maintenance', listOf(store.document?.tree.silences).map(entry));
}

/** The way to the first alert, until there is a check and a contact. */
export function firstSteps() {
  const tree = store.document?.tree, [contact] = listOf(tree?.contacts), hasCheck = listOf(tree?.checks).length > 0;
  if (!tree || !may('admin') || contact && hasCheck) return null;
  const steps = [
    [contact, 'Say where alerts go', 'Mail, a push message to your phone, a chat or a webhook.', 'Add a contact', () => editContact()],
    [hasTested, 'See that they arrive', 'The cluster sends a test message.', contact && 'Send a test', () => testContact(`${contact.name}`)],
    [hasCheck, 'Say what to watch', 'A website, a port, a host or a cron job. All nodes probe it, and you get one alert when it is down.', 'Add a check', () => editCheck()],
  ];
  const next = steps.findIndex(([isDone]) => !isDone);
  return panel('Three steps to your first alert', h('ol.entries', steps.map(([isDone, title, text, label, work], index) => h('li.ends.wrap',
    h('div', h('h3', `${index + 1}. ${title}`), h('p.soft', text)),
    isDone ? pill('up', 'done') : label && action(label, work, { isPrimary: index === next })))));
}
