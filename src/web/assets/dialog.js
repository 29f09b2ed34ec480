// Forms that send a request, the dialog around them, and the message about an outcome.

import { byId, h, show } from './dom.js';
import { sentence } from './format.js';
import { button } from './parts.js';
import { Refusal } from './requests.js';
import { refresh, store } from './store.js';

const TOAST_MS = 6000;

let toastTimer;

/** Text in which backticks enclose keys, values and commands. */
export const withCode = text => text.split('`').map((part, index) => index % 2 ? h('code', part) : part);

const isNode = word => store.status?.ranking.nodes.some(node => node.id === word);

/** A clause of the node as a sentence. The name of a file or of a node keeps its case. */
export const asSentence = part => (/^[\w-]+\./.test(part) || isNode(part.split(/[ :,]/)[0]) ? part : sentence(part)).replace(/\.?$/, '.');

/** A list of clauses of the node, or nothing if there are none. */
export const sentences = clauses => clauses.length > 0 && h('ul.effects', clauses.map(clause => h('li', withCode(asSentence(clause)))));

export function explain(error) {
  if (!(error instanceof Refusal)) {
    return `The node did not answer (${error.message}). Check whether the change was made before you try again.`;
  }
  return [error.message, error.body.hint].filter(Boolean).map(asSentence).join(' ');
}

/** Reports an outcome. A failure stays until it is dismissed. */
export function toast(text, state = 'up') {
  const hide = () => show(byId('toast'));
  clearTimeout(toastTimer);
  show(byId('toast'), h('p', { 'data-state': state }, h('span', withCode(text)), state === 'down' && button('Dismiss', hide)));
  if (state !== 'down') toastTimer = setTimeout(hide, TOAST_MS);
}

/** The labels of the buttons whose work has not ended. */
const busy = new Set();

/** A button that runs `work`, and reports the text that it returns. `about` tells equal labels apart. */
export function action(label, work, { about, isPrimary } = {}) {
  const name = about ? `${label}: ${about}` : label;
  const run = async ({ currentTarget }) => {
    if (busy.has(name)) return;
    busy.add(name);
    currentTarget.setAttribute('aria-busy', 'true');
    try {
      const outcome = await work();
      if (outcome) toast(outcome);
    } catch (error) {
      toast(explain(error), 'down');
    }
    busy.delete(name);
    refresh();
  };
  return button(label, run, { class: isPrimary && 'primary', 'aria-label': about && name, 'aria-busy': busy.has(name) && 'true' });
}

/**
 * A form with a button for each of `buttons`, which maps labels to functions; Enter chooses the
 * first. `place` may show an error at its field, and returns whether it did. It may also reject with an error to show instead.
 */
export function form(content, buttons, { place, more } = {}) {
  const problem = h('p.problem', { role: 'alert', tabindex: -1 });
  const submit = async event => {
    event.preventDefault();
    const { currentTarget } = event;
    // A script, such as a password manager, may submit the form without a button.
    const submitter = event.submitter ?? currentTarget.querySelector(':scope > .buttons > .primary');
    if (!submitter || currentTarget.querySelector('[aria-busy]')) return;
    submitter.setAttribute('aria-busy', 'true');
    for (const old of currentTarget.querySelectorAll('.problem')) show(old);
    for (const old of currentTarget.querySelectorAll('[aria-invalid]')) old.removeAttribute('aria-invalid');
    try {
      await buttons[submitter.textContent]();
    } catch (error) {
      const unplaced = await Promise.resolve(place?.(error)).then(isPlaced => !isPlaced && error, other => other);
      if (unplaced) {
        show(problem, withCode(explain(unplaced)));
        problem.scrollIntoView({ block: 'center' });
      }
    }
    submitter.removeAttribute('aria-busy');
  };
  return h('form', { onsubmit: submit, novalidate: true }, content, problem,
    h('div.controls.buttons', Object.keys(buttons).map((label, index) => h(index ? 'button' : 'button.primary', label)), more));
}

const close = () => byId('dialog').close();

// A closed dialog keeps no password or token. The event comes late, so another form may be open by then.
byId('dialog').addEventListener('close', ({ target }) => target.open || target.replaceChildren());

/** Shows `form` in the dialog. A button that returns a text has done the job, and closes it. */
export function openDialog(title, content, buttons = {}, place) {
  const closing = work => async () => {
    const outcome = await work();
    if (!outcome) return;
    close();
    toast(outcome);
    refresh();
  };
  const all = Object.fromEntries(Object.entries(buttons).map(([label, work]) => [label, closing(work)]));
  const more = button(Object.keys(buttons).length ? 'Cancel' : 'Close', close);
  byId('dialog').replaceChildren(h('h2', { id: 'dialog-title' }, title), form(content, all, { place, more }));
  if (!byId('dialog').open) byId('dialog').showModal();
  // The browser has scrolled to the control with the focus, which may lie below a long text.
  byId('dialog').scrollTop = 0;
}

/** A button that asks before it runs `work`. */
export const confirmed = (label, about, consequence, work) =>
  action(label, () => openDialog(`${label}: ${about}`, [consequence].flat().map(part => typeof part === 'string' ? h('p', part) : part), { [label]: work }), { about });
