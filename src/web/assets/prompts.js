// Questions that the node asks before it accepts a request: the password again, or consent to a loss.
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

/** Resolves if the operator agrees to lose maintenance windows. `losses` are the node's sentences about them. */
export function agreeToLose(losses) {
  return new Promise((resolve, reject) => {
    const dialog = openPrompt('Remove planned maintenance?', [h('p', 'This edit has a further effect:'), sentences(losses)],
      { 'Remove and save': () => dialog.close('agreed') },
      () => dialog.returnValue ? resolve() : reject(new Refusal(409, { reason: 'nothing was changed, so the planned maintenance stays' })));
    // The Enter that has sent the form must not also answer the question.
    dialog.querySelector('[type=button]').focus();
  });
}
