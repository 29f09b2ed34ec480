// Forms that are generated from the declarations of the keys of cluster.yaml.
//
// A field has its `node`, and `read()` for its value. `changes(path)` lists the edits of only those
// keys that the user has changed, so that comments and the edits of others stay. `fail(path,
// message)` shows an error at the field with that path, and returns whether there is one.

import { withCode } from './dialog.js';
import { h } from './dom.js';
import { isFile, labelOf, labelled, select, valueField } from './inputs.js';

/** Keys that are shown at once, as are those that are required or have a value. */
const COMMON = ['name', 'group', 'every', 'public', 'grace', 'checks'];
const LOGIN = ['user', 'password'];

const isEmpty = value => value === undefined || value === null;

function fieldFor(key, value, context, isTarget) {
  const mapping = context.declarations[key.mapping], label = isTarget ? targetLabel(key) : labelOf(key.name);
  const isWhole = value?.constructor === Object && !isFile(value);
  if (!mapping || key.shape !== 'one' || !isEmpty(value) && !isWhole && !mapping.shorthand) {
    return valueField(key, value, label, context.suggestions[key.name]);
  }
  const { shorthand, keys } = mapping, pairs = isWhole ? value : isEmpty(value) ? {} : { [shorthand]: value };
  const isCommon = own => !isTarget || own.required || own.name === shorthand || key.name === 'email' && LOGIN.includes(own.name);
  const inner = mappingField({ keys, kinds: [] }, pairs, { ...context, isCommon, extra: null, more: `Options of ${label}` });
  const read = () => {
    const found = inner.read(), names = Object.keys(found);
    return !names.length ? undefined : !isWhole && names.join() === shorthand ? found[shorthand] : found;
  };
  const changes = path => {
    const own = inner.changes(path);
    return own.length && !(isWhole && read()) ? [{ path, set: read() }] : own;
  };
  const fail = (path, message) => inner.fail(path, message) || inner.fail([shorthand ?? keys[0].name], message);
  return { node: h('fieldset', h('legend', label), h('small', withCode(key.means)), inner.node), read, changes, fail };
}

function targetLabel(key) {
  if (key.mapping || key.label) return labelOf(key.name);
  return /^a URL/.test(key.takes) ? 'URL' : key.name === 'beat' ? 'Period' : 'Target';
}

/** Fields that are folded away under `title`. */
function folded(title, nodes) {
  return nodes.length > 0 && h('details', h('summary', title), h('div.fields', nodes));
}

/**
 * A field for a mapping with the values `pairs`. `context` has the `declarations` of all mappings,
 * `suggestions` by key, and may have `examples` to begin with, and `extra` content.
 */
export function mappingField({ keys, kinds }, pairs, context) {
  const { isCommon = key => key.required || COMMON.includes(key.name), more = 'More options' } = context;
  const initial = kinds.find(kind => kind.key.name in pairs) ?? kinds[0];
  const chooser = initial && select(kinds.map(({ key }) => [key.name, key.label ?? labelOf(key.name)]), initial.key.name);
  const head = h('div.fields'), rest = h('div.fields');
  // A field keeps what was typed while another kind is chosen.
  const made = new Map();
  let fields, atFirst = null;

  function field(key, isTarget) {
    const id = key.name + key.means;
    // `tls` is a kind of check, and also an option of another kind: only one of them has the value.
    const value = (atFirst ? undefined : pairs[key.name]) ?? context.examples?.[key.name];
    if (!made.has(id)) made.set(id, fieldFor(key, value, context, isTarget));
    return made.get(id);
  }

  function arrange() {
    const kind = kinds[chooser?.selectedIndex], options = kind?.options ?? [];
    const all = [...kind ? [kind.key] : [], ...options, ...keys].filter(key => key.name !== 'was');
    const placeOf = key => kind && key.name === 'name' ? 'head'
      : key === kind?.key || isCommon(key) || !isEmpty(pairs[key.name]) || context.examples?.[key.name] ? 'open'
        : options.includes(key) ? 'options' : 'more';
    fields = new Map(all.map(key => [key.name, field(key, key === kind?.key)]));
    const nodes = place => all.filter(key => placeOf(key) === place).map(key => fields.get(key.name).node);
    head.replaceChildren(...nodes('head'));
    rest.replaceChildren(h('div.fields', nodes('open'), context.extra,
      folded(`Options of ${chooser?.selectedOptions[0].text}`, nodes('options')), folded(more, nodes('more'))));
  }

  arrange();
  atFirst = fields;
  if (chooser) chooser.onchange = arrange;
  const left = () => [...atFirst.keys()].filter(name => name in pairs && fields.get(name) !== atFirst.get(name));
  const read = () => Object.fromEntries([...fields].map(([name, own]) => [name, own.read()]).filter(([, value]) => value !== undefined));
  return {
    node: h('div.fields', head, chooser && labelled('Kind', chooser).node, rest),
    read,
    changes: path => [...left().map(name => ({ path: [...path, name] })), ...[...fields].flatMap(([name, own]) => own.changes([...path, name]))],
    fail: ([name, ...within], message) => fields.get(name)?.fail(within, message),
    /** The first key that must have a value and has none. */
    missing: () => [...keys.filter(key => key.required).map(key => key.name), chooser?.value].find(name => name && !(name in read())),
  };
}
