// Turns the events of a node into a short account of what happened. It uses no part of a browser.

import { sentence, span } from './format.js';

/** Why a mastership ends on purpose. */
const PLANNED = /^(released|ended-(transfer|failback|step-down|leaving|runner-leaving|standby|suspended))$/;
/** Events that are told as they are, beside all warnings and alarms, with the state of their mark. */
const TOLD = {
  'check-up': 'up', 'service-started': 'up', 'storage-writable': 'up', 'node-isolated-over': 'up',
  'delivery-resumed': 'up', 'peer-both-ways': 'up', 'check-down': 'down',
  'check-acknowledged': 'maintenance', 'check-silenced': 'maintenance', 'service-stopped': 'maintenance',
  'service-interrupted': 'maintenance',
  'node-joined': 'maintenance', 'node-promoted': 'maintenance', 'node-moved': 'maintenance',
  'key-changed': 'maintenance', 'health-changed': 'partly',
};

/** Why the mastership that `event` ends has ended, in the words of `quorate history`. */
const causeOf = ({ change: { cause } }) => cause ? ` (${cause.message})` : '';

/** The entry for a new master. `last` is the one before, and `gap` the event that ended its term. */
function succession(event, { last, gap, wasCutOff }, status) {
  const { time, change: { to } } = event;
  if (!last || !gap) return ['up', `${to} is master${causeOf(event) && `, after ${event.change.from}${causeOf(event)}`}`];
  const gapMs = Date.parse(time) - Date.parse(gap.time), { cause } = gap.change, why = causeOf(gap);
  // The others may have had a master all along.
  if (wasCutOff) return ['up', `${to} is master; this node knew of none for ${span(gapMs)}`];
  if (last === to) return ['partly', `${to} is master again, after ${span(gapMs)} without one${why}`];
  if (PLANNED.test(cause?.code ?? gap.reason) && gapMs < status.dead_after_ms) {
    return ['maintenance', `${last} handed over to ${to}${why}, with ${span(gapMs)} between their terms`];
  }
  // A promise expires this long after the last heartbeat of the master.
  const took = gap.reason === 'promise-expired' ? `about ${span(gapMs + status.promise_ms)}` : span(gapMs);
  return ['partly', `${PLANNED.test(cause?.code) ? 'Handover' : 'Failover'} from ${last} to ${to}${why}, which took ${took}`];
}

/** The [state, text] of an event; nothing if it is only a detail. `seen` is what came before. */
function tell(event, seen, status) {
  const { code, message, change } = event, [peer] = message.split(' ');
  if (change?.to) {
    const entry = succession(event, seen, status);
    Object.assign(seen, { last: change.to, gap: null, wasCutOff: false });
    return entry;
  }
  switch (code) {
    case 'master-changed':
      seen.gap ??= event;
      return null;
    case 'daemon-started': {
      const wasKilled = seen.code && !seen.hasStopped;
      Object.assign(seen, { last: null, gap: null, hasStopped: false, silent: new Map() });
      return wasKilled ? ['partly', `${event.node} started, after it had ended unexpectedly`] : ['paused', `${event.node} started`];
    }
    case 'daemon-stopped':
      seen.hasStopped = true;
      return ['paused', `${event.node} was stopped`];
    case 'quorum-lost':
      seen.wasCutOff = true;
      return ['down', `${event.node} lost contact with the majority`];
    case 'peer-silent':
      seen.silent.set(peer, event.time);
      return ['down', message];
    case 'peer-heard': {
      const since = seen.silent.get(peer);
      seen.silent.delete(peer);
      return since && ['up', `${peer} is back, ${span(Date.parse(event.time) - Date.parse(since))} later`];
    }
    // They repeat peer-silent and peer-heard, which a node only remembers until it stops.
    case 'voter-down':
      return !seen.hasLinks && ['down', message];
    case 'voter-up':
      return !seen.hasLinks && ['up', message];
    default: {
      const state = TOLD[code] ?? { warning: 'partly', alarm: 'down' }[event.level];
      return state && [state, /^(no|the|this|a|cannot) /.test(message) ? sentence(message) : message];
    }
  }
}

/** Two failures or restarts of a service that are closer than this belong to one crash loop. */
const LOOP_WITHIN_MS = 120e3;

/** Joins the last of `entries` with the same failure before it, and with the restart between the two. */
function foldCrashLoop(entries) {
  const last = entries.at(-1), [, service] = last.message.split(' ');
  if (!/^service-(failed|interrupted)$/.test(last.code)) return;
  const isRestart = ({ code, message }) => code !== last.code && /^service-(started|blocked|interrupted)$/.test(code) && message.split(' ')[1] === service;
  const index = entries.findLastIndex(entry => entry !== last && !isRestart(entry)), before = entries[index];
  if (before?.message !== last.message || Date.parse(last.time) - Date.parse(before.time) > LOOP_WITHIN_MS) return;
  const times = (before.times ?? 1) + 1, details = entries.splice(index).flatMap(entry => entry.details);
  entries.push({ ...last, times, details, text: `${last.message} (${times} times)` });
}

/**
 * Entries of `time`, `state` and `text`, the newest first. Each has in `details` its own event and
 * the untold ones that belong to it.
 */
export function account({ events, link_events = [] }, status) {
  const all = [...events, ...link_events].sort((one, other) => Date.parse(one.time) - Date.parse(other.time) || one.seq - other.seq);
  const entries = [], seen = { silent: new Map() };
  let details = [];
  for (const event of all) {
    const [state, text] = tell(event, seen, status) || [];
    seen.code = event.code;
    seen.hasLinks ||= event === link_events[0];
    details.push(event);
    if (!text) continue;
    // The steps of an election belong to its result, and all else to the entry before it.
    const own = event.change ? details : [details.pop()];
    if (event.change || !seen.gap) {
      if (!event.change) (entries.at(-1)?.details ?? own).push(...details);
      details = [];
    }
    const { time, code, message } = event;
    entries.push({ time, code, message, state, text, details: own, isAboutCheck: code.startsWith('check-') });
    foldCrashLoop(entries);
  }
  if (seen.gap && !seen.hasStopped) {
    entries.push({ time: seen.gap.time, state: 'down', text: `${seen.last} is no longer master${causeOf(seen.gap)}, and this node knows of no other`, details });
  } else {
    entries.at(-1)?.details.push(...details);
  }
  return entries.reverse();
}
