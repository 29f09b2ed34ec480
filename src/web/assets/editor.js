// Adds, edits and removes what cluster.yaml has: checks, contacts, the public page.

import { rememberBeat, tokenOf } from './beat.js';
import { contactsOf, groupsOf, listOf, namesOf, oneOf, someOf, textsOf, visibilityField } from './choices.js';
import { asSentence, explain, openDialog, sentences } from './dialog.js';
import { h, show } from './dom.js';
import { mappingField } from './fields.js';
import { abridged, count } from './format.js';
import { isSame, labelled } from './inputs.js';
import { pill, probeList } from './parts.js';
import { Refusal, request } from './requests.js';
import { beginSigns, hasMasks } from './secrets.js';
import { currentDocument, edit, post } from './session.js';
import { checkPath, navigate, route } from './store.js';

const NOUNS = { checks: 'check', contacts: 'contact', pages: 'page' };
/** Most names in the question before a removal. */
const NAMES_MAX = 30;
/** How the warning about a redirect begins, as in the probe's http.rs. */
const OTHER_HOST = 'it redirects to another host';

/** The value at a path of the API, in which an entry of a list is its name or its index. */
const valueAt = (tree, path) => path.reduce((value, step) =>
  Array.isArray(value) && typeof step === 'string' ? value.find(entry => `${entry.name ?? entry.id ?? entry}` === step) : value?.[step], tree);

/** `outcome`, and what else the node has changed for that edit. The operator has agreed to lost windows beforehand. */
export const withEffects = (outcome, { review }) => [outcome, ...review.references.map(asSentence)].join(' ');

/** A generated form for the value at `path`, on the newest cluster.yaml. */
export class Draft {
  static async open(path) {
    const [declarations, { revision, tree }] = await Promise.all([request('/api/keys'), currentDocument()]);
    return Object.assign(new Draft(), { path, revision, tree, declarations });
  }

  /** A field that depends on others may set `onInput`. */
  build(mapping, pairs, context) {
    beginSigns(pairs);
    this.field = mappingField(mapping, pairs, { declarations: this.declarations, stored: path => valueAt(this.tree, path), ...context });
    for (const type of ['input', 'change']) this.field.node.addEventListener(type, () => this.onInput?.());
    this.onInput?.();
    return this.field.node;
  }

  send(endpoint, changes, more) {
    const missing = this.field.missing();
    if (missing) throw new Refusal(422, { reason: 'this is required', path: [...this.path, missing] });
    return post(endpoint, { base: this.revision, changes, shown: this.shown, ...more });
  }

  fail(path, message) {
    const isOwn = this.path.every((step, index) => step === path[index] || index === 1 && [this.field.read().name, this.newName].includes(path[1]));
    return isOwn && this.field.fail(path.slice(this.path.length), message);
  }

  /** Shows an error at its field. Resolves to whether there is one. */
  place = async error => {
    if (error.body?.conflicts) return this.showConflicts(error.body);
    return Boolean(error.body?.path) && this.fail(error.body.path, explain(error));
  };

  /** Shows what others have changed up to `revision`, so that the next request may replace it. */
  async showConflicts({ conflicts, revision }) {
    this.tree = (await post('/revision', { revision })).tree;
    const removal = conflicts.find(conflict => conflict.is_removed && isSame(conflict.path, this.path));
    if (removal) {
      Object.assign(this, { revision, isRemoved: true, shown: undefined, newName: undefined });
      const steps = hasMasks(this.field.read()) ? 'its secrets were removed with it: enter them, and save again' : 'save again';
      throw new Refusal(409, { reason: removal.reason, hint: `${steps} to add it anew` });
    }
    this.shown = { revision, paths: conflicts.map(conflict => conflict.path) };
    const others = conflicts.flatMap(({ path, reason, new_name: newName }) => {
      this.newName = newName ?? this.newName;
      if (newName) return `${asSentence(reason)} Save again to make your changes there.`;
      const text = `${asSentence(reason)} Save again to replace that.`;
      return this.fail(path, text) ? [] : `At \`${path.join('.')}\`: ${text}`;
    });
    if (others.length) throw new Refusal(409, { reason: others.join(' ') });
    return true;
  }
}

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
  const { tree, path: [, old] } = draft, result = h('div', { role: 'status' });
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
    const { probes } = await draft.send('/probe', changes(), { check: draft.name() });
    const moved = probes.find(({ reason }) => reason.startsWith(OTHER_HOST));
    const hint = 'that may be a login or a parking page: enter a text that the right page must contain, or the number of redirects to follow';
    if (moved) throw new Refusal(422, { reason: moved.reason, hint, path: [...draft.path, 'http'] });
  };
  const Save = async () => {
    draft.refuseDuplicate();
    await refuseOtherHost();
    const zone = isEntered('beat') ? Intl.DateTimeFormat().resolvedOptions().timeZone : undefined;
    const report = await draft.send('/edit', changes(), { check: draft.name(), zone });
    if (draft.name() !== old) navigate(checkPath(draft.name()));
    rememberBeat(draft.field.read(), tree);
    const hasNewUrl = old && draft.name() !== old && 'beat' in pairs;
    return withEffects(`Saved ${draft.name()}.${hasNewUrl ? ' Its URL contains the name: change the name in the job too.' : ''}`, report);
  };
  const probe = async () => {
    show(result);
    draft.refuseDuplicate();
    const { probes } = await draft.send('/probe', changes(), { check: draft.name() });
    show(result, probeResult(probes));
    result.scrollIntoView({ block: 'center' });
  };
  // The result says nothing about other values.
  draft.onInput = () => show(result);
  const fields = draft.build(draft.declarations.checks, pairs, { makers, suggestions: { group: groupsOf(tree) } });
  openDialog(title, [note, fields, result], { Save, 'Probe now': probe }, draft.place);
}

