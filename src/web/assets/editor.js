// Adds, edits and removes what cluster.yaml has: checks, contacts, the public page.

import { rememberBeat, tokenOf } from './beat.js';
import { contactsOf, groupsOf, listOf, namesOf, oneOf, someOf, textsOf, visibilityField } from './choices.js';
import { asSentence, openDialog, sentences, withCode } from './dialog.js';
import { h } from './dom.js';
import { Draft, valueAt } from './draft.js';
import { abridged, count } from './format.js';
import { isSame, labelled } from './inputs.js';
import { pill, probeList } from './parts.js';
import { Refusal } from './requests.js';
import { hasMasks } from './secrets.js';
import { currentDocument, edit, post, query } from './session.js';
import { checkPath, navigate, route } from './store.js';

const NOUNS = { checks: 'check', contacts: 'contact', pages: 'page' };
/** Most names in the question before a removal. */
const NAMES_MAX = 30;
/** How the warning about a redirect begins, as in the probe's http.rs. */
const OTHER_HOST = 'it redirects to another host';

/** `outcome`, and what else the node has changed for that edit. The operator has agreed to lost windows beforehand. */
export const withEffects = (outcome, { review }) => [outcome, ...review.references.map(asSentence)].join(' ');

function entryOf(tree, section, name) {
  const pairs = valueAt(tree, [section, name]);
  if (!pairs) throw new Refusal(404, { reason: `the ${NOUNS[section]} no longer exists` });
  return pairs;
}

/** The form for the entry `old` of a list; without a name, for a new one. */
export async function openEntry(section, old) {
  const draft = await Draft.open([section, old]), pairs = old ? entryOf(draft.tree, section, old) : {};
  const typedName = () => `${draft.field.read().name}`;
  /** The name that the entry has now, if it exists. */
  draft.storedName = () => draft.isRemoved ? undefined : draft.newName ?? old;
  draft.name = () => typedName() === old ? draft.newName ?? old : typedName();
  draft.changes = () => {
    if (!draft.storedName()) return [{ path: [section], add: draft.field.read() }];
    const changes = draft.field.changes(draft.path).filter(change => change.path[2] !== 'name');
    if (draft.name() === draft.storedName()) return changes;
    // The rename comes last, because the other changes find the entry by its old name. The node replaces the references to it.
    const was = section === 'pages' ? [] : [{ path: [...draft.path, 'was'], set: draft.storedName() }];
    return [...changes, ...was, { path: [...draft.path, 'name'], set: draft.name() }];
  };
  draft.refuseDuplicate = () => {
    if (draft.name() === draft.storedName() || !namesOf(draft.tree[section]).includes(draft.name())) return;
    throw new Refusal(422, { reason: `another ${NOUNS[section]} has this name`, path: [...draft.path, 'name'] });
  };
  return [draft, pairs, old ? `Edit ${section === 'pages' ? 'the page ' : ''}${old}` : `Add a ${NOUNS[section]}`];
}

export const editCheck = async old => openCheckForm(...await openEntry('checks', old));

/** The form for a new check with the keys of `original`. The node puts its secrets in place of their masks. */
export async function cloneCheck(original) {
  const [draft] = await openEntry('checks'), taken = namesOf(draft.tree.checks);
  let name = `${original} (copy)`;
  for (let number = 2; taken.includes(name); number++) name = `${original} (copy ${number})`;
  // The node takes no null. An expected null means the same as this text.
  const text = JSON.stringify({ ...entryOf(draft.tree, 'checks', original), name, was: undefined, token: undefined },
    (key, value) => value ?? (value === null && /^(\/|\d|is$|not$)/.test(key) ? 'null' : undefined));
  const note = (hasMasks(text) || text.includes('{"file":'))
    && h('p.warning', `The copy uses the secrets of ${original}, and sends its secret files to the target that you enter. For another host, replace or remove each secret.`);
  openCheckForm(draft, JSON.parse(text), `Clone ${original}`, note);
}

function openCheckForm(draft, written, title, note) {
  const { tree, path: [, old] } = draft;
  // `on: each` is short for `each: true`, which has a box of its own.
  const isShort = written.on === 'each', pairs = isShort ? { ...written, on: undefined, each: true } : written;
  const changes = () => {
    const own = draft.changes(), isSpelledOut = isShort && own.some(({ path }) => ['on', 'each'].includes(path[2]));
    return isSpelledOut ? [{ path: [...draft.path, 'on'] }, { path: [...draft.path, 'each'], set: true }, ...own] : own;
  };
  const makers = {
    notify: contactsOf(tree),
    needs: someOf(namesOf(tree.checks).filter(name => name !== old)),
    on: someOf(tree.nodes.map(node => `${node.id}`)),
    public: listOf(tree.pages).length > 0 && visibilityField,
    token: tokenOf(draft, old && 'beat' in pairs),
  };
  const isEntered = key => key in draft.field.read() && !isSame(draft.field.read()[key], written[key]);
  const refuseOtherHost = async () => {
    if (!isEntered('http') || 'redirects' in draft.field.read()) return;
    const { probes } = await draft.probe(changes(), { check: draft.name() });
    const moved = probes.find(({ reason }) => reason.startsWith(OTHER_HOST));
    const hint = 'that may be a login or a parking page: enter a text that the right page must contain, or the number of redirects to follow';
    if (moved) throw new Refusal(422, { reason: moved.reason, hint, path: [...draft.path, 'http'] });
  };
  const Save = async dialog => {
    draft.refuseDuplicate();
    // The operator may go on typing during the probe.
    const name = draft.name(), check = draft.field.read(), probed = changes();
    const zone = isEntered('beat') ? Intl.DateTimeFormat().resolvedOptions().timeZone : undefined;
    await refuseOtherHost();
    const report = await draft.save(probed, { check: name, zone });
    if (name !== old && dialog.open) navigate(checkPath(name));
    rememberBeat(check, tree);
    const hasNewUrl = old && name !== old && 'beat' in pairs;
    return withEffects(`Saved ${name}.${hasNewUrl ? ' Its URL contains the name: change the name in the job too.' : ''}`, report);
  };
  const probe = () => {
    draft.refuseDuplicate();
    return draft.tryOut(changes(), { check: draft.name() }, ({ probes }) => probeResult(probes));
  };
  const fields = draft.build(draft.declarations.checks, pairs, { makers, suggestions: { group: groupsOf(tree) } });
  openDialog(title, [note, fields, draft.result], { Save, 'Probe now': probe }, draft.place);
}

