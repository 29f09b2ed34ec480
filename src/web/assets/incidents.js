// The Incidents view: open and ended incidents, silences and notes.

import { acknowledge, endSilence, incidentControls, removeNote } from './controls.js';
import { h } from './dom.js';
import { joined, moment, rough } from './format.js';
import { adviceLine, listPanel, noteStep, noteText, notesOf, pill, timeline } from './parts.js';
import { windowsPanel } from './settings.js';
import { checkPath, findings, store } from './store.js';

export const openIncidents = () => store.incidents?.incidents.filter(incident => !incident.ended) ?? [];

const noticeStep = ({ time, state, contact, delivery }) =>
  [time, delivery === 'delivered' ? 'paused' : 'partly', `Alert “${state}” to ${contact}: ${delivery}`];

/** The subject of an incident about no check is a kind and a name, such as `node alpha` or `finding ID`. */
function topic({ check, subject }) {
  const [kind, ...name] = subject.split(' ');
  return check ? { kind: 'check', name: check } : { kind, name: name.join(' ') };
}

export function incidentEntry(incident, controls) {
  const { check, subject, reason, ended, seen_by } = incident, lasted = rough(incident.lasted_ms);
  const { kind, name } = topic(incident), isFinding = kind === 'finding';
  const current = isFinding && !ended ? findings().find(finding => finding.id === name) : null;
  const [tone, noun] = incident.planned ? ['maintenance', 'planned work'] : incident.warning ? ['warning', 'warning']
    : isFinding ? [current?.state ?? 'partly', 'problem'] : ['down', 'outage'];
  return h('li', { key: incident.number },
    h('div.ends.wrap',
      h('h3', check ? h('a', { href: checkPath(check) }, subject) : isFinding ? current?.message ?? reason : subject),
      ended ? pill('paused', `${noun} of ${lasted}`) : pill(tone, `${noun} for ${lasted}`)),
    adviceLine(current?.advice),
    timeline([
      [incident.since, tone, joined(isFinding ? 'Began' : reason, seen_by.length && `seen by ${seen_by.join(', ')}`, incident.flapping && 'flapping')],
      [ended, 'up', incident.withdrawn ? 'Removed or paused' : 'Recovered'],
      ...incident.notices.map(noticeStep),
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

const silenceEntry = silence => h('li.ends',
  h('p', h('b', silence.check ?? 'All checks'), ` until ${moment(silence.until)}, by ${silence.by}`),
  endSilence(silence));

export function incidentsView() {
  const { incidents = [], silences = [], notes = [] } = store.incidents ?? {}, open = openIncidents();
  return [
    listPanel('Open', open.length ? open.map(openEntry) : [h('li.soft', 'No open incidents.')], incidentControls()),
    listPanel('Silences', silences.map(silenceEntry)),
    windowsPanel(),
    listPanel('Notes', notes.map(note => h('li.ends', { key: note.number }, noteText(note), removeNote(note)))),
    listPanel('Ended', incidents.filter(incident => incident.ended).map(incident => incidentEntry(incident))),
  ];
}
