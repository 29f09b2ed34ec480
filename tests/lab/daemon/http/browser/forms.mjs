// What the forms write into cluster.yaml, and the jobs on many checks. The second parameter is
// `desktop` or `phone`.

import assert from 'node:assert/strict';
import { exec } from 'node:child_process';
import { promisify } from 'node:util';
import { DESKTOP, MARKUP, PHONE, audit, eventually, nodes, parameters, play, quorate, sees } from './harness.mjs';
import { Operator, enableWeb, startSite } from './operator.mjs';

const [alpha] = nodes;
const SECRET = 'swordfish-0123456789', BEAT = 'Anna\'s $job/1';
const [{ urls, link }, site] = await Promise.all([enableWeb(), startSite()]);
const anna = await Operator.at(link, parameters[1] === 'phone' ? PHONE : DESKTOP), { page, dialog } = anna;

const report = async (...words) => JSON.parse(await quorate(alpha, ...words, '--json'));
const stored = () => page.evaluate(async () => (await fetch('/api/document')).json());
const storedCheck = async name => (await stored()).tree.checks.find(check => check.name === name);
const hasState = (name, state) => eventually(async () => assert.equal((await report('checks')).checks.find(check => check.name === name).state, state));
const unfold = title => anna.activate(dialog.getByText(title, { exact: true }));
const visit = name => page.goto(`${urls.alpha}checks/${encodeURIComponent(name)}`);
const shell = line => promisify(exec)(line, { env: { PATH: process.env.PATH } });
const listed = names => eventually(async () => assert.deepEqual(await page.locator('.checks a').allTextContents(), names));

