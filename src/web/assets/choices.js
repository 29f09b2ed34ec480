// Fields in which names are chosen from those that cluster.yaml has: checks, groups, nodes, contacts.

import { h } from './dom.js';
import { labelOf, labelled, select, wholeField } from './inputs.js';

/** A longer list scrolls, and has a search. */
const BOXES_IN_VIEW = 12;

export const listOf = value => [value ?? []].flat();
export const textsOf = value => listOf(value).map(String);
export const namesOf = entries => listOf(entries).map(entry => `${entry.name}`);
/** A switch of cluster.yaml, which may be spelled `yes` or `on`; undefined if it is not set. */
export const switchOf = value => `${value ?? ''}` ? /^(true|yes|on)$/i.test(value) : undefined;
export const groupsOf = tree => [...new Set(listOf(tree.checks).flatMap(check => textsOf(check.group)))];

/** A check box for each of `names`, under one label. `ticked()` lists the chosen names. */
export function boxes(label, help, names, chosen, { remarkOn, extra } = {}) {
  const isLong = names.length > BOXES_IN_VIEW, all = [...new Set(isLong ? [...chosen, ...names] : [...names, ...chosen])];
  const inputs = all.map(name => h('input', { type: 'checkbox', checked: chosen.includes(name) }));
  const rows = all.map((name, index) => h('div', h('label', inputs[index], name), h('small', remarkOn?.(name))));
  const oninput = ({ target }) => rows.forEach((row, index) => row.hidden = !all[index].toLowerCase().includes(target.value.toLowerCase()));
  const group = h('div', { role: 'group', tabindex: -1 },
    isLong && h('input', { type: 'search', placeholder: 'Search', 'aria-label': `Search: ${label}`, oninput, onkeydown: event => event.key !== 'Enter' }),
    h('div.boxes', rows.length ? rows : h('span.soft', 'There are none yet.')));
  return { ...labelled(label, group, help, extra), ticked: () => all.filter((_, index) => inputs[index].checked) };
}

/** Makes the field for a list of some of `names`. */
export const someOf = names => (key, value) => {
  const group = boxes(labelOf(key), key.help ?? key.means, names, textsOf(value));
  return wholeField(group, value, () => group.ticked().length ? group.ticked() : undefined);
};

/** Makes the field for one of `names`. */
export const oneOf = names => (key, value) => {
  const options = [...new Set([...names, ...textsOf(value)])].map(name => [name, name]);
  const choice = labelled(labelOf(key), select([['', 'None'], ...options], `${value ?? ''}`), key.help ?? key.means);
  return wholeField(choice, value, () => choice.input.value || undefined);
};

/** The field for the `public` of a check where groups have pages. An empty box would not mean that it is hidden. */
export function visibilityField(key, value) {
  const options = [['', 'Only if its group has a page'], ['true', 'Yes'], ['false', 'No']];
  const chosen = `${switchOf(value) ?? ''}`;
  const choice = labelled(labelOf(key), select(options, chosen), `${key.help} If its group has a page, no other page shows it.`);
  return wholeField(choice, value, () => choice.input.value ? choice.input.value === 'true' : undefined);
}

/** Makes the field for the `notify` of a check. Its boxes show who is alerted, however the list is written. */
export const contactsOf = tree => (key, value) => {
  const names = namesOf(tree.contacts), defaults = textsOf(tree.notify), items = textsOf(value);
  const replaces = value?.length === 0 || items.some(item => names.includes(item));
  const alerted = replaces ? items : names.filter(name => items.includes(`+${name}`) || defaults.includes(name) && !items.includes(`-${name}`));
  const paused = namesOf(listOf(tree.contacts).filter(contact => contact.paused === true));
  const remarkOn = name => paused.includes(name) ? 'paused' : defaults.includes(name) && 'default';
  const extra = h('p.warning', 'Nobody is alerted about this check.');
  const group = boxes(labelOf(key), !replaces && defaults.length > 0 && key.help, names, alerted, { remarkOn, extra });
  const warn = () => extra.hidden = group.ticked().some(name => !paused.includes(name));
  group.input.addEventListener('change', warn);
  warn();
  return wholeField(group, value, () => {
    const ticked = group.ticked(), added = ticked.filter(name => !defaults.includes(name));
    if (!defaults.length || !defaults.every(name => ticked.includes(name))) return ticked;
    return added.length ? added.map(name => `+${name}`) : undefined;
  });
};
