// Labelled inputs, and the input for the value of a declared key.

import { withCode } from './dialog.js';
import { h, show } from './dom.js';
import { sentence } from './format.js';
import { button } from './parts.js';
import { withoutMasks } from './secrets.js';

const LOGO_BYTES_MAX = 48 << 10, LOGO_WIDTH = 480, LOGO_HEIGHT = 96;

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

const untrimmedLines = text => text.split('\n').filter(line => line.trim());
const lines = text => untrimmedLines(text).map(line => line.trim());
export const isSame = (one, other) => JSON.stringify(one) === JSON.stringify(other);
export const isMapping = value => value?.constructor === Object;
export const isFile = value => isMapping(value) && Object.keys(value).join() === 'file';
const isSimple = value => typeof value !== 'object' || value === null || isFile(value);

const scalarText = value => isFile(value) ? `{file: ${value.file}}` : `${value ?? ''}`;

function parseScalar(text) {
  const [, file] = /^\{ *file: *(.+?) *\}$/.exec(text) ?? [];
  return file ? { file } : text;
}

/** Asks the node to read `text` as YAML, with the parser of the commands. */
const asYaml = text => ({ 'typed YAML': text });

/** A text to search for is taken as typed. */
const linesOf = (key, text) => key.type === 'verbatim' ? untrimmedLines(text) : lines(text);

function parseList(key, text) {
  const items = linesOf(key, text);
  if (items.length > 1) return items;
  if (key.type !== 'verbatim' && items[0].startsWith('[')) return asYaml(items[0]);
  return key.shape === 'one-or-more' || key.words.includes(items[0]) ? items[0] : items;
}

