// What the pages show before an edit replaces or deletes something: secrets, conflicts, maintenance
// windows and going back. The command line plays the other operator.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { DESKTOP, eventually, look, nodes, play, quorate, sees } from './harness.mjs';
import { Operator, enableWeb, startSite } from './operator.mjs';

const [alpha] = nodes;
const [{ urls, link }, site] = await Promise.all([enableWeb(), startSite()]);
const anna = await Operator.at(link, DESKTOP), { page, dialog } = anna;
const question = page.getByRole('dialog', { name: 'Remove planned maintenance?' });

const run = (...words) => quorate(alpha, ...words);
const revision = async () => JSON.parse(await run('show', '--json')).revision;
const stored = () => anna.stored();
const storedCheck = async name => (await stored()).checks.find(check => check.name === name);
const unfold = title => anna.activate(dialog.getByText(title, { exact: true }));
const effects = () => dialog.locator('.effects li').allTextContents();

/** Waits until the node's own copy of cluster.yaml, which has no masks, matches `pattern`. */
const fileHas = pattern => eventually(() => assert.match(readFileSync(`${alpha.state}/cluster.yaml`, 'utf8'), pattern));

async function edit(name) {
  await page.goto(`${urls.alpha}checks/${encodeURIComponent(name)}`);
  await anna.begin('Edit');
}

async function beginGoingBack(number) {
  await page.goto(urls.alpha);
  await anna.follow('Settings');
  await anna.begin(`Go back: revision ${number}`);
}

