// The jobs of the cluster, edits by two operators at once, permissions, and a failover.

import assert from 'node:assert/strict';
import { DESKTOP, PHONE, audit, crash, eventually, look, nodes, play, quorate, sees } from './harness.mjs';
import { Operator, PASSWORD, enableWeb } from './operator.mjs';

const [alpha, bravo, charlie] = nodes;
const { urls, link } = await enableWeb();
const on = (node, once) => urls[node] + once.slice(once.indexOf('setup#'));
const anna = await Operator.at(on('charlie', link), DESKTOP), { page, dialog } = anna;
let boris;

const file = () => quorate(charlie, 'show');
const isMaster = name => sees(page.locator('#master'), name);
const linkFor = async (name, permission) => (await quorate(charlie, 'operator', 'password', name, '--permission', permission)).trim();

/** Confirms an action until the cluster is ready for it. */
async function confirm(operator, label, about) {
  await operator.begin(`${label}: ${about}`);
  await eventually(async () => {
    await operator.press(label);
    await operator.dialog.locator('[aria-busy]').waitFor({ state: 'detached' });
    assert.equal(await operator.dialog.count(), 0);
  });
}

await play({
  async 'two operators edit one check at once, and neither an edit nor a comment is lost'() {
    await anna.choosePassword();
    boris = await Operator.at(on('alpha', await linkFor('boris', 'admin')), PHONE);
    await boris.choosePassword();
    for (const operator of [anna, boris]) {
      await operator.follow('backup');
      await operator.begin('Edit');
    }
    await boris.enter({ Period: '2h', Group: 'Batch' });
    await boris.finish('Save', 'Saved backup.');
    await anna.enter({ Period: '3h', 'Grace time': '7m' });
    await anna.press('Save');
    await anna.seesErrorAt('Period', 'Another operator has just changed this to “2h”');
    await anna.finish('Save', 'Saved backup.');
    const text = await file();
    for (const part of ['beat: 3h', 'grace: 7m', 'group: Batch', '# the nightly one']) assert.ok(text.includes(part), text);
  },

  async 'another kind replaces the keys of the old one, and an earlier revision brings them back'() {
    const { revision } = JSON.parse(await quorate(charlie, 'show', '--json'));
    await anna.begin('Edit');
    await anna.enter({ Kind: ['TCP'], 'Host and port': charlie.http });
    await anna.finish('Save', 'Saved backup.');
    await sees(page, `tcp · ${charlie.http}`);
    assert.doesNotMatch(await file(), /beat: 3h|grace/);
    await anna.follow('Settings');
    await anna.begin(`View: revision ${revision}`);
    await sees(dialog.locator('ins'), 'grace: 7m');
    await page.keyboard.press('Escape');
    await anna.begin(`Go back: revision ${revision}`);
    await sees(dialog.locator('del'), 'tcp:');
    await audit(page);
    await anna.finish('Go back', `Went back to revision ${revision}.`);
    await eventually(async () => assert.match(await file(), /beat: 3h/));
  },

  async 'a service is stopped and started, mastership moves, and a node is invited'() {
    for (const node of nodes) await quorate(node, 'service', 'add', 'web', 'run.command=/bin/sleep 600');
    for (const operator of [anna, boris]) await operator.follow('Cluster');
    await sees(page, 'running on alpha');
    await sees(page, 'Ready to take over: bravo, charlie');
    const since = async () => JSON.parse(await quorate(nodes[0], 'status', '--json')).services.find(it => it.state === 'running').since;
    const before = await eventually(since);
    await confirm(anna, 'Restart', 'web');
    await eventually(async () => assert.notEqual(await since(), before));
    await confirm(boris, 'Stop', 'web');
    await anna.finish('Start: web', 'web is starting.');
    await sees(page, 'running on alpha');
    await confirm(anna, 'Standby', 'alpha');
    await sees(page, /alpha is on standby .*anna/, 'running on bravo');
    assert.equal(await page.getByRole('button', { name: 'Make master: alpha' }).count(), 0);
    await anna.begin('Make master: charlie');
    await look(page, 'make-master');
    await anna.press('Cancel');
    await boris.finish('End standby: alpha', 'alpha is online.');
    await anna.follow('Settings');
    await sees(page, 'Began the standby of the node alpha', 'Ended the standby of the node alpha', 'Stopped the service web', 'Started the service web');
    await anna.follow('Cluster');
    await confirm(boris, 'Make master', 'alpha');
    await isMaster('alpha');
    await sees(page, /bravo handed over to alpha \(transfer\)/);
    await Promise.all([audit(page), audit(boris.page)]);
    await anna.begin('Invite a node');
    await anna.press('Create a token');
    await anna.field('Your password').fill(PASSWORD);
    await page.keyboard.press('Enter');
    assert.match(await anna.field('Token').inputValue(), /^qj1_/);
    await anna.press('Close');
    await eventually(async () => assert.match(await file(), /invites:/));
  },

  async 'if the answer is lost with the address of the page, the status tells the outcome'() {
    const posts = /\/api\/(request|edit)$/;
    await page.route(posts, async route => {
      const response = await route.fetch(), { outcome } = await response.json();
      await (response.ok() && !['refused', 'rejected', 'failed'].includes(outcome) ? route.abort() : route.fulfill({ response }));
    });
    for (const [label, id, outcome] of [['Make master', 'bravo', 'master'], ['Make master', 'alpha', 'master'], ['Standby', 'bravo', 'on standby']]) {
      await confirm(anna, label, id);
      await sees(page.locator('#toast [data-state=up]'), `${id} is ${outcome}.`);
    }
    await anna.finish('End standby: bravo', 'bravo is online.');
    await page.route(posts, route => route.abort());
    await anna.begin('Make master: bravo');
    await anna.press('Make master');
    await sees(dialog.getByRole('alert'), 'The master is alpha');
    await anna.press('Cancel');
  },

  async 'stopping the service at whose address the page is warns, and names other ways in'() {
    await page.route('**/api/status', async route => {
      const json = await (await route.fetch()).json();
      json.services[0].addresses = [`${new URL(page.url()).hostname}/8`];
      await route.fulfill({ json });
    });
    await sees(page, /\/8/);
    await anna.begin('Stop: web');
    await sees(dialog, 'quorate service start web');
    await audit(page);
    await page.route('**/api/status', route => route.abort());
    await anna.press('Stop');
    await sees(dialog, 'This address no longer answers');
    assert.equal(await dialog.getByRole('link', { name: 'bravo' }).getAttribute('href'), `${urls.bravo}#/cluster`);
    await anna.press('Cancel');
    await page.unrouteAll({ behavior: 'ignoreErrors' });
  },

  async 'a form that is open during a failover is saved, and the login holds on another node'() {
    await anna.follow('Checks');
    await anna.begin('Add check');
    await anna.enter({ Name: 'during', Kind: ['Beat (cron job)'], Period: '1h' });
    await crash(alpha);
    await sees(boris.page, 'This node does not answer');
    await eventually(async () => assert.match(await quorate(charlie, 'status', '--json'), /"master": ?\{\s*"id": ?"(bravo|charlie)"/));
    await anna.finish('Save', 'Saved during.');
    // The cookies move, as they do when the address of a service moves.
    const profile = boris.page.context();
    await profile.addCookies((await profile.cookies()).map(cookie => ({ ...cookie, domain: new URL(urls.bravo).hostname })));
    await boris.page.goto(`${urls.bravo}checks/during`);
    await confirm(boris, 'Remove', 'during');
    await eventually(async () => assert.doesNotMatch(await quorate(bravo, 'show'), /during/));
    await boris.page.close();
  },

  async 'an operator changes the password'() {
    await page.goto(`${urls.charlie}checks/backup`);
    await anna.begin('Password');
    await anna.enter({ 'Current password': 'wrong', 'New password': `new ${PASSWORD}`, 'Repeat it': `new ${PASSWORD}` });
    await anna.press('Save');
    await anna.seesErrorAt('Current password', /password/);
    await anna.enter({ 'Current password': PASSWORD });
    await anna.finish('Save', 'The password is changed');
  },

  async 'the page offers only what the permission allows'() {
    for (const [permission, offered] of [['read', []], ['operate', ['Silence', 'Post a note', 'Plan maintenance', 'Pause']]]) {
      await page.goto(on('charlie', await linkFor(`only-${permission}`, permission)));
      await anna.choosePassword();
      await anna.follow('backup');
      await sees(page, 'Last beat');
      assert.deepEqual(await page.locator('.subject button').allTextContents(), offered);
    }
  },
});
