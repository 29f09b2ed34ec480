// The headline: the gravest of the node's findings and of the states of its checks.

import { isFailing } from './checks.js';
import { grouped } from './dom.js';
import { withLocalTimes } from './format.js';
import { causes, stateOfLevel, store, subject } from './store.js';

/** A longer name would push the state out of the headline on a phone. */
const NAME_LENGTH_MAX = 50;

export const isPhone = () => matchMedia('(max-width: 52rem)').matches;

const shortened = name => isPhone() && [...name].length > NAME_LENGTH_MAX ? `${[...name].slice(0, NAME_LENGTH_MAX - 1).join('')}…` : name;

const having = state => store.checks.checks.filter(check => check.state === state && (!check.planned || state === 'up'));

/** Such as "shop and 2 more are down"; nothing without checks. */
function named(checks, words) {
  const names = checks.map(check => subject({ ...check, name: shortened(check.name) })), { length } = names;
  const who = length > 2 ? `${names[0]} and ${length - 1} more` : names.join(' and ');
  return length > 0 && `${who} ${length > 1 ? 'are' : 'is'} ${words}`;
}

/** What keeps checks in the state `unknown`. */
function withoutVerdict() {
  const unknown = having('unknown'), isSeenDown = check => check.down_at.length > 0, isJob = check => check.kind === 'beat';
  return named(unknown.filter(isSeenDown), 'failing')
    || named(unknown.filter(check => !isJob(check)), 'not checked at the moment')
    || named(unknown, 'waiting for a beat');
}

/** The checks themselves name the targets of these findings. */
const ABOUT_TARGETS = ['targets-down', 'targets-impaired'];

/** A line for each code of `findings`, in their order. */
const linesOf = findings => [...grouped(findings, finding => finding.code).values()]
  .map(([{ state, message }, ...more]) => [state, more.length ? `${message} (and ${more.length} more like it)` : message]);

/** The lines of the form [state, text], of which the first is the headline. */
export function headline() {
  const { level, text, headline: brief, interrupted } = store.status.summary, all = causes().filter(finding => finding.state);
  const tone = stateOfLevel(level);
  // The node's own headline says what the users of the services notice. The details follow it.
  const led = lines => [[tone, brief], ...lines.filter(([, words]) => words !== brief)];
  if (!store.checks?.checks.length) return brief ? led(linesOf(all)) : [[tone, withLocalTimes(text)], ...linesOf(all.slice(1))];
  const found = state => linesOf(all.filter(finding => finding.state === state && !ABOUT_TARGETS.includes(finding.code)));
  const withBrief = lines => (brief && found(tone).some(([, words]) => words === lines[0][1]) ? led(lines) : lines);
  const up = having('up'), planned = store.checks.checks.filter(check => check.planned && !['up', 'paused'].includes(check.state));
  const problems = [
    ...found('down'),
    ['down', named(having('down'), 'down')],
    ...found('partly'),
    ['partly', named(having('unreachable'), 'unreachable') || named(having('partly'), 'down for some nodes')],
    ['unknown', withoutVerdict()],
  ].filter(([, words]) => words);
  const fine = up.length ? ['up', up.length > 1 ? `All ${up.length} checks are up` : named(up, 'up')] : ['paused', 'All checks are paused'];
  const lesser = [
    ['warning', named(store.checks.checks.filter(isFailing), 'failing, not yet confirmed')],
    ['warning', named(having('warning'), 'up, with a warning')],
    ['maintenance', named(planned, 'under planned maintenance')],
  ];
  const calm = [lesser.find(([, words]) => words) ?? fine, ...found('maintenance')];
  // Checks that are up say nothing about a program that is not running.
  if (!problems.length) return interrupted ? led(calm) : calm;
  // The size of the cluster is no news during an outage.
  return [...withBrief(problems), ...lesser.filter(([state, words]) => state === 'warning' && words), ...linesOf(all.filter(({ state, code }) => state === 'maintenance' && ![...ABOUT_TARGETS, 'one-failure'].includes(code)))];
}
