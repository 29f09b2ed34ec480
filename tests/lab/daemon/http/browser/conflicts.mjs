// Two operators edit one contact, window or revision. The command line plays the other operator.

import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { DESKTOP, eventually, look, nodes, play, quorate, sees } from './harness.mjs';
import { Operator, enableWeb, startSite } from './operator.mjs';

const [alpha] = nodes;
const [{ urls, link }, site] = await Promise.all([enableWeb(), startSite()]);
const anna = await Operator.at(link, DESKTOP), { page, dialog } = anna;

const run = line => quorate(alpha, ...line.replaceAll('SITE', site.url).split(' '));
const contact = async name => (await anna.stored()).contacts.find(one => one.name === name);
const unfold = () => dialog.locator('details').evaluateAll(all => all.forEach(box => box.open = true));

/** Waits until the line of a contact in the node's own cluster.yaml, which has no masks, matches `pattern`. */
const fileHas = (name, pattern) => eventually(() =>
  assert.match(readFileSync(`${alpha.state}/cluster.yaml`, 'utf8').split('\n').find(line => line.match(`name: "?${name}\\b`)), pattern));

/** Adds a contact, opens its form, and then lets the other operator run `theirs`. */
async function race(name, keys, theirs) {
  await run(`contact add ${name} ${keys}`);
  await anna.begin(`Edit: ${name}`);
  await unfold();
  await run(theirs);
}

async function saveAndSee(...texts) {
  await anna.press('Save');
  await sees(dialog, ...texts);
}

