// Actions that move or remove the addresses of services. The page may live at one of them: then the
// answer is lost, or never ends, and the status of the cluster has to tell what happened.

import { openDialog } from './dialog.js';
import { h } from './dom.js';
import { Refusal, request } from './requests.js';
import { store } from './store.js';

const POLL_MS = 500, STATUS_LIMIT_MS = 2000;
/** How long the status is asked for once the node has stopped answering. */
const PATIENCE_MS = 15e3;

/** A proxy answers in place of a node that it has lost. The node's own errors have `ok`. */
const isLost = error => !(error instanceof Refusal) || error.status >= 500 && !('ok' in error.body);

/** Each voter with the page at its own address. The node.yaml of a node may set another port, which only that node knows. */
export function voterPages() {
  const { nodes = [], web } = store.document?.tree ?? {};
  const port = web?.port ?? 9943, voters = nodes.filter(node => (node.role ?? 'voter') === 'voter');
  return voters.map(({ id, address }) => [`${id}`, `https://${address.replace(/:\d+$/, '')}:${port}/#/cluster`]);
}

export const linksTo = pages => pages.map(([id, href], index) => [index > 0 && ', ', h('a', { href }, id)]);

/** The warning that stopping `service` takes the page away. A script cannot tell which address a name has. */
export function stopWarning({ name, addresses = [] }) {
  const host = location.hostname.replace(/[[\]]/g, ''), isName = !/^[\d.]+$|:/.test(host);
  const isHere = addresses.some(address => address.split(/[/% ]/)[0] === host);
  return (isHere || isName && addresses.length > 0) && h('p.alarm',
    isHere ? 'This page is at an address of the service, and stops answering too. ' : `If ${host} leads to ${addresses.join(' or ')}, this page stops answering too. `,
    'To start the service again, run ', h('code', `quorate service start ${name}`), ' on a node, or sign in at ', linksTo(voterPages()), '.');
}

function reportSilence(question) {
  openDialog('This address no longer answers', [
    h('p', `The page cannot confirm that ${question}. That is expected if its address belongs to a service that has stopped, `,
      'or that has moved to a node whose certificate this browser has not accepted yet.'),
    h('p', 'Reload the page, or sign in at ', linksTo(voterPages()), '.'),
  ], { Reload: () => location.reload() });
}

/**
 * Waits for `answer`, and returns its text. If that is lost, `isDone` judges the status instead. `goal`
 * is a clause such as "bravo is master".
 */
export async function acrossHandover(answer, goal, isDone) {
  const asked = store.status.node;
  let hasLostAnswer = false, deadline = Date.now() + PATIENCE_MS;
  const answered = new Promise((resolve, reject) => answer.then(text => resolve({ text }), error => isLost(error) ? hasLostAnswer = true : reject(error)));
  const poll = async () => {
    await new Promise(resolve => setTimeout(resolve, POLL_MS));
    return { status: await request('/api/status', { limitMs: STATUS_LIMIT_MS }).catch(() => null) };
  };
  for (;;) {
    const { text, status } = await Promise.race([answered, poll()]);
    if (text) return text;
    if (status?.node === asked && !hasLostAnswer) deadline = Date.now() + PATIENCE_MS;
    else if (status && isDone(status)) return `${goal}.`;
    if (Date.now() < deadline) continue;
    if (!status) return () => reportSilence(goal);
    throw new Refusal(504, {
      reason: `the answer was lost, and so far ${status.node} does not report that ${goal}`,
      hint: status.master ? `the master is ${status.master.id}` : 'there is no master at the moment',
    });
  }
}
