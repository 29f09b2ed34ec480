// Adds, edits and removes what cluster.yaml has: checks, contacts, maintenance windows, the public page.

import { explain, openDialog } from './dialog.js';
import { h, show } from './dom.js';
import { mappingField } from './fields.js';
import { HOUR } from './format.js';
import { labelled, utcTime } from './inputs.js';
import { probeList } from './parts.js';
import { Refusal, request } from './requests.js';
import { currentDocument, edit, post } from './session.js';
import { checkPath, navigate } from './store.js';

const NOUNS = { checks: 'check', contacts: 'contact' };

export const listOf = value => [value ?? []].flat();
const namesOf = entries => listOf(entries).map(entry => `${entry.name}`);

/** The value at a path of the API, in which an entry of a list is its name or its index. */
export const valueAt = (tree, path) => path.reduce((value, step) =>
  Array.isArray(value) && typeof step === 'string' ? value.find(entry => `${entry.name ?? entry.id ?? entry}` === step) : value?.[step], tree);

/** The changes that rename an entry. The node replaces the references to it. */
const renaming = (section, old, name) => [{ path: [section, old, 'was'], set: old }, { path: [section, old, 'name'], set: name }];

/** A generated form for the value at `path`, on the newest cluster.yaml. */
class Draft {
  static async open(path) {
    const [declarations, { revision, tree }] = await Promise.all([request('/api/keys'), currentDocument()]);
    const checks = namesOf(tree.checks), contacts = namesOf(tree.contacts);
    const groups = [...new Set(listOf(tree.checks).map(check => check.group).filter(Boolean))];
    const suggestions = { checks, needs: checks, notify: contacts, otherwise: contacts, group: groups, on: tree.nodes.map(node => node.id) };
    return Object.assign(new Draft(), { path, revision, tree, context: { declarations, suggestions } });
  }

  build(mapping, pairs, context) {
    this.field = mappingField(mapping, pairs, { ...this.context, ...context });
    return this.field.node;
  }

  send(endpoint, changes, more) {
    const missing = this.field.missing();
    if (missing) throw new Refusal(422, { reason: 'this is required', path: [...this.path, missing] });
    this.sent = changes;
    return post(endpoint, { base: this.revision, changes, ...more });
  }

  fail(path, message) {
    const isOwn = this.path.every((step, index) => step === path[index] || index === 1 && path[1] === this.field.read().name);
    return isOwn && this.field.fail(path.slice(this.path.length), message);
  }

  /** Shows an error at its field. After a conflict, all values that somebody else changed are shown. */
  place = async error => {
    if (!error.body?.path) return false;
    if (error.status !== 409) return this.fail(error.body.path, explain(error));
    const newest = await currentDocument().catch(() => null);
    if (!newest || valueAt(newest.tree, this.path) === undefined) return false;
    const text = (tree, path) => JSON.stringify(valueAt(tree, path));
    const conflicts = this.sent.map(change => change.path).filter(path => text(this.tree, path) !== text(newest.tree, path));
    const shown = conflicts.filter(path => {
      const theirs = text(newest.tree, path);
      return this.fail(path, `Another operator has just ${theirs ? `changed this to ${theirs}` : 'removed this'}. Save again to replace that.`);
    });
    Object.assign(this, { revision: newest.revision, tree: newest.tree });
    return shown.length > 0;
  };
}

/** The form for the check or contact `old`; without a name, for a new one. */
async function openEntry(section, old) {
  const draft = await Draft.open([section, old]), pairs = old ? valueAt(draft.tree, draft.path) : {};
  if (!pairs) throw new Refusal(404, { reason: `the ${NOUNS[section]} no longer exists` });
  draft.name = () => `${draft.field.read().name}`;
  draft.changes = () => {
    if (!old) return [{ path: [section], add: draft.field.read() }];
    const changes = draft.field.changes(draft.path).filter(change => change.path[2] !== 'name');
    return draft.name() === old ? changes : [...changes, ...renaming(section, old, draft.name())];
  };
  draft.refuseDuplicate = () => {
    if (draft.name() === old || !namesOf(draft.tree[section]).includes(draft.name())) return;
    throw new Refusal(422, { reason: `another ${NOUNS[section]} has this name`, path: [...draft.path, 'name'] });
  };
  return [draft, pairs, old ? `Edit ${old}` : `Add a ${NOUNS[section]}`];
}

