// Signing in, setting a password by a one-time link, and the operator's own account.

import { action, explain, form, openDialog, withCode } from './dialog.js';
import { h, show } from './dom.js';
import { labelled } from './inputs.js';
import { Refusal } from './requests.js';
import { post } from './session.js';
import { refresh, route, setSession, store } from './store.js';

/** The address has this view until the node confirms a sign-out. The page may load anew before that. */
const SIGNING_OUT = 'signing-out';

const password = (label, autocomplete, help) => labelled(label, h('input', { type: 'password', autocomplete, required: true }), help);
const newPassword = () => password('New password', 'new-password', 'At least 15 characters. A few unrelated words will do.');
const rememberBox = () => labelled('Stay signed in on this device', h('input', { type: 'checkbox', checked: matchMedia('(pointer: coarse)').matches }));
const nameField = (value, readonly) =>
  labelled('Name', h('input', { value, readonly, autocomplete: 'username', autocapitalize: 'off', spellcheck: 'false', required: true }));

/** Shows an error at that one of `fields` which its path names. */
const placeAmong = fields => error => fields[error.body?.path?.[0]]?.fail(explain(error));

function refuseTypo(first, again) {
  if (first.input.value !== again.input.value) throw new Refusal(422, { reason: 'the two passwords differ', path: ['again'] });
}

function enter(session) {
  if (route().view === SIGNING_OUT) history.replaceState(null, '', '/');
  setSession(session);
  return refresh();
}

export function signInView() {
  const name = nameField(), secret = password('Password', 'current-password'), remember = rememberBox();
  const signIn = async () => enter(await post('/login', { name: name.input.value.trim(), password: secret.input.value, remember: remember.input.checked }));
  return h('section.entrance', h('h2', 'Sign in'),
    route().view === SIGNING_OUT && h('p.warning', 'You are signed out on this node, but the cluster has not confirmed that. The other nodes follow once there is a master.'),
    form([name.node, secret.node, remember.node], { 'Sign in': signIn }),
    h('small', 'To set or reset a password, run ', h('code', 'quorate operator password NAME'), ' on a node.'));
}

/** The page of a one-time link, whose fragment is `NAME~SECRET`. */
export function setupView() {
  const token = location.hash.slice(1), remember = rememberBox();
  const fields = { password: newPassword(), again: password('Repeat it', 'new-password') };
  const save = async () => {
    refuseTypo(fields.password, fields.again);
    const session = await post('/setup', { token, password: fields.password.input.value, remember: remember.input.checked });
    history.replaceState(null, '', '/');
    await enter(session);
  };
  const view = h('section.entrance', h('h2', 'Choose your password'),
    form([nameField(token.split('~')[0], true).node, fields.password.node, fields.again.node, remember.node],
      { 'Save and sign in': save }, { place: placeAmong(fields) }));
  // The node examines the link before it refuses the empty password. Any other failure is told when the form is sent.
  post('/setup', { token, password: '' }).catch(error => error.status === 401 && show(view,
    h('h2', 'This link no longer works'), h('p', withCode(explain(error))), h('p', h('a', { href: '/' }, 'Sign in'), ' if you have a password.')));
  return view;
}

function changePassword() {
  const fields = { current: password('Current password', 'current-password'), password: newPassword(), again: password('Repeat it', 'new-password') };
  const Save = async () => {
    refuseTypo(fields.password, fields.again);
    setSession(await post('/password', { current: fields.current.input.value, password: fields.password.input.value }));
    return 'The password is changed, and your other devices are signed out.';
  };
  openDialog('Change your password', Object.values(fields).map(field => field.node), { Save }, placeAmong(fields));
}

async function signOut() {
  const { href } = location;
  history.replaceState(null, '', `/#/${SIGNING_OUT}`);
  await post('/logout', {});
  history.replaceState(null, '', href);
  location.reload();
}

export function accountControls() {
  const { operator, permission, proxy } = store.session;
  const name = h('small', `${operator} (${permission})`);
  return proxy ? name : [name, action('Password', changePassword), action('Sign out', signOut)];
}