await play({
  async 'a secret that equals the previous one is a conflict, and is then stored'() {
    await run('contact add ops webhook=SITE/ops');
    await anna.choosePassword();
    await anna.follow('Settings');
    await race('one', 'webhook.url=SITE/one webhook.token=first-token', 'contact set one webhook.token=their-token');
    await anna.enter({ 'Bearer token': 'first-token' });
    await saveAndSee('changed this secret');
    await anna.finish('Save', 'Saved one.');
    await fileHas('one', /first-token/);
  },

  async 'a value that is typed back after a conflict is stored'() {
    await race('back', 'webhook=SITE/back after=1m', 'contact set back after=2m');
    await anna.enter({ 'Alert only after': '3m' });
    await saveAndSee('changed this to “2m”');
    await anna.enter({ 'Alert only after': '1m' });
    await anna.finish('Save', 'Saved back.');
    assert.equal((await contact('back')).after, '1m');
  },

  async 'different keys of a webhook that has only a URL do not conflict'() {
    await race('two', 'webhook=SITE/old', 'contact set two webhook.token=their-token');
    await anna.enter({ URL: `${site.url}/mine` });
    await anna.finish('Save', 'Saved two.');
    await fileHas('two', /mine.*their-token/);

    await race('three', 'webhook=SITE/old', 'contact set three webhook=SITE/theirs');
    await anna.enter({ 'Bearer token': 'my-token' });
    await anna.finish('Save', 'Saved three.');
    await fileHas('three', /theirs.*my-token/);
  },

  async 'two changes of that URL conflict without showing it, and it keeps its short form'() {
    await race('four', 'webhook=SITE/old', 'contact set four webhook=SITE/their-secret');
    await anna.enter({ URL: `${site.url}/mine` });
    await saveAndSee('changed this secret');
    assert.doesNotMatch(await dialog.innerText(), /their-secret/);
    await anna.finish('Save', 'Saved four.');
    await fileHas('four', /webhook: "[^"]*mine"/);
  },

  async 'the box of the default contact follows a rename, in both directions'() {
    for (const [name, flag, notify] of [['five', '--no-default', ['ops', 'five2']], ['six', '--default', ['ops', 'five2']]]) {
      await race(name, `webhook=SITE/${name} ${flag}`, `contact set ${name} name=${name}2`);
      await anna.enter({ 'Default contact': true });
      await saveAndSee(`renamed the contact ${name} to ${name}2`);
      assert.doesNotMatch(await dialog.innerText(), /removed this/);
      await anna.finish('Save', `Saved ${name}2.`);
      assert.deepEqual((await anna.stored()).notify, notify);
    }
  },

  async 'after a change of the kind, the form has the new kind and the changes that still apply'() {
    await race('seven', 'ntfy=SITE/seven', 'contact set seven slack=SITE/slack');
    await anna.enter({ Priority: '2', 'Alert only after': '7m' });
    await saveAndSee('changed the kind of the contact seven');
    assert.deepEqual([await anna.field('Kind').inputValue(), await anna.field('Alert only after').inputValue()], ['slack', '7m']);
    await look(page, 'other-kind');
    await anna.finish('Save', 'Saved seven.');
    assert.deepEqual(Object.keys(await contact('seven')).sort(), ['after', 'name', 'slack']);
  },

  async 'a kind that the operator has chosen replaces that of the other operator'() {
    await race('eight', 'ntfy=SITE/eight', 'contact set eight slack=SITE/slack');
    await anna.enter({ Kind: ['Webhook'], URL: `${site.url}/mine` });
    await saveAndSee('changed the kind');
    await anna.finish('Save', 'Saved eight.');
    assert.deepEqual(Object.keys(await contact('eight')).sort(), ['name', 'webhook']);
  },

  async 'a refusal about a secret speaks of the form'() {
    await anna.begin('Edit: one');
    await anna.enter({ URL: 'http://127.0.0.2:9/other' });
    await anna.press('Save');
    await anna.seesErrorAt('Bearer token', 'The stored secret was not meant for 127.0.0.2. Enter it again, or remove it.');
    await anna.press('Cancel');
  },

  async 'Remove asks again after a change or a rename that it has not seen'() {
    await anna.begin('Remove: one');
    await run('contact set one webhook.token=new-token');
    await anna.press('Remove');
    await sees(dialog, 'has just changed the contact one');
    await look(page, 'remove-again');
    await run('contact set one name=uno');
    await anna.press('Remove');
    await sees(dialog, 'renamed the contact one to uno');
    assert.ok(await contact('uno'));
    await anna.finish('Remove', 'Removed uno.');
    assert.equal(await contact('uno'), undefined);
  },

  async 'a conflict over the logo is short, and Go back lists its effects anew'() {
    const logo = letter => `data:image/png;base64,iVBORw0KGgoA${letter.repeat(4000)}`;
    const { revision } = JSON.parse(await run('show --json'));
    await anna.begin('Edit: public page');
    await run(`set public.logo=${logo('A')}`);
    await anna.field('Logo').setInputFiles({ name: 'wide.png', mimeType: 'image/png', buffer: await page.screenshot() });
    await dialog.getByAltText('The logo').waitFor();
    await saveAndSee('Another operator has just changed this. Save again');
    await anna.finish('Save', 'Saved the public page.');

    await anna.begin(`Go back: revision ${revision}`);
    assert.ok((await dialog.innerText()).length < 1000);
    await run('contact set ops after=9m');
    await anna.press('Go back');
    await sees(dialog, 'this list is current again', 'Changes the contact ops');
    await look(page, 'go-back-again');
    await anna.finish('Go back', `Went back to revision ${revision}.`);
  },

  async 'a window is found although an earlier one is removed, and one that is gone can be added anew'() {
    const schedules = async () => (await anna.stored()).silences.map(planned => planned.daily);
    const hours = hour => ['silence', '--all', '--daily', `0${hour}:00-0${hour}:30 UTC`];
    for (const hour of [1, 2, 3, 4]) await quorate(alpha, ...hours(hour));
    await anna.follow('Incidents');
    await anna.begin(/^Remove: Every day from 02/);
    await quorate(alpha, ...hours(1), '--end');
    await anna.finish('Remove', 'The window is removed.');

    await anna.begin(/^Edit: Every day from 03/);
    await quorate(alpha, ...hours(3), '--end');
    await anna.enter({ 'End time': '03:45' });
    await saveAndSee('changed or removed this window');
    await look(page, 'window');
    await anna.finish('Save', 'planned');
    assert.deepEqual(await schedules(), ['04:00-04:30 UTC', '03:00-03:45 UTC']);
  },

  async 'a window that was changed meanwhile keeps that change'() {
    const file = `${alpha.state}/../edited.yaml`;
    await anna.begin(/^Edit: Every day from 04/);
    writeFileSync(file, (await run('show')).replace('04:00-04:30', '05:00-05:30'));
    await run(`apply ${file}`);
    await anna.enter({ Title: 'Patches' });
    await saveAndSee('now has their version');
    await anna.finish('Save', 'planned');
    assert.deepEqual((await anna.stored()).silences, [{ daily: '05:00-05:30 UTC', title: 'Patches' }, { daily: '03:00-03:45 UTC' }]);
  },

  async 'another kind can be chosen although the other operator has added an option of the old one'() {
    await run('check add site http=SITE paused=true');
    await page.goto(`${urls.alpha}checks/site`);
    await anna.begin('Edit');
    await run('check set site method=HEAD every=9s');
    await anna.enter({ Kind: ['TCP'], 'Host and port': '127.0.0.1:9' });
    await saveAndSee('has just changed the check site');
    await anna.finish('Save', 'Saved site.');
    assert.deepEqual((await anna.stored()).checks, [{ name: 'site', paused: true, every: '9s', tcp: '127.0.0.1:9' }]);
  },

  async 'a switch whose default depends on the kind can be set either way'() {
    await anna.follow('Settings');
    await anna.begin('Edit: ops');
    await unfold();
    await anna.enter({ 'Report acknowledgements': ['Yes'] });
    await anna.finish('Save', 'Saved ops.');
    assert.equal((await contact('ops')).acknowledgements, true);
  },
});
