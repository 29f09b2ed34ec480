// The links between the nodes, as a drawing and in words.

import { h, svg } from './dom.js';
import { panel } from './parts.js';

/** With more nodes than this, observers are not drawn. */
const DRAWN_MAX = 12;
const CUTS_MAX = 12;

export const votes = node => node.role === 'voter' || node.role === 'witness';

/** Whether `to` receives messages from `from`; null if this node cannot tell. */
function receives(to, from) {
  if (to.isSelf) return from.heard;
  if (from.isSelf) return to.heard ? to.hears_us : null;
  return to.heard && votes(from) ? to.hears.includes(from.id) : null;
}

function drawLink([ax, ay], [bx, by], { there, back }) {
  const length = Math.hypot(bx - ax, by - ay), ux = (bx - ax) / length, uy = (by - ay) / length;
  const at = (along, aside = 0) => `${ax + ux * along - uy * aside} ${ay + uy * along + ux * aside}`;
  const arrow = (tip, base) => `M${at(base, 5)}L${at(tip)}L${at(base, -5)}`;
  const cross = along => `M${at(along - 6, -6)}L${at(along + 6, 6)}M${at(along - 6, 6)}L${at(along + 6, -6)}`;
  const isBroken = there === false || back === false, works = there || back, end = length - 34;
  const kind = isBroken ? works ? 'one-way' : 'down' : works ? 'up' : 'unknown';
  const marks = [there && arrow(end, end - 9), back && arrow(34, 43), isBroken && cross(there ? 50 : back ? length - 50 : length / 2)];
  return [
    svg('path', { d: `M${at(34)}L${at(end)}`, class: kind }),
    svg('path', { d: marks.filter(Boolean).join(''), class: `${kind} marks` }),
  ];
}

function drawNode(node, [x, y]) {
  const role = node.isMaster ? 'master' : node.heard ? node.role : 'silent', line = y < -1 ? y - 52 : y + 48;
  return svg('g', { class: role },
    svg('circle', { cx: x, cy: y, r: 24 }),
    node.isSelf && svg('circle', { cx: x, cy: y, r: 29, class: 'halo' }),
    svg('text', { x, y: y + 6, class: 'sign' }, { master: '★', silent: '✕', witness: 'W', observer: 'O' }[role]),
    svg('text', { x, y: line }, node.id.length > 15 ? `${node.id.slice(0, 14)}…` : node.id),
    svg('text', { x, y: line + 16, class: 'role' }, role + (node.isSelf ? ', this node' : '')));
}

function drawing(nodes, links, label) {
  const start = nodes.length === 2 ? Math.PI : -Math.PI / 2, radius = nodes.length > 4 ? 140 : nodes.length > 1 ? 100 : 0;
  const places = new Map(nodes.map((node, index) => {
    const angle = start + 2 * Math.PI * index / nodes.length;
    return [node, [1.25 * radius * Math.cos(angle), radius * Math.sin(angle)]];
  }));
  const heights = [...places.values()].map(([, y]) => y), top = Math.min(...heights) - 72;
  const viewBox = `-240 ${top} 480 ${Math.max(...heights) + 72 - top}`;
  return svg('svg', { class: 'ring', viewBox, role: 'img', 'aria-label': label },
    links.map(link => drawLink(places.get(link.from), places.get(link.to), link)),
    nodes.map(node => drawNode(node, places.get(node))));
}

function cuts(nodes, links) {
  const ways = links.flatMap(({ from, to, there, back }) => [{ from, to, works: there }, { from: to, to: from, works: back }]);
  return nodes.flatMap(node => {
    const own = ways.filter(way => way.from === node), broken = own.filter(way => way.works === false);
    if (broken.length && !own.some(way => way.works)) return `No reachable node receives anything from ${node.id}.`;
    return broken.map(way => `${way.to.id} receives nothing from ${node.id}.`);
  });
}

export function linksPanel(all) {
  const nodes = all.length > DRAWN_MAX ? all.filter(node => node.isSelf || votes(node)) : all;
  const links = nodes.flatMap((from, index) =>
    nodes.slice(index + 1).map(to => ({ from, to, there: receives(to, from), back: receives(from, to) })));
  const working = links.filter(link => link.there && link.back).length;
  const words = links.length ? `${working} of ${links.length} links work both ways.` : 'This node has no peers.';
  return panel('Links', [
    drawing(nodes, links, words),
    h('p', words, nodes.length < all.length && ' Observers are not drawn.'),
    h('ul', cuts(nodes, links).slice(0, CUTS_MAX).map(text => h('li.alarm', text))),
  ]);
}
