// The Incidents view: open and ended incidents, silences and notes.

import { acknowledge, endGroupSilence, endSilence, incidentControls, removeNote } from './controls.js';
import { grouped, h } from './dom.js';
import { count, joined, moment, rough, withLocalTimes } from './format.js';
import { adviceLine, listPanel, noteStep, noteText, notesOf, pill, timeline } from './parts.js';
import { checkPath, findings, store } from './store.js';
import { windowsPanel } from './windows.js';

export const openIncidents = () => store.incidents?.incidents.filter(incident => !incident.ended) ?? [];

/** The first and the latest message to one contact. */
function noticeSteps({ time, state, contact, delivery, alerted }, { warning }) {
  const first = warning ? 'Warning' : 'Alert', latest = { 'still-down': 'Reminder', up: 'All-clear' }[state] ?? first;
  return [
    [alerted, 'paused', `${first} to ${contact}: delivered`],
    [time, delivery === 'delivered' ? 'paused' : 'partly', `${latest} to ${contact}: ${delivery.replace('-', ' ')}`],
  ];
}

/** The subject of an incident about no check is a kind and a name, such as `node alpha` or `finding ID`. */
function topic({ check, subject }) {
  const [kind, ...name] = subject.split(' ');
  return check ? { kind: 'check', name: check } : { kind, name: name.join(' ') };
}

export function incidentEntry(incident, controls) {
  const { check, subject, ended, seen_by } = incident, lasted = rough(incident.lasted_ms);
  // The reason of a check may quote its target.
  const reason = check ? incident.reason : withLocalTimes(incident.reason);
  const { kind, name } = topic(incident), isFinding = kind === 'finding';
  const current = isFinding && !ended ? findings().find(finding => finding.id === name) : null;
  const [tone, noun] = incident.planned ? ['maintenance', 'planned work'] : incident.warning ? ['warning', 'warning']
    : isFinding ? [current?.state ?? 'partly', 'problem'] : ['down', incident.flapping ? 'flapping' : 'outage'];
  return h('li', { key: incident.number },
    h('div.ends.wrap',
      h('h3', check ? h('a', { href: checkPath(check) }, subject) : isFinding ? current?.message ?? reason : subject),
      ended ? pill('paused', `${noun} of ${lasted}`) : pill(tone, `${noun} for ${lasted}`)),
    adviceLine(current?.advice),
    timeline([
      [incident.since, tone, joined(isFinding ? 'Began' : reason, seen_by.length && `seen by ${seen_by.join(', ')}`, incident.flapping && 'flapping')],
      // Flapping also ends when the check stays down.
      [ended, incident.flapping ? 'paused' : 'up', incident.withdrawn ? 'Removed or paused' : incident.flapping ? 'Stopped flapping' : 'Recovered'],
      ...incident.notices.flatMap(notice => noticeSteps(notice, incident)),
      [incident.acknowledged_at, 'maintenance', `Acknowledged by ${incident.acknowledged_by}`],
      ...notesOf(incident, store.incidents?.notes ?? []).map(noteStep),
    ]),
    h('div.controls', controls));
}

/** Only what has a name can be acknowledged. The id of a finding ends in that of its node or service, if it has one. */
function openEntry(incident) {
  const { kind, name } = topic(incident);
  const own = kind === 'finding' ? name.split(' ').slice(1).at(-1) : ['check', 'node', 'service', 'contact'].includes(kind) && name;
  return incidentEntry(incident, own && !incident.acknowledged_by && acknowledge(own, kind === 'finding' ? incident.reason : incident.subject));
}

/** The cluster silences a group check by check. Those silences are listed as one. */
function silenceEntries(silences) {
  const entry = (what, { until, by }, control) => h('li.ends', h('p', h('b', what), ` until ${moment(until)}, by ${by}`), control);
  return [...grouped(silences, silence => silence.group ?? null)].flatMap(([group, own]) => group
    ? entry(`The group ${group} (${count(own.length, 'check')})`, own[0], endGroupSilence(group))
    : own.map(silence => entry(silence.check ?? 'All checks', silence, endSilence(silence))));
}

export function incidentsView() {
  const { incidents = [], silences = [], notes = [] } = store.incidents ?? {}, open = openIncidents();
  const isCurrent = !store.checks || Boolean(store.checks.master);
  const remark = isCurrent ? !open.length && 'No open incidents.' : 'Without a master, this node does not know which incidents are open.';
  return [
    listPanel('Open', [...remark ? [h('li.soft', remark)] : [], ...open.map(openEntry)], incidentControls()),
    listPanel('Silences', silenceEntries(silences)),
    windowsPanel(),
    listPanel('Notes', notes.map(note => h('li.ends', { key: note.number }, noteText(note), removeNote(note)))),
    listPanel('Ended', incidents.filter(incident => incident.ended).map(incident => incidentEntry(incident))),
  ];
}
