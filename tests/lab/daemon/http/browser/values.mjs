// A property of all fields that take text: what a form saves means what the same words mean in a
// command, and reads back as typed. Otherwise the form refuses it at a field.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { DESKTOP, MARKUP, eventually, look, nodes, play, quorate, sees } from './harness.mjs';
import { Operator, enableWeb, startSite } from './operator.mjs';

const [alpha] = nodes, SEED = Number(process.env.SEED ?? 1);
const [{ urls, link }, site] = await Promise.all([enableWeb(), startSite()]);
const anna = await Operator.at(link, DESKTOP), { page, dialog } = anna;

const TEXTS = ['[]', '[a, b]', '{a: 1}', '"ok"', 'it\'s', 'a\\tb\\x01\\r\\n', 'C:\\temp', '2xx', '007', '5', '90s', 'true', 'null', 'a: b # c', 'grün', MARKUP];
/** The keys of an entry of each kind. Checks are paused and no contact is a default one, so nothing connects to what is typed. */
const ENTRIES = {
  checks: [`http=${site.url} redirects=0`, 'tcp=127.0.0.1:9', 'dns=a.test', 'tls=127.0.0.1', 'ping=127.0.0.1', 'process=init', 'domain=a.test', 'beat=1h']
    .map(keys => `${keys} paused=true`),
  contacts: [`webhook=${site.url}`, `ntfy=${site.url}/a`, `alertmanager=${site.url}`, 'email.to=a@a.test email.server=127.0.0.1:9', 'telegram.token=1:a telegram.chat=1']
    .map(keys => `${keys} --no-default`),
};

let state = SEED;
const pick = items => items[(state = state * 48271 % 0x7fffffff) % items.length];

const set = (section, ...words) => quorate(alpha, section.slice(0, -1), 'set', ...words);
const isTyped = key => !['switch', 'choice'].includes(key.type) && !['name', 'was', 'needs', 'notify', 'on', 'otherwise', 'token'].includes(key.name);

/** The keys that take text, with their `path` and the `labels` of their groups and of their field. */
function typedKeys(declarations, keys, target, path = [], labels = []) {
  return keys.flatMap(key => {
    const place = { path: [...path, key.name], labels: [...labels, key === target && key.target || key.label] };
    if (key.mapping) return typedKeys(declarations, declarations[key.mapping].keys, null, place.path, place.labels);
    return isTyped(key) || path.length && key.type === 'text' ? { ...key, ...place } : [];
  });
}

async function openForm(section) {
  await page.getByRole('button', { name: section === 'checks' ? 'Edit' : 'Edit: form', exact: true }).click();
  await dialog.waitFor();
  await dialog.locator('details').evaluateAll(all => all.forEach(box => box.open = true));
}

/** The visible field that the `labels` lead to, if the form has one. */
async function fieldAt(labels) {
  const id = await dialog.evaluate((top, [...names]) => {
    const name = names.pop(), within = (scope, legend) => [...scope.querySelectorAll('fieldset')].find(it => it.firstChild.textContent === legend);
    const scope = names.reduce(within, top);
    const label = [...scope.querySelectorAll('label')].find(it => it.textContent === name && it.closest('fieldset, dialog') === scope);
    return label?.checkVisibility() && label.control.id;
  }, labels);
  return id && page.locator(`#${id}`);
}

/** Presses Save, and returns whether the form was accepted. */
async function save() {
  await dialog.getByRole('button', { name: 'Save' }).click();
  await page.waitForFunction(() => !document.querySelector('dialog [aria-busy]'));
  return await dialog.count() === 0;
}

/** A value of cluster.yaml without the differences that mean nothing: types of scalars, lists of one, and short forms. */
function meaning(value, declarations, key) {
  const shorthand = declarations[key?.mapping]?.shorthand;
  if (value?.constructor === Object) return Object.fromEntries(Object.entries(value).map(([name, own]) => [name, meaning(own, declarations)]));
  if (shorthand && value !== undefined) return { [shorthand]: meaning(value, declarations) };
  if (Array.isArray(value)) return value.length === 1 ? meaning(value[0], declarations) : value.map(item => meaning(item, declarations));
  return value === undefined ? value : `${value}`.replace(/REDACTED-\w+/g, 'REDACTED');
}

/** The value of the key `name` on the line of `entry` in the node's own cluster.yaml, which has no masks. */
function secretOf(entry, name) {
  const line = readFileSync(`${alpha.state}/cluster.yaml`, 'utf8').split('\n').find(text => text.match(`name: "?${entry}\\b`));
  const [, quoted, plain] = line.match(String.raw`\b${name}: (?:"((?:\\.|[^"])*)"|([^,}]*))`) ?? [];
  return quoted ?? plain;
}

const counts = { same: 0, formOnly: 0, refused: 0 };

