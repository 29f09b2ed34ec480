// Builds elements, and updates the document in place. Strings only ever become text nodes.

const SVG = 'http://www.w3.org/2000/svg';

export const byId = id => document.getElementById(id);

export const topDialog = () => [...document.querySelectorAll('dialog[open]')].at(-1);

export const closeDialogs = () => document.querySelectorAll('dialog[open]').forEach(dialog => dialog.close());

/** Drops what a failed condition leaves behind, so that `count && element(…)` can be content. */
const nodesOf = content => content.flat(Infinity).filter(Boolean)
  .map(part => part instanceof Node ? part : new Text(part));

function fill(node, attributes, content) {
  node.handlers = {};
  for (const [name, value] of Object.entries(attributes)) {
    if (name === 'key') node.key = value;
    else if (typeof value === 'function') node[name] = node.handlers[name] = value;
    else if (value || value === 0) node.setAttribute(name, value === true ? '' : value);
  }
  node.append(...nodesOf(content));
  return node;
}

/**
 * An element: `h('p.soft', 'text')`, or `h('a', { href }, 'text')`. Functions among the attributes
 * become properties, such as `onclick`. `key` identifies the element among its siblings.
 */
export function h(selector, ...content) {
  const [name, ...classes] = selector.split('.');
  const attributes = content[0]?.constructor === Object ? content.shift() : {};
  return fill(document.createElement(name), { class: classes.join(' '), ...attributes }, content);
}

export const svg = (name, attributes, ...content) =>
  fill(document.createElementNS(SVG, name), attributes, content);

/** Makes `content` the content of `parent`. Focus, selections and open details survive. */
export function show(parent, ...content) {
  const focused = document.activeElement;
  updateChildren(parent, nodesOf(content));
  if (focused === document.activeElement) return;
  // A link that has moved to another parent, as a check does when it fails, is a new element.
  const successor = focused.isConnected ? focused : [...parent.querySelectorAll('a')].find(link => link.href === focused.href);
  successor?.focus({ preventScroll: true });
}

function updateChildren(parent, wanted) {
  const identity = node => `${node.nodeName} ${node.key ?? ''}`;
  const old = grouped(parent.childNodes, identity);
  const nodes = wanted.map(node => update(old.get(identity(node))?.shift(), node));
  for (const unused of old.values()) unused.forEach(node => node.remove());
  let next = parent.firstChild;
  for (const node of nodes) {
    if (node === next) next = next.nextSibling;
    else parent.insertBefore(node, next);
  }
}

function update(node, model) {
  if (!node) return model;
  if (node instanceof Text) {
    if (node.data !== model.data) node.data = model.data;
    return node;
  }
  for (const name of new Set([...node.getAttributeNames(), ...model.getAttributeNames()])) {
    const value = model.getAttribute(name);
    if (name === 'open' || value === node.getAttribute(name)) continue;
    if (value === null) node.removeAttribute(name);
    else node.setAttribute(name, value);
  }
  // After a click, the attribute no longer sets the state.
  if (node.type === 'checkbox') node.checked = model.checked;
  for (const name in node.handlers) node[name] = null;
  Object.assign(node, model.handlers, { handlers: model.handlers });
  updateChildren(node, [...model.childNodes]);
  return node;
}

/** A Map from each key to its items, both in the order of their first appearance. */
export function grouped(items, keyOf) {
  const groups = new Map();
  for (const item of items) {
    const key = keyOf(item);
    if (!groups.has(key)) groups.set(key, []);
    groups.get(key).push(item);
  }
  return groups;
}
