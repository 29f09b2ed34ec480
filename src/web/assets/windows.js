// Maintenance windows: their list, and their form.

import { boxes, groupsOf, listOf, namesOf, someOf } from './choices.js';
import { action, confirmed, openDialog } from './dialog.js';
import { h } from './dom.js';
import { Draft, REBASED } from './draft.js';
import { HOUR, joined, moment } from './format.js';
import { isSame, labelled, select, utcTime, wholeField } from './inputs.js';
import { listPanel, pill } from './parts.js';
import { Refusal } from './requests.js';
import { currentDocument, edit, may } from './session.js';
import { store } from './store.js';

const WEEKDAYS = ['Mon', 'Tue', 'Wed', 'Thu', 'Fri', 'Sat', 'Sun'];
const SCHEDULES = ['from', 'daily', 'weekly', 'monthly'];

/** The days of `Fri-Mon,wednesday`. */
const weekdaysOf = text => text.split(',').flatMap(range => {
  const [first, last = first] = range.split(/[-–]/).map(name => WEEKDAYS.findIndex(day => name.trim().toLowerCase().startsWith(day.toLowerCase())));
  return WEEKDAYS.filter((_, day) => (day - first + 7) % 7 <= (last - first + 7) % 7);
});

/** The parts of `DAYS HH:MM-[DAY ]HH:MM [ZONE]`, as window_time.rs reads it. */
function partsOf(schedule) {
  const [, days, start, endDay, end, zone] = /^(.*?) *(\d+:\d\d) *[-–] *(.*?) *(\d+:\d\d) *(.*)$/.exec(schedule.trim());
  return { days, start: start.padStart(5, '0'), endDay, end: end.padStart(5, '0'), zone: zone || 'UTC' };
}

function recurrenceField(key, value) {
  const old = partsOf(value), pairs = names => [...new Set(names)].filter(Boolean).map(name => [name, name]);
  const days = key.name === 'weekly' ? boxes(key.target, key.help, WEEKDAYS, weekdaysOf(old.days))
    : key.name === 'monthly' ? labelled(key.target, h('input', { value: old.days }), key.help) : null;
  const start = labelled('Start time', h('input', { type: 'time', value: old.start }));
  // An input has no 24:00.
  const end = labelled('End time', h('input', { type: 'time', value: old.end.replace('24:', '00:') }));
  const endDay = days && labelled('Ends on', select([['', 'The same or next day'], ...pairs([...WEEKDAYS, old.endDay])], old.endDay));
  const zone = labelled('Time zone', select(pairs([old.zone, 'UTC', ...Intl.supportedValuesOf('timeZone')]), old.zone));
  const textOf = part => part?.ticked?.().join() ?? part?.input.value.trim() ?? '';
  const empty = () => [days, start, end].find(part => part && !textOf(part));
  const schedule = () => {
    const until = `${textOf(endDay)} ${end.input.value === end.input.defaultValue ? old.end : textOf(end)}`.trim();
    return empty() ? undefined : `${textOf(days)} ${textOf(start)}-${until} ${textOf(zone)}`.trim();
  };
  const node = h('div.fields', days?.node, h('div.fields.pairs', start.node, end.node), endDay?.node, zone.node);
  return wholeField({ node, fail: message => (empty() ?? (/zone/i.test(message) ? zone : days ?? start)).fail(message) }, value, schedule);
}

/** A window has no name, and its index changes when an earlier one is removed. */
const indexOf = (tree, planned) => listOf(tree.silences).findIndex(other => isSame(other, planned));

const GONE = 'another operator has just changed or removed this window';

/** Saves `planned` in place of the window `draft.original`; without one, as a new window. */
async function saveWindow(draft, planned) {
  const { original } = draft, { revision, tree } = await currentDocument(), index = original ? indexOf(tree, original) : listOf(tree.silences).length;
  // Otherwise the node tells by the earlier revision whether this request has been made already.
  if (original && index >= 0) Object.assign(draft, { revision, tree });
  if (index >= 0) draft.path[1] = index;
  await draft.save([original ? { path: draft.path, set: planned } : { path: ['silences'], add: planned }]).catch(async error => {
    if (!error.body?.conflicts) throw error;
    // If there is one new window, it is what the other operator has made of the original.
    const { tree: newest } = await currentDocument(), added = listOf(newest.silences).filter(other => indexOf(draft.tree, other) < 0);
    const isKept = indexOf(newest, original) >= 0;
    if (isKept) throw new Refusal(409, { reason: 'another operator has just changed the list of windows', hint: 'save again' });
    draft.original = added.length === 1 ? added[0] : undefined;
    if (draft.original) draft.field.rebase(draft.original);
    throw new Refusal(409, { reason: GONE, hint: draft.original ? REBASED : 'save again to add yours as a new window' });
  });
}

