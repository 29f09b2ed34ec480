// The checks that are ticked in the list, and the actions on all of them. Each action is one revision.

import { action } from './dialog.js';
import { h } from './dom.js';
import { askToRemoveChecks, pauseChecks, resumeChecks } from './editor.js';
import { button } from './parts.js';
import { may } from './session.js';
import { redraw } from './store.js';

const selected = new Set();

function clear() {
  selected.clear();
  redraw();
}

/** The box that selects all of `checks`. */
export function selectionBox(label, checks) {
  const onchange = ({ target }) => {
    for (const { name } of checks) selected[target.checked ? 'add' : 'delete'](name);
    redraw();
  };
  const checked = checks.every(check => selected.has(check.name));
  return may('operate') && h('label.select', h('input', { type: 'checkbox', 'aria-label': label, checked, onchange }));
}

/** The actions on the selection. A check that is not among those `found` leaves it, so that none is changed unseen. */
export function selectionBar(found) {
  const checks = found.filter(check => selected.has(check.name)), names = [...new Set(checks.map(check => check.name))];
  for (const name of selected) if (!names.includes(name)) selected.delete(name);
  const andClear = work => async () => {
    const outcome = await work(names);
    clear();
    return outcome;
  };
  return may('operate') && names.length > 0 && h('div.controls.selection', { key: 'selection', role: 'group', 'aria-label': 'Selected checks' },
    h('b', { role: 'status' }, `${names.length} selected`),
    checks.some(check => check.state !== 'paused') && action('Pause', andClear(pauseChecks)),
    checks.some(check => check.state === 'paused') && action('Resume', andClear(resumeChecks)),
    may('admin') && action('Remove', () => askToRemoveChecks(names)),
    button('Deselect', clear));
}
