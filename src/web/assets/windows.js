// Maintenance windows: their list, and their form.

import { boxes, groupsOf, listOf, namesOf, someOf } from './choices.js';
import { action, confirmed, openDialog } from './dialog.js';
import { h } from './dom.js';
import { Draft } from './editor.js';
import { HOUR, joined, moment } from './format.js';
import { isSame, labelled, select, utcTime, wholeField } from './inputs.js';
import { listPanel, pill } from './parts.js';
import { Refusal } from './requests.js';
import { may, post } from './session.js';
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
  const node = h('div.fields', days?.node, h('div.fields.pairs', start.node, end.node, zone.node, endDay?.node));
  return wholeField({ node, fail: message => (empty() ?? (/zone/i.test(message) ? zone : days ?? start)).fail(message) }, value, schedule);
}

/** Opens the form with the values `pairs`. Its schedules become kinds. `changeOf` gets the new window. */
function openForm(title, draft, pairs, changeOf) {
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
    await draft.send('/edit', [changeOf(planned)]).catch(error => {
      // Saving again must not overwrite the window that has taken this one's index.
      throw error.status === 409 && error.body.path ? new Refusal(409, { reason: error.message, hint: 'open the window again' }) : error;
    });
    return 'The maintenance is planned.';
  };
  const mapping = { keys: keys.filter(own => !(own.name in examples)), kinds };
  openDialog(title, draft.build(mapping, pairs, { examples, makers, isCommon: () => true, kindLabel: 'When' }), { Save }, draft.place);
}

/** The form for a new window, of `check` if there is one. */
export async function planMaintenance(check) {
  const draft = await Draft.open(['silences']);
  draft.path.push(listOf(draft.tree.silences).length);
  openForm('Plan maintenance', draft, check ? { checks: [check] } : {}, add => ({ path: ['silences'], add }));
}

async function editWindow(planned) {
  const draft = await Draft.open(['silences']), index = listOf(draft.tree.silences).findIndex(other => isSame(other, planned));
  if (index < 0) throw new Refusal(409, { reason: 'another operator has just changed or removed this window' });
  draft.path.push(index);
  openForm('Edit maintenance', draft, planned, set => ({ path: draft.path, set }));
}

function scheduleText({ from, until, daily, weekly, monthly }) {
  if (from) return `${moment(from)} – ${moment(until)}`;
  const schedule = daily ?? weekly ?? monthly;
  if (!schedule) return 'A schedule of a later release';
  const { days, start, endDay, end, zone } = partsOf(schedule), listed = days.replace(/, */g, ', ');
  return `${daily ? 'Every day' : weekly ? `Every ${listed}` : `Monthly (${listed})`} from ${start} to ${`${endDay} ${end}`.trim()}, ${zone}`;
}

function windowEntry(planned, index) {
  const { title, until, checks, group } = planned, when = scheduleText(planned), about = title ?? when, base = store.document.revision;
  const remove = () => post('/edit', { base, changes: [{ path: ['silences', index] }] }).then(() => 'The window is removed.');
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
