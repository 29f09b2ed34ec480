// Small elements that several views use, of the status page and of the public page.

import { byId, h, show } from './dom.js';
import { abridged, instant, joined, latency, moment } from './format.js';

export const pill = (state, words = state) => h('span.pill', { 'data-state': state }, words);

export const button = (label, onclick, attributes) =>
  h('button', { type: 'button', key: label, onclick, ...attributes }, label);

/** Buttons of which one is pressed. `labels` maps each value to its label. */
export const switcher = (name, labels, chosen, choose) => h('div.switcher', { role: 'group', 'aria-label': name },
  Object.entries(labels).map(([value, label]) => button(label, () => choose(value), { 'aria-pressed': `${value === chosen}` })));

/** A box with a heading, and with `controls` beside that. */
export const panel = (title, content, controls) =>
  h('section', { key: title }, h('div.heading', h('h2', title), h('div.controls', controls)), content);

/** A panel with a list; nothing if that is empty. */
export const listPanel = (title, items, controls) => items.length > 0 && panel(title, h('ul.entries', items), controls);

/** Terms with their values, without those that have none. */
export const facts = (pairs, kind = 'facts') => h(`dl.${kind}`,
  Object.entries(pairs).map(([term, value]) => value && h('div', { key: term }, h('dt', term), h('dd', value))));

/** The remedy of a finding. */
export const adviceLine = advice => advice && h('p', `→ ${advice}`);

/** One probe, with its time if it has one, and with `mark` for its outcome. */
export const markedProbe = (probe, mark) => h('li', probe.time && h('time', instant(probe.time)),
  h('b', probe.node), mark,
  h('span.soft', joined(probe.latency_us && `took ${latency(probe.latency_us)}`, probe.reason)));

export const probeEntry = probe => markedProbe(probe, probe.no_vote ? pill('paused', 'no vote') : pill(probe.outcome));

/** What each node has found, and why the failures of some do not count. */
export function probeList(probes) {
  const outsiders = probes.filter(probe => probe.no_vote).map(probe => probe.node);
  return [
    h('ul.probes', probes.map(probeEntry)),
    outsiders.length > 0 && h('small', `The target has never answered ${abridged(outsiders)}. `,
      'A node gets its vote with the first answer. Until then, its failures do not count and cause no alert.'),
  ];
}

/** Steps of the form [time, state, content], in the order of their times. */
export const timeline = steps => h('ol.steps', steps.filter(([time]) => time)
  .sort(([one], [other]) => Date.parse(one) - Date.parse(other))
  .map(([time, state, content]) => h('li', { 'data-state': state }, h('time', moment(time)), ' ', content)));

/** The notes that were posted during an incident, oldest first. */
export const notesOf = ({ number }, notes) => notes.filter(note => note.incident === number).reverse();

export const noteStep = note => [note.time, 'maintenance', h('span.lines', note.text)];

/** Only operators are told the `pages` that show a note. */
export const noteText = ({ text, check, time, pages }) => h('div', h('p.lines', text),
  h('small', joined(check, moment(time), pages && (pages.length ? `on ${abridged(pages)}` : 'not public'))));

/** Sets the headline, and gives the icon of the tab its colour. */
export function announce(state, text) {
  const summary = byId('summary');
  show(summary, text && h('span', text));
  if (summary.dataset.state === state) return;
  summary.dataset.state = state;
  const circle = `<circle r="7" fill="${getComputedStyle(summary).color}"/>`;
  byId('icon').href = `data:image/svg+xml,<svg xmlns="http://www.w3.org/2000/svg" viewBox="-8 -8 16 16">${circle}</svg>`;
}

/** Marks all that the page shows as outdated, for that reason; without one, as current. */
export function markStale(reason) {
  show(byId('gone'), reason);
  document.body.classList.toggle('stale', Boolean(reason));
}