/** Lines of `name: value`. Where a value may be a list or a mapping, it is written as in YAML. */
function pairsInput(key, pairs) {
  const isYaml = text => key.type === 'scalar' && /^[[{"']/.test(text);
  const needsQuotes = text => isYaml(text) || key.type === 'scalar' && /^\s|\n|\s$/.test(text);
  const textOf = value => isFile(value) ? scalarText(value) : isSimple(value) && !needsQuotes(value) ? `${value}` : JSON.stringify(value);
  const known = new Map(Object.entries(pairs ?? {}).map(pair => [`${pair[0]}: ${textOf(pair[1])}`.trim(), pair]));
  const parsePair = text => {
    const [, name, value] = /^(.*?) *: +(.*)$/.exec(text) ?? /^(.*?) *:(.*)$/.exec(text) ?? [];
    return known.get(text) ?? [name, isYaml(value) ? asYaml(value) : parseScalar(value)];
  };
  const fault = text => {
    const names = lines(text).map(parsePair).map(([name]) => name);
    if (names.includes(undefined)) return `line ${names.indexOf(undefined) + 1} is not \`name: value\``;
    const spellings = key.name === 'headers' ? names.map(name => name.toLowerCase()) : names;
    const repeated = names.find((_, index) => spellings.indexOf(spellings[index]) < index);
    const remedy = key.type === 'scalar' ? 'all its conditions on one line, as in `{above: 1, below: 5}`' : 'its values on one line';
    return repeated !== undefined && `\`${repeated}\` is on two lines: write ${remedy}`;
  };
  return { input: area([...known.keys()].join('\n')), note: 'One `name: value` on each line.', parse: text => Object.fromEntries(lines(text).map(parsePair)), fault };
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
  const input = area(value?.length === 0 && key.type !== 'verbatim' ? '[]' : [value ?? []].flat().map(scalarText).join('\n'));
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
  const scale = Math.min(LOGO_WIDTH / image.width, LOGO_HEIGHT / image.height);
  const canvas = h('canvas', { width: Math.ceil(scale * image.width), height: Math.ceil(scale * image.height) });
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

/** An area turns each line end into `\n`, so those of the stored `text` are put back. */
function multiLineInput(text) {
  const hasReturns = text.includes('\r\n') && !/(?<!\r)\n/.test(text);
  return { input: area(text), parse: typed => parseScalar(hasReturns ? typed.replaceAll('\n', '\r\n') : typed) };
}

/** The node converts escapes as in a command. Only a text that it would get back from them is shown with escapes (`unescaped` in targets.rs). */
function sentTextInput(text) {
  const escapeOf = letter => ({ '\r': '\\r', '\n': '\\n', '\t': '\\t' })[letter] ?? `\\x${letter.charCodeAt().toString(16).padStart(2, '0')}`;
  const escaped = text.replace(/[^ -~\P{ASCII}]/gu, escapeOf);
  const isConverted = /^\\x|\\r\\n|\\[rn]$/.test(escaped) && !/\\|^[{[].*\p{Cc}.*[}\]]/su.test(text);
  if (escaped !== text && !isConverted) return multiLineInput(text);
  return { input: line(escaped), note: 'Write a line end as `\\r\\n`. If the text has one, or begins with `\\x`, `\\t` and `\\x01` stand for bytes too.', parse: parseScalar };
}

function timeInput(value) {
  const fault = typed => localTime(utcTime(typed)) !== typed && 'this time does not exist in your time zone, because the clocks change then';
  return { input: line(localTime(value), 'datetime-local'), parse: utcTime, fault };
}

function textInput(key, value, suggestions) {
  const text = scalarText(value);
  if (key.name === 'send') return sentTextInput(text);
  if (key.type === 'verbatim' || /PEM|template|\d{4} bytes/.test(key.takes) || text.includes('\n')) return multiLineInput(text);
  const input = line(text, key.secret && !text ? 'password' : /^a URL/.test(key.takes) && 'url');
  const extra = suggestions?.length > 0 && h('datalist', { id: `list-${++lastId}` }, suggestions.map(name => h('option', { value: name })));
  if (extra) input.setAttribute('list', extra.id);
  if (/^`[^`]*`$/.test(key.default)) input.placeholder = key.default.replace(/[`"]/g, '');
  if (key.type === 'duration') return { input, note: 'With a unit: `ms`, `s`, `m`, `h` or `d`.', parse: typed => typed.trim() };
  const parse = typed => key.type === 'whole' && /^\s*\d{1,15}\s*$/.test(typed) ? Number(typed) : parseScalar(key.secret ? typed : typed.trim());
  return { input, extra, parse };
}

function switchInput(key, value) {
  const isOn = value === undefined ? undefined : /^(true|yes|on)$/i.test(value), usual = { '`true`': true, '`false`': false, off: false }[key.default?.replace(/^off, except.*/, 'off')];
  if (usual === undefined) {
    return { input: select([['', 'Default'], ['true', 'Yes'], ['false', 'No']], `${isOn}`), parse: text => text === 'true' };
  }
  const input = h('input', { type: 'checkbox', checked: isOn ?? usual });
  return { input, text: () => input.checked === usual ? '' : 'other', parse: () => !usual };
}

/** The `input` that suits a key. `parse` turns its `text`, unless that is empty, into a value. `fault` may say why that would lose something. */
function inputFor(key, value, suggestions) {
  const isList = key.shape === 'list' || key.shape === 'one-or-more' || key.type === 'command';
  const isLine = item => isSimple(item) && isSame(linesOf(key, scalarText(item)), [scalarText(item)]);
  if (isList && [value ?? []].flat().every(isLine)) return listInput(key, value);
  if (key.shape === 'pairs') return pairsInput(key, value);
  if (!isSimple(value) || key.shape === 'entries') return { input: area(JSON.stringify(value, null, 2) ?? ''), note: 'As JSON or YAML.', parse: asYaml };
  if (key.type === 'switch') return switchInput(key, value);
  if (key.type === 'choice') {
    const words = new Set([...key.words, scalarText(value)].filter(Boolean));
    return { input: select([['', 'Default'], ...[...words].map(word => [word, word])], scalarText(value)) };
  }
  if (key.takes === 'a time') return timeInput(value);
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

/**
 * A field whose value is replaced as a whole. It keeps `value` as it is written until `entered()` changes.
 * After a conflict, cluster.yaml has another value, so even the initial one is a change.
 */
export function wholeField({ node, input, fail }, value, entered) {
  const initial = entered(), isKept = () => isSame(entered(), initial), read = () => isKept() ? value : entered();
  let hasConflict = false;
  return {
    node,
    input,
    read,
    changes: path => isKept() && !hasConflict ? [] : [{ path, set: read() }],
    fail(path, message, isConflict) {
      hasConflict ||= isConflict;
      return fail(message);
    },
  };
}

/** Makes `field` list a change for each name of the pairs `value`. */
function byName(field, value) {
  const conflicts = new Set();
  return {
    ...field,
    changes(path) {
      const pairs = field.read() ?? {}, isChanged = name => conflicts.has(name) || !isSame(pairs[name], value?.[name]);
      return [...new Set([...Object.keys({ ...pairs, ...value }), ...conflicts])].filter(isChanged).map(name => ({ path: [...path, name], set: pairs[name] }));
    },
    fail(path, message, isConflict) {
      if (isConflict) conflicts.add(path[0]);
      return field.fail(path, message);
    },
  };
}

/** A field for one value. `read` returns it, or undefined if the field is empty. */
export function valueField(key, value, label, { signs, suggestions }) {
  const secrets = withoutMasks(value, signs);
  const { input, extra, note, parse = typed => typed, text = () => input.value, fault } = inputFor(key, secrets.shown, suggestions?.[key.name]);
  const help = [key.help ?? description(key, input), note, secrets.note];
  input.required = key.required;
  const parts = labelled(label, input, help.flat().filter(Boolean).join(' '), [extra, secrets.controls(input)]);
  const field = wholeField(parts, value, () => secrets.restore(text().trim() ? parse(text()) : undefined));
  field.fault = () => {
    const isSpaces = key.type === 'verbatim' && /^ +$/.test(text());
    const reason = isSpaces ? 'this has only spaces: remove them, or add a text' : text().trim() && fault?.(text());
    return reason && { reason, path: [] };
  };
  return key.shape === 'pairs' ? byName(field, value) : field;
}
