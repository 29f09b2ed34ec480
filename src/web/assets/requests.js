// Requests for JSON, and their repetition.

/** A browser may stretch this pause to a minute. */
const HIDDEN_PAUSE_MS = 30e3;
const PAUSE_MS_MAX = 90e3;

/** An answer with a status other than 2xx. Any other error means that there was no answer. */
export class Refusal extends Error {
  constructor(status, body) {
    super(body.message ?? body.reason);
    Object.assign(this, { status, body });
  }
}

export async function request(path, { limitMs = 20e3, ...options } = {}) {
  const answer = await fetch(path, { ...options, signal: AbortSignal.timeout(limitMs) });
  const isJson = answer.headers.get('Content-Type')?.startsWith('application/json');
  if (answer.ok && isJson) return answer.json();
  const isText = answer.headers.get('Content-Type')?.startsWith('text/plain');
  const body = isJson ? await answer.json() : { message: isText ? (await answer.text()).trim() : `HTTP status ${answer.status}` };
  throw new Refusal(answer.status, body);
}

/**
 * Repeats `work`, one run at a time, and slowly while the page is hidden. Calls `expire` when the result
 * of the last run can no longer pass as current: the browser freezes the page, or the machine has slept.
 * Returns a function that starts a run as soon as possible, and resolves at its end.
 */
export function repeat(work, pauseMs, expire) {
  let timer, waiting, endedAt, running = Promise.resolve();
  const run = async () => {
    waiting = null;
    clearTimeout(timer);
    try {
      // Unlike the clock of timers, this one runs during a sleep.
      if (Date.now() - endedAt > PAUSE_MS_MAX) expire();
      await work();
    } finally {
      endedAt = Date.now();
      timer = setTimeout(start, document.hidden ? HIDDEN_PAUSE_MS : pauseMs());
    }
  };
  const start = () => waiting ??= running = running.then(run, run);
  document.addEventListener('visibilitychange', () => document.hidden || start());
  document.addEventListener('freeze', expire);
  document.addEventListener('resume', start);
  return start;
}
