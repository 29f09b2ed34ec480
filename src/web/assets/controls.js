// The buttons of the views. Each function returns those that the operator has the permission for.

import { listOf, namesOf, textsOf } from './choices.js';
import { action, confirmed, explain, openDialog, unlessCancelled } from './dialog.js';
import { h, show } from './dom.js';
import { askToRemoveChecks, cloneCheck, editCheck, pauseChecks, probeResult, resumeChecks } from './editor.js';
import { DAY, HOUR, MINUTE, abridged, moment, span } from './format.js';
import { isPublic } from './group_pages.js';
import { acrossHandover, stopWarning } from './handover.js';
import { labelled, select, utcTime } from './inputs.js';
import { agreeTo } from './prompts.js';
import { ask, currentDocument, edit, may, monitor, post } from './session.js';
import { store } from './store.js';
import { planMaintenance } from './windows.js';

const SILENCES_MS = [30 * MINUTE, HOUR, 4 * HOUR, 12 * HOUR, DAY, 7 * DAY];

/** Changes the record of incidents. The node fills in who asks. */
const record = (command, outcome) => monitor({ record: command }).then(() => outcome);

/**
 * Silences a `check`, a `group`, or everything if `check` is null. That replaces the silences which they have, so it asks
 * before it shortens one. Ending a silence asks only about that of a group.
 */
async function setSilence({ check, group }, for_ms, outcome) {
  const { silences } = await unlessCancelled(monitor({ incidents: 0 }));
  const isReplaced = one => group ? one.group === group : one.check === check;
  const isShortened = one => Date.parse(one.until) > Date.now() + for_ms && (for_ms > 0 || !group && one.group);
  const effects = silences.filter(isReplaced).filter(isShortened).map(one => {
    const what = group ? `the group ${group}` : `${check ?? 'all checks'}${one.group ? ` as part of the group ${one.group}` : ''}`;
    return `the silence of ${what} until ${moment(one.until)}, by ${one.by}, ends ${for_ms ? `in ${span(for_ms)}` : 'now'}`;
  });
  if (effects.length) await agreeTo('shortened_silences', [...new Set(effects)]);
  return record(group ? { 'silence-group': { group, for_ms, by: '' } } : { silence: { check, for_ms, by: '' } }, outcome);
}

/** An edit of cluster.yaml that may move the address of the page. */
const override = (change, goal, isDone) => acrossHandover(edit(() => [change]).then(() => `${goal}.`), goal, isDone);

/** The distinct values of a field of the checks. */
const allOf = field => [...new Set(store.checks?.checks.map(check => check[field]).filter(Boolean))];

/** What visitors see if those checks of `tree` are silenced that `isCovered` accepts. A silence does not hide an outage that has begun. */
function publicEffect(tree, isCovered) {
  const names = namesOf(listOf(tree.checks).filter(check => isCovered(check) && isPublic(tree, check)));
  const isDown = name => store.incidents?.incidents.some(one => one.check === name && !one.ended && !one.warning && !one.planned);
  const announced = names.filter(name => !isDown(name)), down = names.filter(isDown);
  return [
    announced.length > 0 && h('p.planned', `The public page will announce “Planned maintenance” for ${abridged(announced)}.`),
    down.length > 0 && h('p.planned', `The public page will keep showing the outage of ${abridged(down)}, and then announce “Planned maintenance” for the rest of the silence.`),
  ];
}

async function silence(name) {
  const { tree } = await currentDocument(), effect = h('div', { role: 'status' });
  const choices = [
    ['All checks and nodes', { check: null }],
    ...allOf('group').map(group => [`The group ${group}`, { group }]),
    ...allOf('name').map(check => [check, { check }]),
  ];
  const what = labelled('What', select(choices.map(([label], index) => [index, label]), choices.findIndex(choice => name && choice[1].check === name)));
  const time = labelled('For', select(SILENCES_MS.map(ms => [ms, span(ms)]), HOUR), 'Probes continue, but no alerts are sent.');
  const Silence = () => {
    const [label, covered] = choices[what.input.value], forMs = Number(time.input.value);
    return setSilence(covered, forMs, `${label}: silenced for ${span(forMs)}.`);
  };
  what.input.onchange = () => {
    const [, { group, check }] = choices[what.input.value];
    show(effect, publicEffect(tree, one => group ? textsOf(one.group).includes(group) : !check || `${one.name}` === check));
  };
  what.input.onchange();
  openDialog('Silence alerts', [what.node, time.node, effect], { Silence });
}

function postNote(check) {
  const text = labelled('Text', h('textarea', { rows: 3 }),
    'At most 1000 bytes. A note on a check appears on the public pages that show the check now. A general note appears only on the main one.');
  const about = labelled('About', select([['', 'No particular check'], ...allOf('name').map(name => [name, name])], check));
  const Post = async () => {
    if (!text.input.value.trim()) return text.fail('This is required.') && null;
    const note = { check: about.input.value || null, text: text.input.value.trim() };
    await record({ 'add-note': note });
    // The master decides which pages show it. The note is posted even if that cannot be told.
    const { notes } = await monitor({ incidents: 0 }).catch(() => ({ notes: [] }));
    const pages = notes.find(one => one.check === note.check && one.text === note.text)?.pages;
    return !pages ? 'The note is posted.' : pages.length ? `The note is posted on ${abridged(pages)}.` : 'The note is recorded, but no public page shows it.';
  };
  openDialog('Post a note', [text.node, about.node], { Post }, error => error.status === 409 && text.fail(explain(error)));
}