await play({
  async 'a contact is tested before it is saved'() {
    await quorate(alpha, 'contact', 'add', 'ops', `webhook=${site.url}/ops`, '--default');
    await anna.choosePassword();
    await anna.follow('Settings');
    await anna.begin('Add contact');
    await anna.enter({ Name: 'phone', Kind: ['Webhook'], URL: `${site.url}/phone` });
    await anna.press('Send a test');
    await dialog.locator('[data-state=up]').waitFor();
    assert.deepEqual([site.received.length, (await stored()).tree.contacts.length], [1, 1]);
    await audit(page);
    await anna.finish('Save', 'Saved phone.');
  },

  async 'the line that a new beat shows works in a shell, and a clone has another token'() {
    await anna.follow('Checks');
    await anna.begin('Add a check');
    await anna.enter({ Name: BEAT, Kind: ['Beat (cron job)'], Period: '1h', Group: 'Jobs' });
    assert.equal(await dialog.getByLabel('Interval').count(), 0);
    const line = await dialog.locator('pre').innerText(), token = await anna.field('Token').inputValue();
    await audit(page);
    await anna.finish('Save', 'Saved');
    await sees(page.locator('#view'), line, /every 1\sh/);
    await audit(page);
    await shell(line);
    await hasState(BEAT, 'up');
    await anna.begin('Clone');
    await anna.enter({ Name: 'dump' });
    const own = await dialog.locator('pre').innerText();
    assert.ok(!own.includes(token));
    await anna.finish('Save', 'Saved dump.');
    await eventually(() => shell(own));
    await anna.begin('Edit');
    await anna.press('Generate a new token');
    const renewed = await dialog.locator('pre').innerText();
    await anna.finish('Save', 'Saved dump.');
    await eventually(() => shell(renewed));
    await assert.rejects(shell(own), /403/);
  },

  async 'the boxes of the contacts show who is alerted'() {
    for (const [box, notify] of [['phone', ['+phone']], ['ops', ['phone']], ['phone', []], ['ops', undefined]]) {
      await anna.begin('Edit');
      await anna.enter({ [box]: true });
      assert.equal(await dialog.getByText('Nobody is alerted').isVisible(), notify?.length === 0);
      await anna.finish('Save', 'Saved dump.');
      assert.deepEqual((await storedCheck('dump')).notify, notify);
    }
  },

  async 'two edits that fill different fields of an empty mapping are both kept'() {
    await quorate(alpha, 'check', 'add', 'shop', `http=${site.url}`, `bearer=${SECRET}`, 'on=each');
    await visit('shop');
    await anna.begin('Edit');
    await quorate(alpha, 'check', 'set', 'shop', 'expect.status=200', 'headers.Accept=text/html');
    await unfold('HTTP options');
    await unfold('More options');
    await anna.enter({ Interval: '45s', 'Judge each node separately': true, 'Warn if slower than': '7.5s', 'Request headers': 'User-Agent: test' });
    await audit(page);
    await anna.finish('Save', 'Saved shop.');
    const { every, expect, headers, on, each } = await storedCheck('shop');
    assert.deepEqual([every, Object.keys(expect), Object.keys(headers), on ?? each], ['45s', ['status', 'latency'], ['Accept', 'User-Agent'], undefined]);
  },

  async 'a clone says that it has the secrets of its original, and has them'() {
    const other = await startSite();
    await anna.begin('Clone');
    await sees(dialog, 'uses the secrets of shop');
    await anna.enter({ Name: 'wiki', URL: other.url, Interval: '1s' });
    await audit(page);
    await anna.finish('Save', 'Saved wiki.');
    await eventually(() => assert.equal(other.authorization, `Bearer ${SECRET}`));
  },

  async 'a redirect to another host is refused, and a schedule needs a zone if the browser has another'() {
    await anna.follow('Checks');
    await anna.begin('Add check');
    await anna.enter({ Name: 'moved', URL: `${site.url}/moved` });
    await anna.press('Save');
    await anna.seesErrorAt('URL', /another host: http:\/\/localhost:\d+\/login/);
    await anna.enter({ Kind: ['Beat (cron job)'], Period: '0 3 * * *' });
    await anna.press('Save');
    await anna.seesErrorAt('Period', /no time zone.*your browser has Europe\/Berlin/);
    await anna.enter({ Period: '0 3 * * * Asia/Tokyo' });
    await anna.finish('Save', 'Saved moved.');

    await anna.begin('Edit');
    await anna.enter({ Period: '0 4 * * *' });
    await anna.finish('Save', 'Saved moved.');
    assert.equal((await storedCheck('moved')).beat, '0 4 * * * Asia/Tokyo');
    await quorate(alpha, 'check', 'remove', 'moved');
    await visit('wiki');
  },

  async 'a window has a title and weekdays, and can be edited'() {
    await anna.begin('Plan maintenance');
    await anna.enter({ Title: MARKUP, When: ['Every week'], Sun: true });
    await anna.press('Save');
    await sees(dialog, 'This is required.');
    await anna.enter({ Tue: true, Sat: true, 'Start time': '23:30' });
    await audit(page);
    await anna.finish('Save', 'planned');
    await quorate(alpha, 'silence', 'shop', '--weekly', 'Fri-Mon 2:00-24:00');
    await anna.follow('Incidents');
    await anna.begin(/^Edit: Every Fri/);
    await anna.enter({ Sat: true });
    await anna.finish('Save', 'planned');
    assert.deepEqual((await stored()).tree.silences.map(planned => planned.weekly), ['Tue,Sat 23:30-04:00 Europe/Berlin', 'Mon,Fri,Sun 02:00-24:00 UTC']);
    await anna.begin(`Edit: ${MARKUP}`);
    await anna.enter({ When: ['Every month'], 'Days of the month': 'last Fri', 'Ends on': ['Mon'] });
    await anna.finish('Save', 'planned');
    assert.deepEqual((await stored()).tree.silences[0], { title: MARKUP, monthly: 'last Fri 23:30-Mon 04:00 Europe/Berlin', checks: ['wiki'] });
  },

  async 'an ended incident lists its alert and its all-clear, and the silence of a group is one entry'() {
    await quorate(alpha, 'beat', BEAT, '--fail', 'broken');
    await sees(page, 'Alert to ops: delivered');
    await quorate(alpha, 'beat', BEAT);
    await sees(page, 'All-clear to ops: delivered', 'Alert to ops: delivered');
    await quorate(alpha, 'silence', '--group', 'Jobs', '--for', '1h');
    await sees(page, 'The group Jobs');
    assert.equal(await page.getByRole('button', { name: /^End/ }).count(), 1);
    await audit(page);
    await anna.finish('End: the group Jobs', 'ended');
    assert.deepEqual((await report('incidents')).silences, []);
  },

  async 'a selection is paused in one revision, a count filters, and only what is listed is removed'() {
    const { revision } = await stored();
    await anna.follow('Checks');
    await anna.enter({ 'Select shop': true, 'Select wiki': true });
    await audit(page);
    await anna.finish('Pause', 'Paused 2 checks.');
    assert.equal(await anna.field('Select shop').isChecked(), false);
    await anna.enter({ 'Select all': true });
    await anna.press('2 paused');
    await listed(['shop', 'wiki']);
    await anna.begin('Remove');
    assert.equal(await dialog.getByRole('listitem').filter({ hasText: 'window' }).count(), 2);
    await audit(page);
    await anna.finish('Remove', 'Removed 2 checks.');
    await anna.press('0 paused');
    await listed([BEAT, 'dump']);
    const after = await stored();
    assert.deepEqual([after.revision, after.tree.silences], [revision + 2, undefined]);
    await anna.follow('Settings');
    await sees(page, 'Paused the checks shop and wiki', /removed the checks shop and wiki/i);
    await audit(page);
  },

  async 'an HTTPS check shows the expiry of its certificate and a scale, in the period that was last chosen'() {
    await quorate(alpha, 'check', 'add', 'self', `http=${urls.alpha}`, 'insecure=true', 'every=1s');
    await visit('self');
    await anna.press('24 hours');
    await eventually(async () => {
      await page.reload();
      await page.locator('.scale').getByText(/^0\sms$/).waitFor({ timeout: 5000 });
    });
    await sees(page, '24 hours ago', 'Certificate expires', /in 8\d\d days/);
    await audit(page);
  },
});
