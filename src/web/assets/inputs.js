// Labelled inputs, and the input for the value of a declared key.

import { withCode } from './dialog.js';
import { h, show } from './dom.js';
import { sentence } from './format.js';
import { button } from './parts.js';
import { withoutMasks } from './secrets.js';

const LOGO_BYTES_MAX = 48 << 10, LOGO_HEIGHT = 96;

let lastId = 0;

/** `input`, or a group of inputs, with its label and help, as `node`. `fail` shows an error there. */
export function labelled(label, input, help, extra) {
  const id = input.id = `field-${++lastId}`, problem = h('p.problem', { id: `${id}-problem` });
  input.setAttribute('aria-describedby', `${id}-problem ${id}-help`);
  const isGroup = input.matches('[role=group]'), isBox = input.type === 'checkbox';
  if (isGroup) input.setAttribute('aria-labelledby', `${id}-label`);
  const parts = [isGroup ? h('b', { id: `${id}-label` }, label) : h('label', { for: id }, label), input];
  const node = h(isBox ? 'div.field.box' : 'div.field', isBox ? parts.reverse() : parts, extra, problem,
    h('small', { id: `${id}-help` }, help && withCode(help)));
  input.addEventListener('input', () => input.removeAttribute('aria-invalid'));
  const fail = message => {
    show(problem, withCode(message));
    input.setAttribute('aria-invalid', 'true');
    for (let box = input.closest('details'); box; box = box.parentNode.closest('details')) box.open = true;
    input.focus();
    node.scrollIntoView({ block: 'center' });
    return true;
  };
  return { node, input, fail };
}

/** `options` are pairs of a value and its label. */
export const select = (options, chosen) =>
  h('select', options.map(([value, label]) => Object.assign(h('option', { selected: value === chosen }, label), { value })));

const lines = text => text.split('\n').map(line => line.trim()).filter(Boolean);
export const isSame = (one, other) => JSON.stringify(one) === JSON.stringify(other);
export const isMapping = value => value?.constructor === Object;
export const isFile = value => isMapping(value) && Object.keys(value).join() === 'file';
const isSimple = value => typeof value !== 'object' || value === null || isFile(value);

const scalarText = value => isFile(value) ? `{file: ${value.file}}` : `${value ?? ''}`;

function parseScalar(text) {
  const [, file] = /^\{ *file: *(.+?) *\}$/.exec(text) ?? [];
  return file ? { file } : text;
}

function parseList(key, text) {
  const items = lines(text), isAlone = items.length === 1 && (key.shape === 'one-or-more' || key.words.includes(items[0]));
  return text.trim() === '[]' ? [] : isAlone ? items[0] : items;
}

