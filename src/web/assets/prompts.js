// Questions before a request is accepted: the password again, or consent to a further effect.
// Their dialog lies above the form that has sent the request, so that form keeps its values.

import { explain, openDialog, sentences } from './dialog.js';
import { h } from './dom.js';
import { labelled } from './inputs.js';
import { Refusal } from './requests.js';

export const needsPassword = error => error.status === 403 && error.body?.path?.[0] === 'current';

/** Repeats a request that got `refusal`: `send` gets the password. Resolves to its answer. */
export function withPassword(refusal, send) {
  return new Promise((resolve, reject) => {
    const field = labelled('Your password', h('input', { type: 'password', autocomplete: 'current-password', required: true }));
    let sent;
    const Confirm = async dialog => {
      sent = send(field.input.value);
      const error = await sent.then(() => null, failure => failure);
      if (error?.status === 429 || error?.body?.path?.[0] === 'current') {
        sent = null;
        field.input.select();
        field.fail(explain(error));
      } else {
        dialog.close();
      }
    };
    // A request that is on its way cannot be called off, so its outcome counts.
    openDialog('Confirm that it is you', [h('p', explain(refusal)), field.node], { Confirm }).onclose =
      () => sent ? resolve(sent) : reject(new Refusal(403, { reason: 'nothing was changed, because this needs your password' }));
  });
}

/** For each kind of effect that needs consent: the question, the button that agrees, and what a refusal means. */
const QUESTIONS = {
  lost_windows: ['Remove planned maintenance?', 'Remove and save', 'nothing was changed, so the planned maintenance stays'],
  page_changes: ['Change what a public page shows?', 'Change and save', 'nothing was changed, so the public pages stay as they are'],
  shortened_silences: ['Shorten a silence?', 'Shorten it', 'nothing was changed, so the silences stay as they are'],
};

/** The kind of effect to which `error` asks consent, if any. */
export const neededConsent = error => Object.keys(QUESTIONS).find(kind => error.body?.[kind]);

/** Resolves if the operator agrees to `effects`, which are clauses of that `kind`. */
export function agreeTo(kind, effects) {
  const [question, label, reason] = QUESTIONS[kind];
  return new Promise((resolve, reject) => {
    const dialog = openDialog(question, [h('p', 'This has a further effect:'), sentences(effects)], { [label]: () => dialog.close('agreed') });
    dialog.onclose = () => dialog.returnValue ? resolve() : reject(new Refusal(409, { reason }));
    // The Enter that has sent the form must not also answer the question.
    dialog.querySelector('[type=button]').focus();
  });
}
