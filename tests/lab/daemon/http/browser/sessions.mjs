// What a browser keeps when a login ends or changes: nothing.

import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { DESKTOP, eventually, look, nodes, play, quorate, sees } from './harness.mjs';
import { Operator, PASSWORD, enableWeb } from './operator.mjs';

const [alpha] = nodes, { urls, link } = await enableWeb();
const anna = await Operator.at(link, DESKTOP), { page } = anna;
const NEW_PASSWORD = `new ${PASSWORD}`;

/** The text of the page and the values of its fields, whether or not they are visible. */
const contents = () => page.evaluate(() => [document.body.textContent, ...[...document.querySelectorAll('input, textarea')].map(it => it.value)].join());
const isGone = secret => eventually(async () => assert.ok(!(await contents()).includes(secret)));

/** Another tab of the same browser. */
async function tabAt(url) {
  const tab = await page.context().newPage();
  await tab.goto(url);
  return Object.assign(new Operator(), { page: tab, dialog: tab.locator('dialog[open]') });
}

async function showToken() {
  await anna.follow('Cluster');
  await anna.begin('Invite a node');
  await anna.press('Create a token');
  await anna.field('Your password').fill(NEW_PASSWORD);
  await page.keyboard.press('Enter');
  return anna.field('Token').inputValue();
}

const linkFor = async (name, permission) => (await quorate(alpha, 'operator', 'password', name, '--permission', permission)).trim();

await play({
  async 'a changed password leaves no trace in the page, and the login is still remembered'() {
    await anna.enter({ 'Stay signed in on this device': true });
    await anna.choosePassword();
    await anna.begin('Password');
    await anna.enter({ 'Current password': PASSWORD, 'New password': NEW_PASSWORD, 'Repeat it': NEW_PASSWORD });
    await look(page, 'password');
    await anna.finish('Save', 'The password is changed');
    await isGone(PASSWORD);
    assert.ok((await page.context().cookies()).find(cookie => cookie.name.startsWith('__Host-id')).expires > 0);
  },

  async 'a used link says so at once, and leads to the pages'() {
    const other = await tabAt(link);
    await sees(other.page, 'This link no longer works');
    await look(other.page, 'used-link');
    await other.follow('Sign in');
    await sees(other.page, 'anna (admin)');
    await other.page.close();
  },

  async 'the back button closes a dialog'() {
    await anna.follow('Settings');
    await anna.begin('Add contact');
    await page.goBack();
    await anna.dialog.waitFor({ state: 'detached' });
  },

  async 'a token ends with a sign-out in another tab, and does not return for the same operator either'() {
    const token = await showToken(), other = await tabAt(urls.alpha);
    await other.press('Sign out');
    await sees(other.page, 'Stay signed in');
    await other.page.close();
    await sees(page, 'Stay signed in');
    await isGone(token);
    await anna.signIn('anna', NEW_PASSWORD);
    await sees(page, 'anna (admin)');
    assert.ok(!(await contents()).includes(token));
  },

  async 'a sign-out that the cluster has not confirmed says so, and a sign-in in another tab ends the form'() {
    await page.route('**/api/logout', async route => {
      await route.fetch();
      await route.fulfill({ status: 503, json: { ok: false, reason: 'the others follow later' } });
    }, { times: 1 });
    await anna.press('Sign out');
    await sees(page, 'the cluster has not confirmed that');
    await look(page, 'unconfirmed-sign-out');
    const other = await tabAt(urls.alpha);
    await other.signIn('anna', NEW_PASSWORD);
    await sees(other.page, 'anna (admin)');
    await other.page.close();
    await sees(page, 'anna (admin)');
  },

  async 'a token ends when another tab signs in as somebody else, without a moment between the logins'() {
    const token = await showToken(), other = await tabAt(await linkFor('boris', 'admin'));
    await other.choosePassword();
    await other.page.close();
    await sees(page, 'boris (admin)');
    await isGone(token);
  },

  async 'an open form outlasts other edits, but not the permission for it'() {
    await anna.follow('Checks');
    await anna.begin('Add a check');
    await anna.enter({ Name: 'half typed' });
    await quorate(alpha, 'set', 'public.title=Other');
    for (let round = 0; round < 2; round++) await page.waitForResponse(/\/api\/session/);
    assert.equal(await anna.field('Name').inputValue(), 'half typed');

    const lowered = `${alpha.state}/../lowered.yaml`;
    writeFileSync(lowered, (await quorate(alpha, 'show')).replace(/(boris[^]*?permission: )admin/, '$1read'));
    await quorate(alpha, 'apply', lowered);
    await sees(page, 'boris (read)');
    await isGone('half typed');
    assert.deepEqual(await page.locator('#view button').allTextContents(), []);
  },
});
