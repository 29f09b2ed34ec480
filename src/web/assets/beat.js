// The token of a beat, and the command with which a job reports.

import { h, show } from './dom.js';
import { labelOf, valueField } from './inputs.js';
import { button, panel } from './parts.js';
import { store } from './store.js';

const TOKEN_BYTES = 16;
/** The default of `web.port`. */
const DEFAULT_PORT = 9943;

/** The beat that was just saved. A node never returns its token, and the page forgets it with the next view. */
let saved = null;
addEventListener('popstate', () => saved = null);

const newToken = () => [...crypto.getRandomValues(new Uint8Array(TOKEN_BYTES))].map(byte => byte.toString(16).padStart(2, '0')).join('');
const isKnown = token => typeof token === 'string' && !token.includes('REDACTED-');
const shellWord = text => `'${text.replaceAll("'", "'\\''")}'`;

const hostOf = node => `${node.address}`.replace(/:\d+$/, '').toLowerCase();

/**
 * Where a job can report: at the shared address, or else at each node that serves the web interface by default.
 * A `url` that names a node is not a shared address.
 */
function origins({ web, nodes }) {
  const first = new URL(web?.url ?? location), named = nodes.find(node => hostOf(node) === first.hostname);
  if (web?.url && !named) return [first.origin];
  const others = nodes.filter(node => (node.role ?? 'voter') === 'voter' && `${node.id}` !== `${named?.id ?? store.session.node}`);
  return [first.origin, ...others.map(node => `https://${hostOf(node)}:${web?.port ?? DEFAULT_PORT}`)];
}

/** A line that requests `path` at one origin after the other. With `||` in place of the loop, `job && …` would report a failed job as done. */
function curlLine([first, ...others], path) {
  const curl = `curl -fsS${store.session.self_signed ? 'k' : ''} -m 10`;
  if (!others.length) return `${curl} --retry 5 ${shellWord(first + path)}`;
  return `for node in ${[first, ...others].map(shellWord).join(' ')}; do ${curl} --retry 2 "$node"${shellWord(path)} && break; done`;
}

/** The command for the beat of that name, with a button that copies it. */
function command({ name, token }, tree) {
  const places = origins(tree), line = curlLine(places, `/beat/${encodeURIComponent(name)}/${encodeURIComponent(token)}`);
  const copy = async ({ currentTarget }) => {
    getSelection().selectAllChildren(currentTarget.previousSibling);
    show(currentTarget, await navigator.clipboard.writeText(line).then(() => 'Copied', () => 'Press Ctrl+C'));
  };
  return [
    h('div.command', h('pre', line), button('Copy', copy)),
    h('small', 'Run this at the end of the job. Copy it now: the token cannot be shown again later.',
      places.length > 1 && ' The command tries the nodes in turn, until one accepts the beat.',
      line.includes('%') && [' In a crontab, write each ', h('code', '%'), ' as ', h('code', '\\%'), '.'],
      store.session.self_signed && [' With ', h('code', '-k'), ', curl accepts the certificate that the node has generated, and any other.']),
  ];
}

/** Makes the field for the token in the form of `draft`. A check that was no beat before begins with a new one. */
export const tokenOf = (draft, wasBeat) => (key, value, context) => {
  const field = valueField(key, value, labelOf(key), context), preview = h('div');
  const update = () => {
    const name = draft.field?.read().name, token = field.read();
    show(preview, token === undefined ? h('p.warning', 'Without a token, this web interface accepts no beat for the check.')
      : name && isKnown(token) && command({ name, token }, draft.tree));
  };
  const generate = () => {
    field.input.value = newToken();
    update();
  };
  field.input.type = 'text';
  if (!wasBeat) field.input.value = newToken();
  field.node.append(h('div.controls', wasBeat && button('Generate a new token', generate)), preview);
  draft.onInput = update;
  return field;
};

/** Keeps the token of a check that was saved, for its page. */
export function rememberBeat(check, tree) {
  saved = isKnown(check.token) ? { check, tree } : null;
}

export const savedBeatPanel = name => saved?.check.name === name && panel('Add this to your job', command(saved.check, saved.tree));

export const sentBy = name => [
  h('code', `quorate beat ${shellWord(name)}`), ' on a node, or a request for ', h('code', `/beat/${encodeURIComponent(name)}/TOKEN`),
  '. An administrator gets a new token and its command under Edit.',
];
