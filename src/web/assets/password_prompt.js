// Asks for the password again when the node requires it. The dialog lies above the form that has sent
// the request, so that form keeps its values.

import { explain, form } from './dialog.js';
import { h } from './dom.js';
import { labelled } from './inputs.js';
import { button } from './parts.js';
import { Refusal } from './requests.js';

export const needsPassword = error => error.status === 403 && error.body?.path?.[0] === 'current';

/** Repeats a request that got `refusal`: `send` gets the password. Resolves to its answer. */
export function withPassword(refusal, send) {
  return new Promise((resolve, reject) => {
    const field = labelled('Your password', h('input', { type: 'password', autocomplete: 'current-password', required: true }));
    const dialog = h('dialog', { 'aria-labelledby': 'prompt-title' });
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
    dialog.addEventListener('close', () => {
      dialog.remove();
      if (sent) resolve(sent);
      else reject(new Refusal(403, { reason: 'nothing was changed, because this needs your password' }));
    });
    dialog.append(h('h2', { id: 'prompt-title' }, 'Confirm that it is you'),
      form([h('p', explain(refusal)), field.node], { Confirm }, { more: button('Cancel', () => dialog.close()) }));
    document.querySelector('main').append(dialog);
    dialog.showModal();
  });
}
