// Forms that send a request, the dialog around them, and the message about an outcome.

import { byId, h, show, topDialog } from './dom.js';
import { sentence, withLocalTimes } from './format.js';
import { button } from './parts.js';
import { Refusal } from './requests.js';
import { refresh, store } from './store.js';

const TOAST_MS = 6000;

const main = document.querySelector('main'), toastBox = byId('toast');

let toastTimer;

/** Ends the work of a dialog that the operator has closed before that work changed anything. */
export const CANCELLED = new Refusal(409, { reason: 'the dialog was closed' });

/** Waits for the `answer` to a request that changes nothing. If its dialog is closed by then, the requests that would follow are not sent. */
export function unlessCancelled(answer) {
  const dialog = topDialog();
  return answer.finally(() => {
    if (dialog && !dialog.open) throw CANCELLED;
  });
}

/** Text in which backticks enclose keys, values and commands. */
export const withCode = text => text.split('`').map((part, index) => index % 2 ? h('code', part) : part);

const isNode = word => store.status?.ranking.nodes.some(node => node.id === word);

/** A clause of the node as a sentence. The name of a file or of a node keeps its case. */
export const asSentence = part =>
  withLocalTimes(/^[\w-]+\./.test(part) || isNode(part.split(/[ :,]/)[0]) ? part : sentence(part)).replace(/(?<![.?])$/, '.');

/** A list of clauses of the node, or nothing if there are none. */
export const sentences = clauses => clauses.length > 0 && h('ul.effects', clauses.map(clause => h('li', withCode(asSentence(clause)))));

export function explain(error) {
  if (!(error instanceof Refusal)) {
    return `The node did not answer (${error.message}). Check whether the change was made before you try again.`;
  }
  return [error.message, error.body.hint].filter(Boolean).map(asSentence).join(' ');
}

/** A dialog covers all that is outside of it. */
function raiseToast() {
  const parent = topDialog() ?? main;
  if (toastBox.parentNode !== parent) parent.append(toastBox);
}

/** Reports an outcome. A failure stays until it is dismissed. */
export function toast(text, state = 'up') {
  const hide = () => show(toastBox);
  clearTimeout(toastTimer);
  raiseToast();
  show(toastBox, h('p', { 'data-state': state }, h('span', withCode(text)), state === 'down' && button('Dismiss', hide)));
  if (state !== 'down') toastTimer = setTimeout(hide, TOAST_MS);
}

/** Deals with the outcome of a button: a text is shown, and a function is the next step. */
async function report(outcome) {
  if (typeof outcome === 'function') await report(await outcome());
  else if (typeof outcome === 'string') toast(outcome);
}

/** The labels of the buttons whose work has not ended. */
const busy = new Set();

/** A button that runs `work`, and reports its outcome. `about` tells equal labels apart. */
export function action(label, work, { about, isPrimary } = {}) {
  const name = about ? `${label}: ${about}` : label;
  const run = async ({ currentTarget }) => {
    if (busy.has(name)) return;
    busy.add(name);
    currentTarget.setAttribute('aria-busy', 'true');
    try {
      await report(await work());
    } catch (error) {
      if (error !== CANCELLED) toast(explain(error), 'down');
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

/**
 * Shows `form` in a dialog above all others, and returns that dialog. Each of `buttons` gets the dialog.
 * A button that returns an outcome has done the job, and closes it. If the operator has closed the dialog
 * meanwhile, the outcome or the error is still reported.
 */
export function openDialog(title, content, buttons = {}, place) {
  const dialog = h('dialog', { 'aria-label': title });
  const closing = work => async () => {
    let hasTyped = false;
    dialog.oninput = () => hasTyped = true;
    try {
      const outcome = await work(dialog);
      if (!outcome) return;
      dialog.close();
      if (hasTyped && typeof outcome === 'string') toast(`${outcome} That does not include what you have entered since you pressed the button.`, 'down');
      else await report(outcome);
    } catch (error) {
      if (dialog.open) throw error;
      if (error !== CANCELLED) toast(`${title}: ${explain(error)}${error.status < 500 && !error.message.startsWith('nothing') ? ' Nothing is saved.' : ''}`, 'down');
    }
    refresh();
  };
  const all = Object.fromEntries(Object.entries(buttons).map(([label, work]) => [label, closing(work)]));
  const more = button(Object.keys(buttons).length ? 'Cancel' : 'Close', () => dialog.close());
  dialog.append(h('h2', title), form(content, all, { place, more }));
  // A closed dialog keeps no password or token.
  dialog.addEventListener('close', () => {
    raiseToast();
    dialog.replaceChildren();
  });
  for (const closed of main.querySelectorAll('dialog:not([open])')) closed.remove();
  main.append(dialog);
  dialog.showModal();
  // The browser has scrolled to the control with the focus, which may lie below a long text.
  dialog.scrollTop = 0;
  return dialog;
}

/** A button that asks before it runs `work`. */
export const confirmed = (label, about, consequence, work) =>
  action(label, () => openDialog(`${label}: ${about}`, [consequence].flat().map(part => typeof part === 'string' ? h('p', part) : part), { [label]: work }), { about });
