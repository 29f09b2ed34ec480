// Questions that the node asks before it accepts a request: the password again, or consent to a further effect.
// Their dialog lies above the form that has sent the request, so that form keeps its values.

import { explain, form, sentences } from './dialog.js';
import { h } from './dom.js';
import { labelled } from './inputs.js';
import { button } from './parts.js';
import { Refusal } from './requests.js';

export const needsPassword = error => error.status === 403 && error.body?.path?.[0] === 'current';

/** Opens a dialog above all others. `onclose` is called when it has gone. */
function openPrompt(title, content, buttons, onclose) {
  const dialog = h('dialog', { 'aria-labelledby': 'prompt-title' });
  dialog.addEventListener('close', () => {
    dialog.remove();
    onclose();
  });
  dialog.append(h('h2', { id: 'prompt-title' }, title), form(content, buttons, { more: button('Cancel', () => dialog.close()) }));
  document.querySelector('main').append(dialog);
  dialog.showModal();
  return dialog;
}

/** Repeats a request that got `refusal`: `send` gets the password. Resolves to its answer. */
export function withPassword(refusal, send) {
  return new Promise((resolve, reject) => {
    const field = labelled('Your password', h('input', { type: 'password', autocomplete: 'current-password', required: true }));
    let sent;
    const Confirm = async () => {
      sent = send(field.input.value);
      const error = await sent.then(() => null, failure => failure);
      if (error?.status !== 429 && error?.body?.path?.[0] !== 'current') return dialog.close();
      sent = null;
      field.input.select();
      return field.fail(explain(error));
    };
    // A request that is on its way cannot be called off, so its outcome counts.
    const dialog = openPrompt('Confirm that it is you', [h('p', explain(refusal)), field.node], { Confirm },
      () => sent ? resolve(sent) : reject(new Refusal(403, { reason: 'nothing was changed, because this needs your password' })));
  });
}

/** For each kind of effect that needs consent: the question, the button that agrees, and what a refusal means. */
const QUESTIONS = {
  lost_windows: ['Remove planned maintenance?', 'Remove and save', 'nothing was changed, so the planned maintenance stays'],
  page_changes: ['Change what a public page shows?', 'Change and save', 'nothing was changed, so the public pages stay as they are'],
};

/** The kind of effect to which `error` asks consent, if any. */
export const neededConsent = error => Object.keys(QUESTIONS).find(kind => error.body?.[kind]);

/** Resolves if the operator agrees to `effects`, which are the node's sentences of that `kind`. */
export function agreeTo(kind, effects) {
  const [question, label, reason] = QUESTIONS[kind];
  return new Promise((resolve, reject) => {
    const dialog = openPrompt(question, [h('p', 'This edit has a further effect:'), sentences(effects)],
      { [label]: () => dialog.close('agreed') },
      () => dialog.returnValue ? resolve() : reject(new Refusal(409, { reason })));
    // The Enter that has sent the form must not also answer the question.
    dialog.querySelector('[type=button]').focus();
  });
}
