// The Settings view: contacts, the uplink, the public page, and the revisions of cluster.yaml. Also
// the first steps, which the Checks view shows.

import { listOf, textsOf } from './choices.js';
import { action } from './dialog.js';
import { h } from './dom.js';
import { askToRemove, editCheck, editContact, editPublicPage, editUplink } from './editor.js';
import { count, joined, withLocalTimes } from './format.js';
import { groupPagesPanel, isOnMainPage } from './group_pages.js';
import { listPanel, panel, pill } from './parts.js';
import { request } from './requests.js';
import { loadRevisions, revisionsPanel } from './revisions.js';
import { may, monitor } from './session.js';
import { checkPath, store } from './store.js';

let hasTested = false;

async function testContact(name) {
  await monitor({ send: [name, null] });
  hasTested = true;
  return `A test message was delivered to ${name}.`;
}

const isDefault = contact => textsOf(store.document.tree.notify).includes(`${contact.name}`);

/** What the removal of `contact` leads to. A paused contact takes over no alerts. */
function afterRemoval(contact) {
  const isReplaced = listOf(store.document.tree.contacts).some(other => other.name !== contact.name && isDefault(other) && other.paused !== true);
  return isReplaced || !isDefault(contact) ? 'It gets no more alerts.' : h('span.alarm',
    'This is the last default contact. Without it, nobody is alerted about the cluster, or about checks that name no contact of their own. ',
    'To prevent that, first edit another contact and make it a default contact.');
}

function contactEntry(contact) {
  const name = `${contact.name}`;
  const kind = store.keys?.contacts.kinds.find(({ key }) => key.name in contact)?.key.label;
  const failure = store.incidents?.incidents.find(incident => !incident.ended && incident.subject === `contact ${name}`);
  return h('li.ends.wrap', { key: name },
    h('div',
      h('p', h('b', name), ' ', h('small', joined(kind, isDefault(contact) && 'default contact')), ' ', contact.paused === true && pill('paused')),
      failure && h('p.alarm', withLocalTimes(failure.reason))),
    h('div.controls',
      may('operate') && action('Send a test', () => testContact(name), { about: name }),
      may('admin') && [
        action('Edit', () => editContact(name), { about: name }),
        action('Remove', () => askToRemove('contacts', [name], () => afterRemoval(contact)), { about: name }),
      ]));
}

const uplinkPanel = ({ uplink }) => panel('Uplink', uplink
  ? h('p', h('a', { href: checkPath(uplink) }, uplink), ' tests the nodes’ own connection. While it is down and no contact can be reached, the alerts of other checks are held back.')
  : h('p.soft', 'None. Choose a check that tests the nodes’ own connection, and its outage causes one alert in all.'),
may('admin') && action('Edit', editUplink, { about: 'uplink' }));

/** Loads what only this view needs. */
export async function loadSettings() {
  store.keys ??= await request('/api/keys');
  await loadRevisions();
}

export function settingsView() {
  if (!store.document || !store.revisions) return h('p.soft', 'Loading …');
  const { tree } = store.document, contacts = listOf(tree.contacts).map(contactEntry);
  const shown = listOf(tree.checks).filter(check => isOnMainPage(tree, check)).length;
  return [
    listPanel('Contacts', contacts.length ? contacts : [h('li.soft', 'None yet: no alert is sent.')],
      may('admin') && action('Add contact', () => editContact(), { isPrimary: true })),
    uplinkPanel(tree),
    panel('Public page', shown ? h('p', h('a', { href: '/public/' }, tree.public?.title ?? 'Status'), ` shows ${count(shown, 'check')} to everybody.`)
      : h('p.soft', 'It appears once a check is marked as public.'), may('admin') && action('Edit', editPublicPage, { about: 'public page' })),
    groupPagesPanel(tree),
    revisionsPanel(),
  ];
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