/** A word of YAML as JSON. Only whole numbers remain numbers. */
const quoteWord = word => /^("|(true|false|\d+) *$)/.test(word) ? word : JSON.stringify(word.trim());

function parseJson(text, otherwise = text) {
  try {
    return JSON.parse(text);
  } catch {
    // The node then names what it expects.
    return otherwise;
  }
}

/** Lines of `name: value`. Where a value may be a list or a mapping, it is written as in YAML. */
function pairsInput(key, pairs) {
  const textOf = value => isSimple(value) ? `${isFile(value) ? scalarText(value) : value}` : JSON.stringify(value);
  const valueOf = text => key.type === 'scalar' && /^[[{]/.test(text)
    ? parseJson(text.replace(/"(?:\\.|[^"])*"|[^\s"{}[\],:][^"{}[\],:]*/g, quoteWord), text) : parseScalar(text);
  const known = new Map(Object.entries(pairs ?? {}).map(pair => [`${pair[0]}: ${textOf(pair[1])}`, pair]));
  const parsePair = text => {
    const [, name = text, value = ''] = /^(.*?): +(.*)$/.exec(text) ?? /^(.*?):(.*)$/.exec(text) ?? [];
    return known.get(text) ?? [name, valueOf(value)];
  };
  return { input: area([...known.keys()].join('\n')), note: 'One `name: value` on each line.', parse: text => Object.fromEntries(lines(text).map(parsePair)) };
}

function localTime(time) {
  const date = new Date(time);
  return time ? new Date(date - date.getTimezoneOffset() * 60e3).toISOString().slice(0, 16) : '';
}

export const utcTime = time => new Date(time).toISOString().replace(/\.\d+/, '');

const VERBATIM = { autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false' };
const area = text => h('textarea', { ...VERBATIM, rows: Math.min(6, Math.max(2, text.split('\n').length)) }, text);
const line = (text, type) => h('input', { ...VERBATIM, value: text, type, autocomplete: type === 'password' ? 'new-password' : 'off' });

function listInput(key, value) {
  const input = area(Array.isArray(value) && !value.length ? '[]' : [value ?? []].flat().map(scalarText).join('\n'));
  return { input, note: key.type === 'command' ? 'The program on the first line, and each argument on a line of its own.' : 'One on each line.', parse: text => parseList(key, text) };
}

/** The image in `file` as a data URL, scaled down if it is too large for cluster.yaml. */
async function imageUrl(file) {
  const url = await new Promise((resolve, reject) => {
    const reader = Object.assign(new FileReader(), { onload: () => resolve(reader.result), onerror: reject });
    reader.readAsDataURL(file);
  });
  const image = h('img', { src: url });
  await image.decode();
  if (file.size <= LOGO_BYTES_MAX && /png|jpeg|gif|webp|svg/.test(file.type)) return url;
  const canvas = h('canvas', { width: Math.ceil(LOGO_HEIGHT * image.width / image.height), height: LOGO_HEIGHT });
  canvas.getContext('2d').drawImage(image, 0, 0, canvas.width, canvas.height);
  return canvas.toDataURL('image/webp', 0.9);
}

function imageInput(value = '') {
  let url;
  const extra = h('div.controls'), input = h('input', { type: 'file', accept: 'image/*' });
  const choose = (chosen, problem) => {
    url = chosen;
    show(extra, url && [h('img', { src: url, alt: 'The logo', height: 44 }), button('Remove the logo', () => choose(''))], problem);
  };
  input.onchange = () => imageUrl(input.files[0]).then(choose, () => choose(url, h('p.alarm', 'This file is not an image.')));
  choose(value);
  return { input, extra, text: () => url };
}

function textInput(key, value, suggestions) {
  const text = scalarText(value);
  if (key.name === 'send') {
    const escapes = { '\\r': '\r', '\\n': '\n', '\\\\': '\\' };
    const input = line(text.replace(/[\r\n\\]/g, letter => JSON.stringify(letter).slice(1, -1)));
    return { input, note: 'Write a line end as `\\r\\n`.', parse: typed => parseScalar(typed.replace(/\\[rn\\]/g, code => escapes[code])) };
  }
  if (key.type === 'verbatim' || /PEM|template|\d{4} bytes/.test(key.takes) || text.includes('\n')) return { input: area(text), parse: parseScalar };
  const input = line(text, key.secret && !text ? 'password' : /^a URL/.test(key.takes) && 'url');
  const extra = suggestions?.length > 0 && h('datalist', { id: `list-${++lastId}` }, suggestions.map(name => h('option', { value: name })));
  if (extra) input.setAttribute('list', extra.id);
  if (/^`[^`]*`$/.test(key.default)) input.placeholder = key.default.replace(/[`"]/g, '');
  if (key.type === 'duration') return { input, note: 'With a unit: `ms`, `s`, `m`, `h` or `d`.', parse: typed => typed.trim() };
  const parse = typed => key.type === 'whole' && /^\s*\d+\s*$/.test(typed) ? Number(typed) : parseScalar(key.secret ? typed : typed.trim());
  return { input, extra, parse };
}

function switchInput(key, value) {
  const isOn = value === undefined ? undefined : /^(true|yes|on)$/i.test(value), usual = { '`true`': true, '`false`': false, off: false }[key.default?.split(', except')[0]];
  if (usual === undefined) {
    return { input: select([['', 'Default'], ['true', 'Yes'], ['false', 'No']], `${isOn}`), parse: text => text === 'true' };
  }
  const input = h('input', { type: 'checkbox', checked: isOn ?? usual });
  return { input, text: () => input.checked === usual ? '' : 'other', parse: () => !usual };
}

/** The `input` that suits a key. `parse` turns its `text`, unless that is empty, into a value. */
function inputFor(key, value, suggestions) {
  const isList = key.shape === 'list' || key.shape === 'one-or-more' || key.type === 'command';
  if (isList && [value].flat().every(isSimple)) return listInput(key, value);
  if (key.shape === 'pairs') return pairsInput(key, value);
  if (!isSimple(value) || key.shape === 'entries') return { input: area(JSON.stringify(value, null, 2) ?? ''), note: 'As JSON.', parse: parseJson };
  if (key.type === 'switch') return switchInput(key, value);
  if (key.type === 'choice') {
    const words = new Set([...key.words, scalarText(value)].filter(Boolean));
    return { input: select([['', 'Default'], ...[...words].map(word => [word, word])], scalarText(value)) };
  }
  if (key.takes === 'a time') return { input: line(localTime(value), 'datetime-local'), parse: utcTime };
  return key.name === 'logo' ? imageInput(value) : textInput(key, value, suggestions);
}

/** A key that declares no label is shown by its name. */
export const labelOf = key => key.label ?? sentence(key.name.replaceAll('_', ' '));

/** The help that follows from what the manual says about a key. */
function description(key, input) {
  const isTyped = ['text', 'url', 'password', 'textarea'].includes(input.type);
  const isObvious = key.type === 'duration' || /^(text$|text of at most|text, or a list|a (secret|name|host)$|a URL($|, as|, or a list)|a mapping)/.test(key.takes);
  return [
    key.means,
    isTyped && !isObvious && `Takes ${key.takes}.`,
    input.type !== 'checkbox' && !input.placeholder && key.default && !['none', '`[]`'].includes(key.default) && `Default: ${key.default}.`,
  ];
}

/** A field whose value is replaced as a whole. It keeps `value` as it is written until `entered()` changes. */
export function wholeField({ node, input, fail }, value, entered) {
  const initial = entered(), isKept = () => isSame(entered(), initial);
  return {
    node,
    input,
    read: () => isKept() ? value : entered(),
    changes: path => isKept() ? [] : [{ path, set: entered() }],
    fail: (path, message) => fail(message),
  };
}

/** A field for one value. `read` returns it, or undefined if the field is empty. */
export function valueField(key, value, label, suggestions) {
  const secrets = withoutMasks(value);
  const { input, extra, note, parse = typed => typed, text = () => input.value } = inputFor(key, secrets.shown, suggestions);
  const help = [key.help ?? description(key, input), note, secrets.note];
  input.required = key.required;
  const parts = labelled(label, input, help.flat().filter(Boolean).join(' '), [extra, secrets.controls(input)]);
  const field = wholeField(parts, value, () => secrets.restore(text().trim() ? parse(text()) : undefined));
  const changesOfPairs = path => {
    const pairs = field.read() ?? {}, changed = Object.keys({ ...pairs, ...value }).filter(name => !isSame(pairs[name], value?.[name]));
    return changed.map(name => ({ path: [...path, name], set: pairs[name] }));
  };
  return key.shape === 'pairs' ? { ...field, changes: changesOfPairs } : field;
}