export function probeResult(probes) {
  if (!probes.length) return h('p', 'The settings are valid. A beat is not probed: its job reports to the cluster.');
  const detail = probes.find(probe => probe.detail && !probe.no_vote)?.detail;
  return [probeList(probes), detail && h('pre', detail)];
}

export async function editContact(old) {
  const [draft, pairs, title] = await openEntry('contacts', old);
  const wasDefault = textsOf(draft.tree.notify).includes(old), result = h('div', { role: 'status' });
  const isDefault = labelled('Default contact', h('input', { type: 'checkbox', checked: wasDefault || !old && !listOf(draft.tree.notify).length }),
    'It gets the alerts about nodes, and about all checks that name no contacts of their own.');
  const Save = async () => {
    const name = draft.name(), isListed = wasDefault && !draft.isRemoved, change = isListed ? { path: ['notify', name] } : { path: ['notify'], add: name };
    draft.refuseDuplicate();
    await draft.send('/edit', [...draft.changes(), ...isDefault.input.checked === isListed ? [] : [change]]);
    return `Saved ${name}.`;
  };
  const test = async () => {
    show(result);
    draft.refuseDuplicate();
    await draft.send('/probe', draft.changes(), { contact: draft.name() });
    show(result, h('p', pill('up', 'delivered'), ' The test message was accepted. Nothing is saved yet.'));
    result.scrollIntoView({ block: 'center' });
  };
  // The result says nothing about other values.
  draft.onInput = () => show(result);
  const makers = { otherwise: oneOf(namesOf(draft.tree.contacts).filter(name => name !== old)) };
  const fields = draft.build(draft.declarations.contacts, pairs, { makers, extra: isDefault.node });
  openDialog(title, [fields, result], { Save, 'Send a test': test }, draft.place);
}

const named = (section, names) => names.length === 1 ? names[0] : count(names.length, NOUNS[section]);

const setPaused = (names, set) => edit(() => names.map(name => ({ path: ['checks', name, 'paused'], set })));
export const pauseChecks = names => setPaused(names, true).then(() => `Paused ${named('checks', names)}.`);
export const resumeChecks = names => setPaused(names).then(() => `Resumed ${named('checks', names)}.`);

/** Asks before it removes entries, and lists the references that the node takes along. */
export async function askToRemove(section, names, consequence) {
  const changes = names.map(name => ({ path: [section, name] })), what = named(section, names);
  const { references, lost_windows, page_changes } = await post('/probe', { base: (await currentDocument()).revision, changes });
  const accepted = [...lost_windows, ...page_changes];
  const Remove = async () => {
    const { review } = await edit(() => changes, { accepted });
    if (route().view === 'check') navigate('/');
    return [`Removed ${what}.`, ...review.references.filter(effect => !references.includes(effect)).map(asSentence)].join(' ');
  };
  openDialog(`Remove: ${what}`, [h('p', consequence), sentences([...references, ...accepted])], { Remove });
}

export const askToRemoveChecks = names => askToRemove('checks', names, names.length === 1 ? 'It is no longer probed, and its open incident ends.'
  : `These checks are no longer probed, and their open incidents end: ${abridged(names, NAMES_MAX)}.`);

/** The form for the check that stands for the nodes' own connection. */
export async function editUplink() {
  const draft = await Draft.open([]), keys = draft.declarations[''].keys.filter(key => key.name === 'uplink');
  const makers = { uplink: oneOf(namesOf(listOf(draft.tree.checks).filter(check => !('beat' in check)))) };
  const Save = () => draft.send('/edit', draft.field.changes([])).then(() => 'Saved the uplink.');
  openDialog('Choose the uplink', draft.build({ keys, kinds: [] }, draft.tree, { makers, isCommon: () => true }), { Save }, draft.place);
}

export async function editPublicPage() {
  const draft = await Draft.open(['public']), pairs = draft.tree.public;
  const Save = async () => {
    await draft.send('/edit', draft.field.changes(['public']));
    return 'Saved the public page.';
  };
  openDialog('Edit the public page', draft.build(draft.declarations.public, pairs ?? {}, { isCommon: () => true }), { Save }, draft.place);
}
