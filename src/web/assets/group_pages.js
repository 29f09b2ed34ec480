// The public pages of groups in the Settings view, and their form.

import { boxes, groupsOf, listOf, switchOf, textsOf } from './choices.js';
import { action, openDialog } from './dialog.js';
import { h } from './dom.js';
import { askToRemove, openEntry, withEffects } from './editor.js';
import { count, joined } from './format.js';
import { labelOf, wholeField } from './inputs.js';
import { listPanel } from './parts.js';
import { may } from './session.js';

const hasGroupOf = (page, check) => textsOf(check.group).some(group => textsOf(page.group).includes(group));

const isOnPage = (page, check) => switchOf(check.public) !== false && hasGroupOf(page, check);

export const isOnMainPage = (tree, check) => switchOf(check.public) && !listOf(tree.pages).some(page => hasGroupOf(page, check));

/** Whether any public page shows the check. */
export const isPublic = (tree, check) => isOnMainPage(tree, check) || listOf(tree.pages).some(page => isOnPage(page, check));

/** Makes the field for the groups of a page, of which one may have no checks yet. */
const groupsField = tree => (key, value) => {
  const extra = h('input', { 'aria-label': 'A new group', placeholder: 'A new group', autocomplete: 'off' });
  const chosen = textsOf(value), group = boxes(labelOf(key), key.means, [...chosen, ...groupsOf(tree)], chosen, { extra });
  return wholeField(group, value, () => {
    const names = [...group.ticked(), extra.value.trim()].filter(Boolean);
    return names.length ? names : undefined;
  });
};

/** The form for the page `old`; without a name, for a new one. */
async function editPage(old) {
  const [draft, pairs, title] = await openEntry('pages', old);
  const Save = async () => withEffects(`Saved the page ${draft.name()}.`, await draft.save(draft.changes()));
  const fields = draft.build(draft.declarations.pages, pairs, { makers: { group: groupsField(draft.tree) }, isCommon: () => true });
  openDialog(old ? title : 'Add a page for a group', fields, { Save }, draft.place);
}

function pageEntry(tree, page) {
  const name = `${page.name}`, path = `/public/${name}/`, about = `page ${name}`;
  const shown = listOf(tree.checks).filter(check => isOnPage(page, check));
  return h('li.ends.wrap', { key: name },
    h('div', h('p', h('a', { href: path }, page.title ?? name)), h('small', joined(path, textsOf(page.group).join(', '), count(shown.length, 'check')))),
    may('admin') && h('div.controls',
      action('Edit', () => editPage(name), { about }),
      action('Remove', () => askToRemove('pages', [name], () => 'Its address, feeds and badges stop working. Its checks stay.'), { about })));
}

export function groupPagesPanel(tree) {
  const entries = listOf(tree.pages).map(page => pageEntry(tree, page));
  return listPanel('Pages for groups', entries.length ? entries : [h('li.soft', 'None yet. Such a page shows one customer only their own checks.')],
    may('admin') && action('Add page', () => editPage()));
}
