// Stored secrets in a form. The node sends a mask in place of each, which a field must return unchanged.
// So no field shows a mask as text that a keystroke could damage.

import { h } from './dom.js';
import { button } from './parts.js';

const MASK = /REDACTED-[0-9a-f]{12}/g;
/** The code point of ①, which 137 other enclosed numbers and letters follow. */
const FIRST_SIGN = 0x2460;

export const hasMasks = value => JSON.stringify(value).search(MASK) >= 0;

/** The sign of each mask in the form for `entry`. All its fields share them, so that a sign can be moved to another field. */
export class Signs {
  #byMask = new Map();
  #formText;

  constructor(entry) {
    this.#formText = JSON.stringify(entry);
  }

  /** A character that is text in the entry is not used as a sign. */
  of = mask => {
    for (let code = FIRST_SIGN; !this.#byMask.has(mask); code++) {
      const sign = String.fromCodePoint(code);
      if (!this.#formText.includes(sign) && ![...this.#byMask.values()].includes(sign)) this.#byMask.set(mask, sign);
    }
    return this.#byMask.get(mask);
  };

  /** Replaces the signs in a value that was entered by their masks. */
  withMasks = entered => entered === undefined ? undefined
    : JSON.parse([...this.#byMask].reduce((json, [mask, sign]) => json.replaceAll(sign, mask), JSON.stringify(entered)));
}

/**
 * Prepares `value` for an input, which begins with `shown`. `restore` turns the input's value into
 * the one to send. `note` is help for the field, and `controls(input)` is content beside it.
 */
export function withoutMasks(value, signs) {
  const masks = [...new Set(JSON.stringify(value)?.match(MASK))];
  return masks.includes(value) ? wholeSecret(value, signs) : embeddedSecrets(value, masks, signs);
}

/** The input is empty, and that keeps the secret. */
function wholeSecret(mask, { withMasks }) {
  let isRemoved = false;
  const controls = input => {
    const toggle = button('', () => {
      isRemoved = !isRemoved;
      input.value = '';
      describe();
      input.dispatchEvent(new Event('input', { bubbles: true }));
    });
    const describe = () => {
      input.placeholder = isRemoved ? 'Removed when you save' : 'Stored. Type here to replace it';
      toggle.textContent = isRemoved ? 'Keep the secret' : 'Remove the secret';
    };
    describe();
    return h('div.controls', toggle);
  };
  return { controls, restore: entered => withMasks(entered) ?? (isRemoved ? undefined : mask) };
}

/** Each secret within a URL, a header or a command is one character. */
function embeddedSecrets(value, masks, { of: signOf, withMasks }) {
  if (!masks.length) return { shown: value, controls: () => null, restore: withMasks };
  return {
    shown: JSON.parse(JSON.stringify(value).replace(MASK, signOf)),
    note: `${masks.map(signOf).join(', ')} ${masks.length > 1 ? 'each stand' : 'stands'} for a stored secret. Keep it, or type a new secret in its place.`,
    controls: () => null,
    restore: withMasks,
  };
}
