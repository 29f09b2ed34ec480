// A generated form for a part of cluster.yaml: its requests, and its conflicts with the edits of others.

import { asSentence, explain } from './dialog.js';
import { h, show } from './dom.js';
import { mappingField } from './fields.js';
import { isSame } from './inputs.js';
import { Refusal, request } from './requests.js';
import { Signs, hasMasks } from './secrets.js';
import { currentDocument, post, query } from './session.js';

/** The value at a path of the API, in which an entry of a list is its name or its index. */
export const valueAt = (tree, path) => path.reduce((value, step) =>
  Array.isArray(value) && typeof step === 'string' ? value.find(entry => `${entry.name ?? entry.id ?? entry}` === step) : value?.[step], tree);

export const REBASED = 'the form now has their version, with those of your changes that still apply: check it, and save again';

export class Draft {
  /** Begins a form for the value at `path`, on the newest cluster.yaml. */
  static async open(path) {
    const [declarations, { revision, tree }] = await Promise.all([request('/api/keys'), currentDocument()]);
    return Object.assign(new Draft(), { path, revision, tree, declarations });
  }

  /** The place for the result of `tryOut`. */
  result = h('div', { role: 'status' });

  /** A field that depends on others may set `onInput`. */
  build(mapping, pairs, context) {
    this.field = mappingField(mapping, pairs, { declarations: this.declarations, signs: new Signs(pairs), ...context });
    const onInput = () => {
      // The result says nothing about other values.
      show(this.result);
      this.onInput?.();
    };
    for (const type of ['input', 'change']) this.field.node.addEventListener(type, onInput);
    onInput();
    return this.field.node;
  }

  #body(changes, more) {
    const missing = this.field.missing(), fault = missing ? { reason: 'this is required', path: [missing] } : this.field.fault();
    if (fault) throw new Refusal(422, { reason: fault.reason, path: [...this.path, ...fault.path] });
    if (this.isRemoved && hasMasks(this.field.read())) throw new Refusal(422, { reason: 'the stored secrets were removed with the entry: enter each of them again' });
    return { base: this.revision, changes, shown: this.shown, ...more };
  }

  save(changes, more) {
    return post('/edit', this.#body(changes, more));
  }

  /** Probes a check or tests a contact with `changes`, without saving them. */
  probe(changes, more) {
    return query('/probe', this.#body(changes, more));
  }

  /** Shows what `describe` makes of the answer to `probe`. */
  async tryOut(changes, more, describe) {
    const tried = this.field.read();
    show(this.result);
    const answer = await this.probe(changes, more);
    show(this.result, isSame(tried, this.field.read()) ? describe(answer) : h('p.warning', 'You have changed the form meanwhile, so try again.'));
    this.result.scrollIntoView({ block: 'center' });
  }

  fail(path, message, isConflict) {
    const isOwn = this.path.every((step, index) => step === path[index] || index === 1 && [this.field.read().name, this.newName].includes(path[1]));
    return isOwn && this.field.fail(path.slice(this.path.length), message, isConflict);
  }

  /** Shows an error at its field. Resolves to whether there is one. */
  place = async error => {
    if (error.body?.conflicts) return this.showConflicts(error.body);
    return Boolean(error.body?.path) && this.fail(error.body.path, explain(error));
  };

  /** Shows what others have changed up to `revision`, so that the next request may replace it. */
  async showConflicts({ conflicts, revision }) {
    this.tree = (await query('/revision', { revision })).tree;
    const removal = conflicts.find(conflict => conflict.is_removed && isSame(conflict.path, this.path));
    if (removal) {
      Object.assign(this, { revision, isRemoved: true, shown: undefined, newName: undefined });
      const steps = hasMasks(this.field.read()) ? 'its secrets were removed with it: enter them, and save again' : 'save again';
      throw new Refusal(409, { reason: removal.reason, hint: `${steps} to add it anew` });
    }

    this.shown = { revision, paths: conflicts.map(conflict => conflict.path) };
    const isRebased = conflicts.some(conflict => conflict.has_other_kind), { length } = conflicts;
    const others = conflicts.flatMap(({ path, reason, new_name: newName, has_other_kind: hasOtherKind }) => {
      this.newName = newName ?? this.newName;
      if (newName) return `${asSentence(reason)} Save again to make your changes there.`;
      if (hasOtherKind) return `${asSentence(reason)} ${asSentence(REBASED)}`;
      const text = `${asSentence(reason)} Save again to replace that.${length > 1 ? ` This form has ${length} conflicts, so look at the others first.` : ''}`;
      return this.fail(path, text, true) || isRebased ? [] : `At \`${path.join('.')}\`: ${text}`;
    });
    if (isRebased) {
      Object.assign(this, { revision, shown: undefined, path: [this.path[0], this.newName ?? this.path[1]] });
      this.field.rebase(valueAt(this.tree, this.path));
    }
    if (others.length) throw new Refusal(409, { reason: others.join(' ') });
    return true;
  }
}
