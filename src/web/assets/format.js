// Times, durations and figures as text. Times are those of the browser, on a 24-hour clock.

export const MINUTE = 60e3, HOUR = 60 * MINUTE, DAY = 24 * HOUR;

function formatter(options) {
  const format = new Intl.DateTimeFormat(undefined, { hourCycle: 'h23', ...options });
  return time => format.format(new Date(time));
}

const DATE = { month: 'short', day: 'numeric' }, TIME = { hour: '2-digit', minute: '2-digit' };
export const utcDay = formatter({ ...DATE, year: 'numeric', timeZone: 'UTC' });
const thisYear = formatter({ ...DATE, ...TIME });
const anyYear = formatter({ ...DATE, ...TIME, year: 'numeric' });
export const instant = formatter({ ...DATE, ...TIME, second: '2-digit' });

export const moment = time =>
  (new Date(time).getFullYear() === new Date().getFullYear() ? thisYear : anyYear)(time);

/** A text of the node, with its points in time in the zone of the browser. */
export const withLocalTimes = text => text.replace(/\b(since|until|from|at) (\d{4}-\d\d-\d\dT\d\d:\d\d:[\d.]+Z)/g,
  (all, word, time) => Date.parse(time) ? `${word} ${moment(time)}` : all);

export const count = (number, noun) => `${number} ${noun}${number === 1 ? '' : 's'}`;

/** The first `most` of `names`, and the number of the others. */
export const abridged = (names, most = 3) => names.slice(0, most).join(', ') + (names.length > most ? ` and ${names.length - most} more` : '');

/** A duration in its two largest units, or in `most` of them. */
export function span(ms, most = 2) {
  if (ms < 1000) return `${Math.max(0, Math.round(ms))}\xa0ms`;
  if (ms < 10e3 && most > 1) return `${Math.round(ms / 100) / 10}\xa0s`;
  const parts = [[ms / DAY, 'd'], [ms % DAY / HOUR, 'h'], [ms % HOUR / MINUTE, 'min'], [ms % MINUTE / 1000, 's']];
  const first = parts.findIndex(([number]) => number >= 1);
  return parts.slice(first, first + most).filter(([number]) => number >= 1)
    .map(([number, unit]) => `${Math.floor(number)}\xa0${unit}`).join(' ');
}

/** A duration between two times that are known to the second. */
export const rough = ms => span(Math.max(ms, 1000), ms < HOUR ? 1 : 2);

/** Rounds down: any downtime is less than 100%. */
export const percent = ppm => ppm === 1e6 ? '100%' : `${(Math.floor(ppm / 100) / 100).toFixed(2)}%`;

export function latency(us) {
  if (us < 100) return '<\xa00.1\xa0ms';
  return us < 1e6 ? `${(us / 1000).toFixed(us < 1e4 ? 1 : 0)}\xa0ms` : `${(us / 1e6).toFixed(2)}\xa0s`;
}

export const joined = (...parts) => parts.filter(Boolean).join(' · ');

export const sentence = text => text.charAt(0).toUpperCase() + text.slice(1);