export function probeResult(probes) {
  if (!probes.length) return h('p', 'The settings are valid. A beat is not probed: its job reports to the cluster.');
  const detail = probes.find(probe => probe.detail && !probe.no_vote)?.detail;
  return [probeList(probes), detail && h('pre', detail)];
}

export async function editContact(old) {
  const [draft, pairs, title] = await openEntry('contacts', old);
  const wasDefault = textsOf(draft.tree.notify).includes(old);
  const isDefault = labelled('Default contact', h('input', { type: 'checkbox', checked: wasDefault || !old && !listOf(draft.tree.notify).length }),
    'It gets the alerts about nodes, and about all checks that name no contacts of their own.');
  const Save = async () => {
    const name = draft.name(), isListed = wasDefault && !draft.isRemoved, change = isListed ? { path: ['notify', name] } : { path: ['notify'], add: name };
    draft.refuseDuplicate();
    // Setting the name that the contact has makes the node tell if somebody has renamed or removed it.
    const own = draft.changes(), about = own.length ? own : [{ path: [...draft.path, 'name'], set: name }];
    await draft.save(isDefault.input.checked === isListed ? own : [...about, change]);
    return `Saved ${name}.`;
  };
  const test = () => {
    draft.refuseDuplicate();
    return draft.tryOut(draft.changes(), { contact: draft.name() }, () => h('p', pill('up', 'delivered'), ' The test message was accepted. Nothing is saved yet.'));
  };
  const makers = { otherwise: oneOf(namesOf(draft.tree.contacts).filter(name => name !== old)) };
  const fields = draft.build(draft.declarations.contacts, pairs, { makers, extra: isDefault.node });
  openDialog(title, [fields, draft.result], { Save, 'Send a test': test }, draft.place);
}

const named = (section, names) => names.length === 1 ? names[0] : count(names.length, NOUNS[section]);

const setPaused = (names, set) => edit(() => names.map(name => ({ path: ['checks', name, 'paused'], set })));
export const pauseChecks = names => setPaused(names, true).then(() => `Paused ${named('checks', names)}.`);
export const resumeChecks = names => setPaused(names).then(() => `Resumed ${named('checks', names)}.`);

/** The names that the entries `names` have after the `conflicts`, without those that were removed. */
const namesAfter = (names, conflicts) => names.flatMap(name => {
  const own = conflicts.filter(({ path }) => path[1] === name);
  return own.some(conflict => conflict.is_removed) ? [] : own.find(conflict => conflict.new_name)?.new_name ?? name;
});

/**
 * Asks before it removes entries, and lists the references that the node takes along. `consequenceOf` gets the
 * names. If others edit the entries meanwhile, it asks again, with these `conflicts`.
 */
export async function askToRemove(section, names, consequenceOf, conflicts = []) {
  const changes = names.map(name => ({ path: [section, name] })), what = named(section, names), { revision: base } = await currentDocument();
  const { references, lost_windows, page_changes } = await query('/probe', { base, changes });
  const accepted = [...lost_windows, ...page_changes];
  const Remove = dialog => post('/edit', { base, changes, accepted }).then(({ review }) => {
    if (route().view === 'check' && dialog.open) navigate('/');
    return [`Removed ${what}.`, ...review.references.filter(effect => !references.includes(effect)).map(asSentence)].join(' ');
  }, error => {
    if (!error.body?.conflicts || !dialog.open) throw error;
    return () => askToRemove(section, namesAfter(names, error.body.conflicts), consequenceOf, error.body.conflicts);
  });
  const news = conflicts.length > 0 && h('p.warning', withCode(conflicts.map(({ reason }) => asSentence(reason)).join(' ')), ' Nothing is removed yet.');
  openDialog(`Remove: ${what}`, [news, h('p', consequenceOf(names)), sentences([...references, ...accepted])], { Remove });
}

export const askToRemoveChecks = all => askToRemove('checks', all, names => names.length === 1 ? 'It is no longer probed, and its open incident ends.'
  : `These checks are no longer probed, and their open incidents end: ${abridged(names, NAMES_MAX)}.`);

/** The form for the check that stands for the nodes' own connection. */
export async function editUplink() {
  const draft = await Draft.open([]), keys = draft.declarations[''].keys.filter(key => key.name === 'uplink');
  const makers = { uplink: oneOf(namesOf(listOf(draft.tree.checks).filter(check => !('beat' in check)))) };
  const Save = () => draft.save(draft.field.changes([])).then(() => 'Saved the uplink.');
  openDialog('Choose the uplink', draft.build({ keys, kinds: [] }, draft.tree, { makers, isCommon: () => true }), { Save }, draft.place);
}

export async function editPublicPage() {
  const draft = await Draft.open(['public']), pairs = draft.tree.public;
  const Save = async () => {
    await draft.save(draft.field.changes(['public']));
    return 'Saved the public page.';
  };
  openDialog('Edit the public page', draft.build(draft.declarations.public, pairs ?? {}, { isCommon: () => true }), { Save }, draft.place);
}