/** Opens the form with the values `pairs`. Its schedules become kinds. */
function openForm(title, draft, pairs) {
  const { keys } = draft.declarations.silences, key = name => keys.find(own => own.name === name);
  const kinds = SCHEDULES.map(name => ({ key: key(name), options: name === 'from' ? [key('until')] : [] }));
  const old = partsOf(pairs.daily ?? pairs.weekly ?? pairs.monthly ?? `02:00-04:00 ${Intl.DateTimeFormat().resolvedOptions().timeZone}`);
  const start = Math.ceil(Date.now() / HOUR) * HOUR, hours = `${old.start}-${old.end} ${old.zone}`;
  const examples = { from: utcTime(start), until: utcTime(start + HOUR), daily: hours, weekly: `Sun ${hours}`, monthly: `1 ${hours}` };
  const makers = {
    daily: recurrenceField, weekly: recurrenceField, monthly: recurrenceField,
    checks: someOf(namesOf(draft.tree.checks)), group: someOf(groupsOf(draft.tree)),
  };
  const Save = async () => {
    const planned = draft.field.read();
    // As `quorate silence --group` writes it, whose `--end` then finds the window.
    if (Array.isArray(planned.group) && planned.group.length === 1) [planned.group] = planned.group;
    await saveWindow(draft, planned);
    return 'The maintenance is planned.';
  };
  const mapping = { keys: keys.filter(own => !(own.name in examples)), kinds };
  openDialog(title, draft.build(mapping, pairs, { examples, makers, isCommon: () => true, kindLabel: 'When' }), { Save }, draft.place);
}

/** The form for a new window, of `check` if there is one. */
export async function planMaintenance(check) {
  openForm('Plan maintenance', await Draft.open(['silences']), check ? { checks: [check] } : {});
}

/** The path of the window `planned`, which must still exist. */
function pathOf(tree, planned) {
  if (indexOf(tree, planned) < 0) throw new Refusal(409, { reason: GONE, hint: 'the list shows what is planned now' });
  return ['silences', indexOf(tree, planned)];
}

async function editWindow(planned) {
  const draft = await Draft.open([]);
  openForm('Edit maintenance', Object.assign(draft, { path: pathOf(draft.tree, planned), original: planned }), planned);
}

function scheduleText({ from, until, daily, weekly, monthly }) {
  if (from) return `${moment(from)} – ${moment(until)}`;
  const schedule = daily ?? weekly ?? monthly;
  if (!schedule) return 'A schedule of a later release';
  const { days, start, endDay, end, zone } = partsOf(schedule), listed = days.replace(/, */g, ', ');
  return `${daily ? 'Every day' : weekly ? `Every ${listed}` : `Monthly (${listed})`} from ${start} to ${`${endDay} ${end}`.trim()}, ${zone}`;
}

function windowEntry(planned) {
  const { title, until, checks, group } = planned, when = scheduleText(planned), about = title ?? when;
  const remove = () => edit(tree => [{ path: pathOf(tree, planned) }]).then(() => 'The window is removed.');
  const covered = [...listOf(group).map(name => `the group ${name}`), ...listOf(checks)].join(', ') || 'All checks and nodes';
  return h('li.ends.wrap', { key: about },
    h('div', h('p', title ? h('b', title) : when, Date.parse(until) < Date.now() && [' ', pill('paused', 'over')]),
      h('small', joined(title && when, covered))),
    h('div.controls', may('operate') && [
      action('Edit', () => editWindow(planned), { about }),
      confirmed('Remove', about, 'Its checks then alert at that time too.', remove),
    ]));
}

export const windowsPanel = () => listPanel('Planned maintenance', listOf(store.document?.tree.silences).map(windowEntry));