await play({
  async 'going back names the secret that it brings back, and so does the new revision'() {
    await anna.choosePassword();
    await run('contact', 'add', 'ops', `webhook=${site.url}/ops`, 'headers.X-Token=revoked-token');
    const before = await revision();
    await run('set', 'public.title=Shop');
    await run('contact', 'set', 'ops', 'headers.X-Token=current-token');
    await beginGoingBack(before);
    assert.deepEqual(await effects(),
      ['Changes the public page.', 'Changes the contact ops (Webhook).', 'The secret in webhook.headers.X-Token of the contact ops changes.']);
    assert.doesNotMatch(await dialog.innerText(), /(revoked|current)-token/);
    await anna.press('Cancel');
    await page.setViewportSize({ width: 390, height: 320 });
    await beginGoingBack(before);
    assert.equal(await dialog.evaluate(box => box.scrollTop), 0, 'a long dialog opens at its title');
    await look(page);
    await anna.finish('Go back', `Went back to revision ${before}.`);
    await sees(page, 'Changed the public page; changed the contact ops (Webhook)');
    await fileHas(/revoked-token/);
  },

  async 'going back does not list what it keeps'() {
    const before = await revision();
    await run('set', 'stopped_services=main');
    await run('operator', 'password', 'boris');
    await beginGoingBack(before);
    await sees(dialog, 'would change nothing');
    assert.deepEqual([await effects(), await dialog.locator('pre, .primary').count()], [[], 0]);
    await anna.press('Close');
  },

  async 'going back says that it would move a check of a customer to the main page'() {
    await run('check', 'add', 'erp', 'beat=1h', 'group=Acme', 'public=true');
    const before = await revision();
    await run('page', 'add', 'acme', 'group=Acme');
    await beginGoingBack(before);
    await sees(dialog, 'The main public page begins to show erp');
    await look(page);
    await anna.finish('Go back', `Went back to revision ${before}.`);
  },

  async 'no field has a mask, and a secret is kept, replaced or removed as a whole'() {
    await run('check', 'add', 'shop', `http=${site.url}/?key=first-key`, 'bearer=first-bearer', 'headers.X-Key=first-header');
    await edit('shop');
    const texts = await dialog.locator('input, textarea').evaluateAll(all => all.map(input => input.value));
    assert.doesNotMatch(texts.join(), /REDACTED|first-/);
    await look(page);
    await anna.field('Bearer token').press('Backspace');
    await anna.enter({ URL: `${site.url}/?key=①x`, 'Request headers': 'X-Key: ②\nX-Token: ①\nAccept: text/html' });
    await anna.press('Save');
    await anna.seesErrorAt('URL', 'other text around it');
    await anna.enter({ URL: `${site.url}/health?key=①` });
    await anna.finish('Save', 'Saved shop.');
    for (const kept of [/health\?key=first-key/, /first-bearer/, /X-Key: \W?first-header/, /X-Token: \W?first-key/, /Accept/]) await fileHas(kept);
    await anna.begin('Edit');
    await anna.press('Remove the secret');
    await anna.finish('Save', 'Saved shop.');
    assert.equal((await storedCheck('shop')).bearer, undefined);
  },

  async 'two changes of one secret conflict at its field, beside the other conflicts'() {
    await run('check', 'set', 'shop', 'bearer=first-bearer', 'every=1m', 'timeout=5s');
    await edit('shop');
    await run('check', 'set', 'shop', 'bearer=their-bearer', 'every=2m', 'timeout=6s');
    await anna.enter({ 'Bearer token': 'my-bearer', Interval: '3m' });
    await anna.press('Save');
    await sees(dialog, 'changed this secret', 'changed this to “2m”');
    assert.equal(await anna.field('Bearer token').getAttribute('aria-invalid'), 'true');
    await look(page);
    // The other operator has changed this field too, but that was not shown yet.
    await anna.enter({ Timeout: '7s' });
    await anna.press('Save');
    await sees(dialog, 'changed this to “6s”');
    await run('check', 'set', 'shop', 'every=4m');
    await anna.press('Save');
    await sees(dialog, 'changed this to “4m”');
    await anna.finish('Save', 'Saved shop.');
    await fileHas(/my-bearer/);
  },

  async 'a number without a unit is no duration'() {
    await edit('shop');
    await unfold('HTTP options');
    await anna.enter({ 'Warn before expiry': '14' });
    await anna.press('Save');
    await anna.seesErrorAt('Warn before expiry', /without a unit.*14d/);
    await anna.enter({ 'Warn before expiry': '', 'Warn if slower than': '500' });
    await anna.press('Save');
    await anna.seesErrorAt('Warn if slower than', /without a unit.*500ms/);
    await anna.enter({ 'Warn if slower than': '500ms' });
    await anna.finish('Save', 'Saved shop.');
    assert.equal((await storedCheck('shop')).expect.latency, '500ms');
  },

  async 'an edit that would delete a maintenance window asks first'() {
    await run('check', 'add', 'one', 'beat=1h', 'group=Old');
    await run('check', 'add', 'two', 'beat=2h', 'group=New');
    await run('silence', '--group', 'Old', '--weekly', 'Sun 02:00-04:00 UTC');
    await edit('one');
    await anna.enter({ Group: 'New' });
    await anna.press('Save');
    await sees(question, 'The maintenance window Sun 02:00-04:00 UTC is removed');
    await look(page);
    await page.keyboard.press('Enter');
    await sees(dialog, 'Nothing was changed');
    assert.equal((await stored()).silences.length, 1);
    await anna.press('Save');
    await question.getByRole('button', { name: 'Remove and save' }).click();
    await sees(page.locator('#toast'), 'Saved one.');
    assert.equal((await stored()).silences, undefined);
  },

  async 'a clone can be renamed twice, although its first rename has left the old name behind'() {
    for (const [name, Period] of [['first', '3h'], ['second', '4h']]) {
      await page.goto(`${urls.alpha}checks/two`);
      await anna.begin('Clone');
      await anna.finish('Save', 'Saved two (copy).');
      await edit('two (copy)');
      await anna.enter({ Name: name, Period });
      await anna.finish('Save', `Saved ${name}.`);
    }
    await anna.follow('Settings');
    await sees(page, 'Renamed the check two (copy) to second');
  },

  async 'a form says that its check was renamed or removed, and has a way on'() {
    await edit('first');
    await run('check', 'set', 'first', 'name=third');
    await anna.enter({ Period: '5h' });
    await anna.press('Save');
    await sees(dialog, 'renamed the check first to third');
    await look(page);
    await anna.finish('Save', 'Saved third.');
    assert.deepEqual([await storedCheck('first'), (await storedCheck('third')).beat], [undefined, '5h']);

    await run('check', 'add', 'gone', 'beat=6h');
    await edit('gone');
    await run('check', 'remove', 'gone');
    await anna.enter({ Period: '7h' });
    await anna.press('Save');
    await sees(dialog, 'removed the check gone');
    await anna.finish('Save', 'Saved gone.');
    assert.equal((await storedCheck('gone')).beat, '7h');
  },

  async 'a Save whose answer was lost succeeds when it is repeated'() {
    const saveTwice = async outcome => {
      const before = await revision();
      await page.route('**/api/edit', route => route.fetch().then(() => route.abort()), { times: 1 });
      await anna.press('Save');
      await sees(dialog, 'did not answer');
      await anna.finish('Save', outcome);
      assert.equal(await revision(), before + 1);
    };
    await edit('shop');
    await anna.enter({ Name: 'store', Interval: '9m', 'Bearer token': 'last-bearer' });
    await saveTwice('Saved store.');
    await anna.begin('Plan maintenance');
    await saveTwice('planned');
  },
});