export const acknowledge = (name, about) => may('operate')
  && action('Acknowledge', () => record({ acknowledge: { name, by: '' } }, `Acknowledged: no more reminders about ${name}.`), { about, isPrimary: true });

/** Ends the silences of `check`; if that is null, the silence of all checks. */
const unsilence = check => setSilence({ check }, 0, check ? 'The silence has ended.' : 'The silence of all checks has ended.');

export const endSilence = ({ check }) => may('operate') && action('End', () => unsilence(check), { about: check ?? 'all checks' });

/** Ends the silence that covers the check `name`. A silence of everything cannot be ended for one check. */
function endSilenceOf(name) {
  const isSilenced = check => store.incidents?.silences.some(one => one.check === check);
  return isSilenced(null)
    ? confirmed('End silence', 'all checks and nodes', 'This check is silenced together with everything else. Silences of single checks and of groups stay.', () => unsilence(null))
    : isSilenced(name) && action('End silence', () => unsilence(name));
}

export const endGroupSilence = group => may('operate')
  && action('End', () => setSilence({ group }, 0, 'The silence has ended.'), { about: `the group ${group}` });

export const removeNote = ({ number }) => may('operate')
  && confirmed('Remove', `note ${number}`, 'It also disappears from the public page.', () => record({ 'remove-note': number }, 'The note is removed.'));

export const addCheck = () => may('admin') && action('Add check', () => editCheck(), { isPrimary: true });

export const incidentControls = check => [
  may('operate') && action('Silence', () => silence(check)),
  may('operate') && action('Post a note', () => postNote(check)),
  may('operate') && action('Plan maintenance', () => planMaintenance(check)),
];

export function checkControls(name, states) {
  const isPaused = states.every(check => check.state === 'paused');
  const probe = async () => openDialog(`Probe of ${name}`, probeResult((await monitor({ probe: [name, null] })).probes));
  return [
    states.some(check => check.incident !== null && !check.acknowledged) && acknowledge(name),
    may('operate') && states[0]?.kind !== 'beat' && action('Probe now', probe),
    may('operate') && endSilenceOf(name),
    incidentControls(name),
    may('operate') && (isPaused ? action('Resume', () => resumeChecks([name])) : action('Pause', () => pauseChecks([name]))),
    may('admin') && [
      action('Edit', () => editCheck(name)),
      action('Clone', () => cloneCheck(name)),
      action('Remove', () => askToRemoveChecks([name]), { about: name }),
    ],
  ];
}

/** The remark that mastership may not stay on the node `id`. The answer to the transfer says when it returns. */
function failbackRemark(id) {
  const { automatic, policy, nodes } = store.status.ranking, isFirst = nodes.some(node => node.id === id && node.rank === 1);
  return automatic && policy !== 'sticky' && !isFirst && store.document?.tree.election?.failback !== 'never'
    && 'Mastership can later return to a preferred node by itself. To prevent that, put that node on standby.';
}

export function nodeControls({ id, role, heard, isMaster }) {
  if (!may('operate') || role !== 'voter') return null;
  const path = ['nodes', id, 'standby'], by = `operator:${store.session.operator}@${store.status.node}`;
  const isOnStandby = status => status.overrides.some(one => one.node === id);
  const standby = () => override({ path, set: { by, since: utcTime(Date.now()) } }, `${id} is on standby`, isOnStandby);
  const transfer = () => acrossHandover(ask('transfer', { to: id }).then(report => report.message), `${id} is master`, status => status.master?.id === id);
  return [
    heard && !isMaster && !isOnStandby(store.status) && confirmed('Make master', id, [`The master stops its services and programs, and ${id} starts them.`, failbackRemark(id)], transfer),
    isOnStandby(store.status) ? action('End standby', () => override({ path }, `${id} is online`, status => !isOnStandby(status)), { about: id })
      : confirmed('Standby', id, `It is then master only if no other node can be.${isMaster ? ' If there is one, it hands over now.' : ''}`, standby),
  ];
}

export function serviceControls(service) {
  if (!may('operate')) return null;
  const { name } = service, isStopped = status => status.services.some(one => one.name === name && one.state === 'stopped');
  const start = () => override({ path: ['stopped_services', name] }, `${name} is starting`, status => !isStopped(status));
  const stop = () => override({ path: ['stopped_services'], add: name }, `${name} is stopping`, isStopped);
  const restart = () => ask('service', { request: { restart: name } }).then(() => `${name} is restarting.`);
  return isStopped(store.status) ? action('Start', start, { about: name }) : [
    service.node && confirmed('Restart', name, `${service.node} stops it and starts it again, and keeps its addresses meanwhile.`, restart),
    confirmed('Stop', name, ['It then runs on no node until it is started again.', stopWarning(service)], stop),
  ];
}

function invite() {
  const role = labelled('Role', select(['voter', 'witness', 'observer'].map(word => [word, word])),
    'A voter votes and can be master, a witness only votes, and an observer does neither.');
  const create = async () => {
    const { token, until } = await post('/invite', { role: role.input.value });
    const box = labelled('Token', h('textarea', { readonly: true, rows: 5, onfocus: event => event.target.select() }, token),
      `It admits one node until ${moment(until)}, and is shown only now.`);
    return () => {
      openDialog('Invite a node', [h('p', 'Run this as root on the new machine, and paste the token.'), h('pre', 'quorate join - --start'), box.node]);
      box.input.focus();
    };
  };
  openDialog('Invite a node', role.node, { 'Create a token': create });
}

export const inviteNode = () => may('admin') && action('Invite a node', invite);