/** Gives `text` to `key` of the entry `form` in its open form, and to that of the entry `twin` by a command. Returns whether it was saved. */
async function compare(section, key, text, meaningIn) {
  const isPairs = key.shape === 'pairs', name = key.type === 'scalar' ? '/v' : 'Accept', typed = isPairs ? `${name}: ${text}` : text;
  const about = `seed ${SEED}, ${section} ${key.path.join('.')}: ${typed}`;
  await (await fieldAt(key.labels)).fill(typed);
  if (!await save()) {
    assert.ok(await dialog.locator('[aria-invalid]').count(), `${about} is refused at no field: ${await dialog.locator('form > .problem').innerText()}`);
    counts.refused++;
    return false;
  }

  // The quotes around a JSON value are those that a shell would remove.
  const word = key.type === 'scalar' && isPairs ? text.replace(/^"(.*)"$/, '$1') : text;
  const isAccepted = await set(section, 'twin', `${[...key.path, ...isPairs ? [name] : []].join('.')}=${word}`).then(() => true, error => {
    assert.ok([1, 2, 65].includes(error.code), error);
    return false;
  });
  const [form, twin] = (await anna.stored())[section].filter(entry => ['form', 'twin'].includes(entry.name)).map(meaningIn);
  if (isAccepted) assert.deepEqual(form, twin, about);
  if (isAccepted && key.secret) await eventually(() => assert.equal(secretOf('form', key.name), secretOf('twin', key.name) ?? 'missing', about));
  counts[isAccepted ? 'same' : 'formOnly']++;

  await openForm(section);
  const shown = await (await fieldAt(key.labels)).inputValue(), isRespelled = isAccepted && key.type !== 'verbatim';
  if (!isRespelled && !JSON.stringify(form).includes('REDACTED')) assert.equal(shown, typed, about);
  return true;
}

/** Compares each key of an entry that `seen` does not have yet. */
async function compareKeys(section, keys, declarations, seen) {
  const kind = declarations[section].kinds.find(({ key }) => keys.match(`^${key.name}[=.]`)), all = [kind.key, ...kind.options, ...declarations[section].keys];
  const reset = async () => {
    for (const name of ['form', 'twin']) await quorate(alpha, section.slice(0, -1), 'add', name, ...keys.split(' '), '--replace');
  };
  await reset();
  await page.goto(urls.alpha + (section === 'checks' ? 'checks/form' : '#/settings'));
  await openForm(section);

  for (const key of typedKeys(declarations, all, kind.key)) {
    const id = `${section} ${key.path} ${key.takes}`, top = all.find(own => own.name === key.path[0]);
    if (seen.has(id) || !await fieldAt(key.labels)) continue;
    seen.add(id);
    const isRisky = key.type === 'verbatim' || key.shape !== 'one';
    let isChanged = false;
    for (const text of new Set([...isRisky ? [TEXTS[0], pick(TEXTS), pick(TEXTS)] : [], pick(TEXTS)])) {
      isChanged = await compare(section, key, text, entry => meaning(entry[top.name], declarations, top)) || isChanged;
    }
    await page.keyboard.press('Escape');
    if (isChanged) await reset();
    await openForm(section);
  }
  await page.keyboard.press('Escape');
}

/** Enters `values` in the form of the check `one`, and returns what is stored then. */
async function saved(values) {
  await openForm('checks');
  for (const [label, text] of Object.entries(values)) await anna.field(label).fill(text);
  assert.ok(await save(), await page.locator('main').innerText());
  return (await anna.stored()).checks.find(check => check.name === 'one');
}

await play({
  async 'a text to search for is taken as typed, and a JSON value as in YAML'() {
    await quorate(alpha, 'contact', 'add', 'ops', `webhook=${site.url}`);
    await quorate(alpha, 'check', 'add', 'one', `http=${site.url}`, 'paused=true');
    await anna.choosePassword();
    await page.goto(`${urls.alpha}checks/one`);
    assert.deepEqual((await saved({ 'Must contain': '2xx' })).expect, { body: '2xx' });
    const json = '/status: "ok"\n/n: {above: 0.5, not: [3, null]}\n/quoted: \'"a"\'';
    assert.deepEqual((await saved({ 'Must contain': ' a \n[]', 'Must not contain': '[]', 'Values in the JSON response': json })).expect,
      { body: [' a ', '[]'], absent: '[]', json: { '/status': 'ok', '/n': { above: '0.5', not: [3, 'null'] }, '/quoted': '"a"' } });
  },

  async 'a repeated name and a line without a value are refused at their field'() {
    await openForm('checks');
    for (const [label, text, words] of [
      ['Values in the JSON response', '/n: {above: 1}\n/n: {below: 2}', '/n is on two lines'],
      ['Request headers', 'Accept: a\naccept: b', 'accept is on two lines'],
      ['Request headers', 'Accept: a\nb', 'Line 2 is not'],
    ]) {
      await anna.field(label).fill(text);
      assert.equal(await save(), false);
      await anna.seesErrorAt(label, words);
      await look(page, 'repeated');
      await anna.field(label).fill('');
    }
    await page.keyboard.press('Escape');
  },

  async 'the escapes of a text to send are those of a command, and an edit keeps the bytes that it does not touch'() {
    await quorate(alpha, 'check', 'add', 'one', 'tcp=127.0.0.1:9', 'paused=true', '--replace');
    assert.equal((await saved({ 'Text to send': 'a\\tb\\x01\\r\\n' })).send, 'a\tb\x01\r\n');
    for (const send of ['a\tb\x01\r\n', 'a\tb', 'a\nb', 'C:\\a\r\n']) {
      await set('checks', 'one', `send=${send}`);
      await openForm('checks');
      const shown = await anna.field('Text to send').inputValue();
      await page.keyboard.press('Escape');
      assert.equal((await saved({ 'Text to send': shown.replace('a', 'z') })).send, send.replace('a', 'z'));
    }
    await sees(page.locator('#toast'), 'Saved one.');
  },

  async 'every field agrees with a command'() {
    const declarations = await page.evaluate(async () => (await fetch('/api/keys')).json()), seen = new Set();
    for (const [section, entries] of Object.entries(ENTRIES)) {
      for (const keys of entries) await compareKeys(section, keys, declarations, seen);
    }
    console.log(seen.size, 'fields', counts);
    assert.ok(seen.size > 70 && Object.values(counts).every(count => count > 0));
  },
});
