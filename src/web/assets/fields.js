// Forms that are generated from the declarations of the keys of cluster.yaml.
//
// A field has its `node`, and `read()` for its value. `changes(path)` lists the edits of only those
// keys that the user has changed, so that comments and the edits of others stay. `fail(path,
// message)` shows an error at the field with that path, and returns whether there is one.

import { withCode } from './dialog.js';
import { h } from './dom.js';
import { isFile, isMapping, labelOf, labelled, select, valueField } from './inputs.js';

/** Keys that are shown at once, as are those that are required or have a value. */
const COMMON = ['name', 'group', 'every', 'public', 'grace', 'token', 'notify'];
/** Keys that come before the choice of the kind. */
const HEADING = ['name', 'title'];
const LOGIN = ['user', 'password'];

const isEmpty = value => value === undefined || value === null;

function fieldFor(key, value, context, isTarget) {
  if (context.makers?.[key.name]) return context.makers[key.name](key, value);
  const mapping = context.declarations[key.mapping], label = isTarget && key.target || labelOf(key);
  const isWhole = isMapping(value) && !isFile(value);
  if (!mapping || key.shape !== 'one' || !isEmpty(value) && !isWhole && !mapping.shorthand) {
    return valueField(key, value, label, context.suggestions?.[key.name]);
  }
  const { shorthand, keys } = mapping, pairs = isWhole ? value : isEmpty(value) ? {} : { [shorthand]: value };
  const isCommon = own => !isTarget && isEmpty(value) || own.required || own.name === shorthand || key.name === 'email' && LOGIN.includes(own.name);
  const { declarations, stored } = context;
  const inner = mappingField({ keys, kinds: [] }, pairs, { declarations, stored, isCommon, more: isTarget ? `More ${label} settings` : 'More' });
  const read = () => {
    const found = inner.read(), names = Object.keys(found);
    return !names.length ? undefined : !isWhole && names.join() === shorthand ? found[shorthand] : found;
  };
  const changes = path => {
    const own = inner.changes(path);
    // Only a value in its short form is replaced as a whole. Others may be filling other keys of the mapping.
    const isShort = isEmpty(stored(path)) ? isTarget : !isMapping(stored(path)) || isFile(stored(path));
    return own.length && isShort ? [{ path, set: read() }] : own;
  };
  const fail = (path, message) => inner.fail(path, message) || inner.fail([shorthand ?? keys[0].name], message);
  return { node: h('fieldset', h('legend', label), h('small', withCode(key.help ?? key.means)), inner.node), read, changes, fail, offer: inner.offer };
}

/** Fields that are folded away under `title`. */
function folded(title, nodes) {
  return nodes.length > 0 && h('details', h('summary', title), h('div.fields', nodes));
}

/**
 * A field for a mapping with the values `pairs`. `context` has the `declarations` of all mappings,
 * and `stored(path)` for a value in cluster.yaml. By the name of a key, it may have `makers` of special
 * fields, `suggestions`, and `examples` to begin with. `extra` is further content.
 */
export function mappingField({ keys, kinds }, pairs, context) {
  const { isCommon = key => key.required || COMMON.includes(key.name), more = 'More options', kindLabel = 'Kind' } = context;
  const initial = kinds.find(kind => kind.key.name in pairs) ?? kinds[0];
  const chooser = initial && select(kinds.map(({ key }) => [key.name, labelOf(key)]), initial.key.name);
  const head = h('div.fields'), rest = h('div.fields');
  // A field keeps what was typed while another kind is chosen.
  const made = new Map();
  let fields, labels, atFirst = null;

  function field(key, isTarget) {
    const id = key.name + key.means;
    // `tls` is a kind of check, and also an option of another kind: only one of them has the value.
    const value = (atFirst ? undefined : pairs[key.name]) ?? context.examples?.[key.name];
    if (!made.has(id)) made.set(id, fieldFor(key, value, context, isTarget));
    return made.get(id);
  }

  function arrange() {
    const kind = kinds[chooser?.selectedIndex], options = kind?.options ?? [];
    const all = [...kind ? [kind.key] : [], ...options, ...keys].filter(key => key.name !== 'was' && !kind?.excluded?.includes(key.name));
    const placeOf = key => kind && HEADING.includes(key.name) ? 'head'
      : key === kind?.key || isCommon(key) || !isEmpty(pairs[key.name]) || context.examples?.[key.name] ? 'open'
        : options.includes(key) ? 'options' : 'more';
    fields = new Map(all.map(key => [key.name, field(key, key === kind?.key)]));
    labels = new Map(all.map(key => [`\`${key.name}\``, `“${key.target ?? labelOf(key)}”`]));
    if (kind?.conditions) fields.get('expect')?.offer?.(kind.conditions);
    const nodes = place => all.filter(key => placeOf(key) === place).map(key => fields.get(key.name).node);
    head.replaceChildren(...nodes('head'));
    rest.replaceChildren(h('div.fields', nodes('open'), context.extra,
      folded(`${chooser?.selectedOptions[0].text} options`, nodes('options')), folded(more, nodes('more'))));
  }

  arrange();
  atFirst = fields;
  if (chooser) chooser.onchange = arrange;
  const left = () => [...atFirst.keys()].filter(name => name in pairs && fields.get(name) !== atFirst.get(name));
  const read = () => Object.fromEntries([...fields].map(([name, own]) => [name, own.read()]).filter(([, value]) => value !== undefined));
  // The node's errors name keys. One that does not name its own key may quote the name of an entry instead.
  const withLabels = (message, name) => message.includes(`\`${name}\``) ? message.replace(/`[^`]*`/g, code => labels.get(code) ?? code) : message;
  return {
    node: h('div.fields', head, chooser && labelled(kindLabel, chooser).node, rest),
    read,
    changes: path => [...left().map(name => ({ path: [...path, name] })), ...[...fields].flatMap(([name, own]) => own.changes([...path, name]))],
    fail: ([name, ...within], message) => fields.get(name)?.fail(within, withLabels(message, name)),
    /** Hides the empty fields that are not among `names`. */
    offer: names => fields.forEach((own, name) => own.node.hidden = !names.includes(name) && own.read() === undefined),
    /** The first key that must have a value and has none. */
    missing: () => [...keys.filter(key => key.required).map(key => key.name), chooser?.value].find(name => name && !(name in read())),
  };
}
