// The revisions of cluster.yaml: what each has changed, and going back to one. The node compares them.

import { action, asSentence, openDialog, sentences, withCode } from './dialog.js';
import { h } from './dom.js';
import { joined, moment, sentence } from './format.js';
import { listPanel, pill } from './parts.js';
import { may, post } from './session.js';
import { store } from './store.js';

const MORE_REVISIONS = 20;

let revisionsMax = 5;

/** Loads the revisions that are shown, newest first. */
export async function loadRevisions() {
  const { revisions = [], has_more: hasMore } = store.revisions ?? {};
  const isCurrent = revisions[0]?.revision >= store.status.revision && !(hasMore && revisions.length < revisionsMax);
  if (!isCurrent) store.revisions = await post('/revisions', { count: revisionsMax });
}

const withoutImages = text => text.replace(/(data:image\/[\w+]+;base64,)[\w+/=]{40,}/g, '$1…');

/** The lines of a diff. A line that begins with `@` separates its parts. */
const diffLines = lines => lines.length > 0 && h('pre', lines.slice(1).map(withoutImages).map(line =>
  line.startsWith('@') ? '…\n' : line.startsWith(' ') ? `${line}\n` : h(line.startsWith('+') ? 'ins' : 'del', line)));

async function showRevision(revision, previous) {
  const { text, changed } = await post('/revision', { revision, base: previous ?? 0 });
  openDialog(`Revision ${revision}`, [
    changed && [h('h3', `Changes since revision ${previous}`), sentences([...changed.changes, ...changed.secrets]), diffLines(changed.diff)],
    h('details', { open: !changed }, h('summary', 'The whole file'), h('pre', withoutImages(text))),
  ]);
}

/** Asks before it goes back. If cluster.yaml changes meanwhile, it asks again, with that `news`. */
async function goBack(revision, news) {
  const review = await post('/restore', { revision, preview: true }), { base, changes, diff, refusals } = review;
  const accepted = [...review.lost_windows, ...review.page_changes];
  const restore = dialog => post('/restore', { base, revision, accepted }).then(() => `Went back to revision ${revision}.`, error => {
    if (!error.body?.revision || !dialog.open) throw error;
    return () => goBack(revision, 'Another operator has just changed cluster.yaml. Nothing is changed yet, and this list is current again.');
  });
  const effect = !diff.length ? 'would change nothing.' : changes.length ? 'has these effects:' : 'changes only comments or the layout.';
  openDialog(`Go back to revision ${revision}`, [
    news && h('p.warning', news),
    refusals.map(refusal => h('p.alarm', 'This cannot be done. ', withCode(asSentence(refusal)))),
    h('p', `Going back ${effect}`),
    sentences([...changes, ...review.secrets, ...review.references, ...review.page_changes, ...review.warnings]),
    diffLines(diff),
    h('small', 'Nodes, operators, invitations, web access, stopped services and the maintenance mode stay as they are.'),
  ], diff.length && !refusals.length ? { 'Go back': restore } : {});
}

function revisionEntry({ revision, author, time, summary, previous }, index) {
  const about = `revision ${revision}`;
  return h('li.ends.wrap', { key: revision },
    h('div', h('p', sentence(summary), ' ', !index && pill('up', 'current')), h('small', joined(`Revision ${revision}`, time && moment(time), author))),
    h('div.controls',
      action('View', () => showRevision(revision, previous), { about }),
      index > 0 && may('admin') && action('Go back', () => goBack(revision), { about })));
}

function showEarlier() {
  revisionsMax += MORE_REVISIONS;
}

export const revisionsPanel = () => listPanel('Revisions of cluster.yaml', store.revisions.revisions.map(revisionEntry),
  store.revisions.has_more && action('Show earlier', showEarlier));