export async function editCheck(old) {
  const [draft, pairs, title] = await openEntry('checks', old), result = h('div', { role: 'status' });
  const Save = async () => {
    draft.refuseDuplicate();
    await draft.send('/edit', draft.changes());
    if (draft.name() !== old) navigate(checkPath(draft.name()));
    return `Saved ${draft.name()}.`;
  };
  const probe = async () => {
    show(result);
    draft.refuseDuplicate();
    const { probes } = await draft.send('/probe', draft.changes(), { check: draft.name() });
    show(result, probeResult(probes));
    result.scrollIntoView({ block: 'center' });
  };
  openDialog(title, [draft.build(draft.context.declarations.checks, pairs), result], { Save, 'Probe now': probe }, draft.place);
}

export function probeResult(probes) {
  if (!probes.length) return h('p', 'The keys are valid. A beat is not probed: its job reports to the cluster.');
  const detail = probes.find(probe => probe.detail)?.detail;
  return [probeList(probes), detail && h('pre', detail)];
}

export async function editContact(old) {
  const [draft, pairs, title] = await openEntry('contacts', old);
  const wasDefault = listOf(draft.tree.notify).map(String).includes(old);
  const isDefault = labelled('Default contact', h('input', { type: 'checkbox', checked: wasDefault || !old && !listOf(draft.tree.notify).length }),
    'It gets the alerts about nodes, and about all checks that name no contacts of their own.');
  const Save = async () => {
    const name = draft.name(), change = wasDefault ? { path: ['notify', name] } : { path: ['notify'], add: name };
    draft.refuseDuplicate();
    await draft.send('/edit', [...draft.changes(), ...isDefault.input.checked === wasDefault ? [] : [change]]);
    return `Saved ${name}.`;
  };
  openDialog(title, draft.build(draft.context.declarations.contacts, pairs, { extra: isDefault.node }), { Save }, draft.place);
}

export async function removeEntry(section, name) {
  const isDefault = tree => section === 'contacts' && listOf(tree.notify).map(String).includes(name);
  await edit(tree => [...isDefault(tree) ? [{ path: ['notify', name] }] : [], { path: [section, name] }]);
  if (section === 'checks') navigate('/');
  return `Removed ${name}.`;
}

/** The form for a new maintenance window, of `check` if there is one. Its schedules become kinds. */
export async function planMaintenance(check) {
  const draft = await Draft.open(['silences']), { keys } = draft.context.declarations.silences;
  const key = name => keys.find(own => own.name === name), zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
  const labels = { from: 'Once', daily: 'Every day', weekly: 'Every week', monthly: 'Every month' };
  const kinds = Object.entries(labels).map(([name, label]) => ({ key: { ...key(name), label }, options: name === 'from' ? [key('until')] : [] }));
  const start = Math.ceil(Date.now() / HOUR) * HOUR;
  const hours = `02:00-04:00 ${zone}`;
  const examples = { from: utcTime(start), until: utcTime(start + HOUR), daily: hours, weekly: `Sun ${hours}`, monthly: `1 ${hours}` };
  const mapping = { keys: keys.filter(own => !(own.name in examples)), kinds };
  draft.path.push(listOf(draft.tree.silences).length);
  const Save = async () => {
    await draft.send('/edit', [{ path: ['silences'], add: draft.field.read() }]);
    return 'The maintenance is planned.';
  };
  openDialog('Plan maintenance', draft.build(mapping, check ? { checks: [check] } : {}, { examples }), { Save }, draft.place);
}

export async function editPublicPage() {
  const draft = await Draft.open(['public']), pairs = draft.tree.public;
  const Save = async () => {
    await draft.send('/edit', pairs ? draft.field.changes(['public']) : [{ path: ['public'], set: draft.field.read() }]);
    return 'Saved the public page.';
  };
  openDialog('Edit the public page', draft.build(draft.context.declarations.public, pairs ?? {}, { isCommon: () => true }), { Save }, draft.place);
}
