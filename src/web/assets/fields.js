// Forms that are generated from the declarations of the keys of cluster.yaml.
//
// A field has its `node`, and `read()` for its value. `changes(path)` lists the edits of only those
// keys that the user has changed, so that comments and the edits of others stay. `fail(path,
// message, isConflict)` shows an error at the field with that path, and returns whether there is one.
// A field may have `fault()`, which returns the `path` and the `reason` of a value that cannot be sent.

import { withCode } from './dialog.js';
import { h } from './dom.js';
import { isFile, isMapping, labelOf, labelled, select, valueField } from './inputs.js';

/** Keys that are shown at once, as are those that are required or have a value. */
const COMMON = ['name', 'group', 'every', 'public', 'grace', 'token', 'notify'];
/** Keys that come before the choice of the kind. */
const HEADING = ['name', 'title'];
const LOGIN = ['user', 'password'];

const isEmpty = value => value === undefined || value === null;
const idOf = key => key.name + key.means;

function fieldFor(key, value, context, isTarget) {
  if (context.makers?.[key.name]) return context.makers[key.name](key, value, context);
  const mapping = context.declarations[key.mapping], label = isTarget && key.target || labelOf(key);
  const isWhole = isMapping(value) && !isFile(value);
  if (!mapping || key.shape !== 'one' || !isEmpty(value) && !isWhole && !mapping.shorthand) {
    return valueField(key, value, label, context);
  }
  const { shorthand, keys } = mapping, pairs = isWhole ? value : isEmpty(value) ? {} : { [shorthand]: value };
  const isCommon = own => !isTarget && isEmpty(value) || own.required || own.name === shorthand || key.name === 'email' && LOGIN.includes(own.name);
  const { declarations, signs } = context;
  const inner = mappingField({ keys, kinds: [] }, pairs, { declarations, signs, isCommon, more: isTarget ? `More ${label} settings` : 'More' });
  const read = () => {
    const found = inner.read(), names = Object.keys(found);
    // The short form of `expect` may mean another key: `2xx` is a status there.
    return !names.length ? undefined : isTarget && !isWhole && names.join() === shorthand ? found[shorthand] : found;
  };
  const changes = path => {
    const own = inner.changes(path);
    // Only the target of a new kind is set as a whole. Otherwise others may be changing other keys of the mapping.
    return own.length && isTarget && isEmpty(value) ? [{ path, set: read() }] : own;
  };
  const fail = (path, message, isConflict) => inner.fail(path, message, isConflict) || inner.fail([shorthand ?? keys[0].name], message);
  return { node: h('fieldset', h('legend', label), h('small', withCode(key.help ?? key.means)), inner.node), read, changes, fail, offer: inner.offer, fault: inner.fault };
}

/** Fields that are folded away under `title`. */
function folded(title, nodes) {
  return nodes.length > 0 && h('details', h('summary', title), h('div.fields', nodes));
}

/** The part of the form in which the field of `key` stands. */
function placeOf(key, kind, hasValue, { isCommon = own => own.required || COMMON.includes(own.name), examples }) {
  if (kind && HEADING.includes(key.name)) return 'head';
  if (key === kind?.key || isCommon(key) || hasValue || examples?.[key.name]) return 'open';
  return kind?.options.includes(key) ? 'options' : 'more';
}

/** The first fault among `fields`, which maps names to fields. */
function firstFault(fields) {
  const [name, field] = [...fields].find(([, own]) => own.fault?.()) ?? [], fault = field?.fault();
  return fault && { ...fault, path: [name, ...fault.path] };
}

/** The node's errors name keys. One that does not name its own key may quote the name of an entry instead. */
const withLabels = (message, name, labels) => message.includes(`\`${name}\``) ? message.replace(/`[^`]*`/g, code => labels.get(code) ?? code) : message;

/**
 * A field for a mapping with the values `pairs`. `context` has the `declarations` of all mappings,
 * and the `signs` of the form's secrets. By the name of a key, it may have `makers` of special
 * fields, `suggestions`, and `examples` to begin with. `extra` is further content.
 */
export function mappingField({ keys, kinds }, pairs, context) {
  const { more = 'More options', kindLabel = 'Kind' } = context;
  const storedKind = () => (kinds.find(kind => kind.key.name in pairs) ?? kinds[0]).key;
  const chooser = kinds[0] && select(kinds.map(({ key }) => [key.name, labelOf(key)]));
  const head = h('div.fields'), rest = h('div.fields');
  // A field keeps what was typed while another kind is chosen.
  const made = new Map();
  let fields, labels, atFirst;

  function field(key, isTarget) {
    // `tls` is a kind of check, and also an option of another kind: only one of them has the value.
    const value = (atFirst ? undefined : pairs[key.name]) ?? context.examples?.[key.name];
    if (!made.has(idOf(key))) made.set(idOf(key), fieldFor(key, value, context, isTarget));
    return made.get(idOf(key));
  }

  function arrange() {
    const kind = kinds[chooser?.selectedIndex];
    const all = [...kind ? [kind.key, ...kind.options] : [], ...keys].filter(key => key.name !== 'was' && !kind?.excluded?.includes(key.name));
    fields = new Map(all.map(key => [key.name, field(key, key === kind?.key)]));
    labels = new Map(all.map(key => [`\`${key.name}\``, `“${key.target ?? labelOf(key)}”`]));
    if (kind?.conditions) fields.get('expect')?.offer?.(kind.conditions);
    const hasValue = ({ name }) => !isEmpty(pairs[name] ?? fields.get(name).read());
    const nodes = place => all.filter(key => placeOf(key, kind, hasValue(key), context) === place).map(key => fields.get(key.name).node);
    head.replaceChildren(...nodes('head'));
    rest.replaceChildren(h('div.fields', nodes('open'), context.extra, folded(`${kind?.key.label} options`, nodes('options')), folded(more, nodes('more'))));
  }

  function begin() {
    if (chooser) Object.assign(chooser, { value: storedKind().name, onchange: arrange });
    atFirst = null;
    arrange();
    atFirst = fields;
  }

  /** Continues with the values `newest`, which may be of another kind. The fields that the user has changed stay, and so does a kind that the user has chosen. */
  function rebase(newest) {
    const chosen = chooser.value, former = storedKind();
    pairs = newest;
    made.forEach((own, id) => (id === idOf(former) && former !== storedKind() || !own.changes([]).length) && made.delete(id));
    begin();
    if (chosen !== former.name) Object.assign(chooser, { value: chosen }).onchange();
  }

  begin();
  const left = () => [...atFirst.keys()].filter(name => name in pairs && fields.get(name) !== atFirst.get(name));
  const read = () => Object.fromEntries([...fields].map(([name, own]) => [name, own.read()]).filter(([, value]) => value !== undefined));
  return {
    node: h('div.fields', head, chooser && labelled(kindLabel, chooser).node, rest),
    read,
    rebase,
    fault: () => firstFault(fields),
    changes: path => [...left().map(name => ({ path: [...path, name] })), ...[...fields].flatMap(([name, own]) => own.changes([...path, name]))],
    fail: ([name, ...within], message, isConflict) => fields.get(name)?.fail(within, withLabels(message, name, labels), isConflict),
    /** Hides the empty fields that are not among `names`. */
    offer: names => fields.forEach((own, name) => own.node.hidden = !names.includes(name) && own.read() === undefined),
    /** The first key that must have a value and has none. */
    missing: () => [...keys.filter(key => key.required).map(key => key.name), chooser?.value].find(name => name && !(name in read())),
  };
}
