// The login on the web listener, and the requests that change something.

import { unlessCancelled } from './dialog.js';
import { topDialog } from './dom.js';
import { agreeTo, neededConsent, needsPassword, withPassword } from './prompts.js';
import { Refusal, request } from './requests.js';
import { isReadOnly, permits, redraw, setSession, store } from './store.js';

/** Whether the operator has that permission. This only hides buttons: the node checks each request. */
export const may = permission => !isReadOnly && permits(store.session, permission);

function send(path, body) {
  const headers = { 'Content-Type': 'application/json', 'X-Quorate-Csrf': store.session?.csrf ?? 'none' };
  // A probe may take two minutes.
  return request(`/api${path}`, { method: 'POST', headers, body: JSON.stringify(body), limitMs: 150e3 });
}

/** Whether `failure` of a report means that there is no login. The node answers 403 if a proxy names an operator who was removed. */
export const lacksLogin = failure => failure?.status === 401 || failure?.status === 403 && Boolean(store.session);

/** Asks for the login again after a refusal. It is over only if the node says so. */
export const reloadSession = () => request('/api/session').then(setSession, failure => lacksLogin(failure) && setSession(null));

/** Sends a request, and repeats it with what the node asks for, unless its dialog has been closed. */
export async function post(path, body) {
  const dialog = topDialog(), isCancelled = () => dialog && !dialog.open;
  try {
    return await send(path, body);
  } catch (error) {
    if (isCancelled()) throw error;
    if (needsPassword(error)) return withPassword(error, current => send(path, { ...body, current }));
    const kind = neededConsent(error);
    if (kind) return agreeTo(kind, error.body[kind]).then(() => post(path, { ...body, accepted: [...body.accepted ?? [], ...error.body[kind]] }));
    if (!store.session || error.status !== 401 && error.status !== 403) throw error;
    // The login may have ended, or another tab may have replaced it.
    const before = store.session;
    await reloadSession();
    redraw();
    if (isCancelled() || store.session?.operator !== before.operator || store.session.csrf === before.csrf) throw error;
    return post(path, body);
  }
}

/** Like `post`, for a request that changes nothing. */
export const query = (path, body) => unlessCancelled(post(path, body));

/** A request of the control protocol, as the command line sends it. */
export async function ask(kind, fields) {
  const report = await post('/request', { ask: kind, ...fields });
  if (['refused', 'rejected', 'failed', 'unknown'].includes(report.outcome)) throw new Refusal(409, report);
  return report;
}

export const monitor = monitorRequest => ask('monitor', { request: monitorRequest });

/** The newest cluster.yaml that the node has: its `revision`, `text` and `tree`, with secrets masked. */
export const currentDocument = () => unlessCancelled(request('/api/document'));

/** Edits the newest cluster.yaml. `changesOf` gets its tree, and returns the changes. */
export async function edit(changesOf) {
  const { revision, tree } = await currentDocument();
  return post('/edit', { base: revision, changes: changesOf(tree) });
}
