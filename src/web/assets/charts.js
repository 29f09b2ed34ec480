// Uptime bars and the latency chart, with their tooltip.

import { byId, h, svg } from './dom.js';
import { DAY, HOUR, joined, latency, moment, span, utcDay } from './format.js';

const downtime = ms => ms === null ? 'No data' : ms ? `Down for ${span(ms)}` : 'No downtime';

/** The sum of those samples that have data; null if none has. */
export const total = samples => samples.reduce((sum, ms) => ms === null ? sum : sum + ms, null);

/** For each of `length` samples up to `time`, the time that it covers. */
export function sampleTimes(length, { time, step_ms }) {
  const first = Math.floor(Date.parse(time) / step_ms) - length + 1;
  return index => (step_ms === DAY ? utcDay : moment)((first + index) * step_ms);
}

function plot(kind, label, length, describe, paths) {
  const tooltip = share => describe(Math.max(0, Math.min(length - 1, Math.floor(share * length))));
  const frame = { viewBox: `0 0 ${length} 100`, preserveAspectRatio: 'none' };
  return svg('svg', { class: kind, ...frame, role: 'img', 'aria-label': label, tooltip },
    Object.entries(paths).map(([name, d]) => d && svg('path', { class: name, d })));
}

/** A bar for each downtime. They differ in height as well as in colour. */
export function bars(down, stepMs, timeOf, isDownNow) {
  const paths = { none: '', fine: '', short: '', long: '' }, longMs = Math.min(stepMs / 4, HOUR);
  down.forEach((ms, index) => {
    const isLong = ms >= longMs || isDownNow && index === down.length - 1;
    const [kind, inset] = isLong ? ['long', 0] : ms ? ['short', 0] : ms === null ? ['none', 34] : ['fine', 16];
    paths[kind] += `M${index}.12 ${inset}h.76V${100 - inset}h-.76z`;
  });
  return plot('bars', downtime(total(down)), down.length, index => `${timeOf(index)}\n${downtime(down[index])}`, paths);
}

export const axis = (...labels) => h('small.ends', labels.map(label => h('span', label)));

export const legend = () => h('small.legend',
  Object.entries({ fine: 'no downtime', short: 'brief downtime', long: 'long or current downtime', none: 'no data' })
    .map(([kind, words]) => h(`span.${kind}`, words)));

/** The least round number of microseconds that is at least `peak`, and whose half is round too. */
function scaleTop(peak) {
  const least = Math.max(peak, 200), power = 10 ** Math.floor(Math.log10(least));
  return power * [1, 2, 4, 6, 8, 10].find(factor => power * factor >= least);
}

const scaleLabel = us => us < 1e6 ? `${us / 1000}\xa0ms` : `${us / 1e6}\xa0s`;

/** The latency of the last `length` samples, under a heading; nothing if none was measured. */
export function latencyChart(series, scale, length) {
  const values = series.latency_us.slice(-length), down = series.down_ms.slice(-length);
  const measured = values.filter(us => us !== null), peak = Math.max(...measured);
  if (!measured.length) return null;
  const paths = { grid: `M0 50H${length}`, area: '', long: '', curve: '' }, width = Math.max(1, length / 400), top = scaleTop(peak);
  values.forEach((us, index) => {
    if (down[index]) paths.long += `M${index + 1} 0h-${width}V100H${index + 1}z`;
    if (us === null) return;
    const y = (100 - 100 * us / top).toFixed(1), starts = !values[index - 1], ends = !values[index + 1];
    const step = `L${index}.5 ${y}${ends ? 'h.5' : ''}`;
    paths.curve += (starts ? `M${index} ${y}` : '') + step;
    paths.area += (starts ? `M${index} 100V${y}` : '') + step + (ends ? 'V100z' : '');
  });
  const figures = `mean ${latency(total(measured) / measured.length)}, peak ${latency(peak)}`;
  const timeOf = sampleTimes(length, scale);
  const describe = index => `${timeOf(index)}\n${joined(values[index] && latency(values[index]), downtime(down[index]))}`;
  return [
    h('div.ends', h('h3', 'Response time'), h('small', figures)),
    h('div.scaled', plot('chart', `Response time: ${figures}`, length, describe, paths), h('small.scale', [top, top / 2, 0].map(us => h('span', scaleLabel(us))))),
  ];
}

function moveTooltip({ target, clientX }) {
  const tip = byId('tip'), drawing = target.closest?.('svg');
  tip.hidden = !drawing?.tooltip;
  if (tip.hidden) return;
  const { left, top, width } = drawing.getBoundingClientRect();
  tip.textContent = drawing.tooltip((clientX - left) / width);
  tip.style.left = `${Math.max(4, Math.min(clientX - tip.offsetWidth / 2, document.body.clientWidth - tip.offsetWidth - 4))}px`;
  tip.style.top = `${Math.max(4, top - tip.offsetHeight - 6)}px`;
}

for (const type of ['pointermove', 'pointerdown', 'scroll', 'keydown']) addEventListener(type, moveTooltip);
