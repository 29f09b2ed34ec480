// What others get to see and do: a weak password, the password before an invitation, and the page of a group.

import assert from 'node:assert/strict';
import { DESKTOP, MARKUP, PHONE, audit, eventually, nodes, open, play, quorate, sees } from './harness.mjs';
import { Operator, PASSWORD, enableWeb } from './operator.mjs';

const { urls, link } = await enableWeb(), anna = await Operator.at(link, DESKTOP), { page } = anna;

await play({
  async 'a weak password is refused at its field'() {
    await anna.enter({ 'New password': 'anna-qwerty-123456', 'Repeat it': 'anna-qwerty-123456' });
    await anna.press('Save and sign in');
    await anna.seesErrorAt('New password', 'easy to guess');
    await audit(page);
    await anna.choosePassword();
  },

  async 'an invitation needs the password, and its form outlasts the question'() {
    await anna.follow('Cluster');
    await anna.begin('Invite a node');
    await anna.enter({ Role: ['witness'] });
    await anna.press('Create a token');
    await anna.field('Your password').fill('a guess');
    await page.keyboard.press('Enter');
    await anna.seesErrorAt('Your password', 'wrong');
    await audit(page);
    await page.keyboard.press('Escape');
    await sees(page, 'Nothing was changed');
    await anna.press('Create a token');
    await anna.field('Your password').fill(PASSWORD);
    await page.keyboard.press('Enter');
    assert.match(await anna.field('Token').inputValue(), /^qj1_/);
    assert.equal((await quorate(nodes[0], 'show')).match(/role: witness/g).length, 1);
    await anna.press('Close');
  },

  async 'a page is added for a group, and shows only that group'() {
    for (const group of ['Acme', 'Bolt']) await quorate(nodes[0], 'check', 'add', `${group} backup`, 'beat=1h', `group=${group}`);
    await quorate(nodes[0], 'beat', 'Acme backup');
    await anna.follow('Settings');
    await anna.begin('Add page');
    await anna.enter({ 'Name in the address': 'a/b', Acme: true, 'A new group': 'Acme mail', Title: MARKUP });
    await anna.press('Save');
    await anna.seesErrorAt('Name in the address', 'part of an address');
    await audit(page);
    await anna.enter({ 'Name in the address': 'acme' });
    await anna.finish('Save', 'Saved the page acme.');
    await sees(page, 'Acme, Acme mail');
    await audit(page);
    const visitor = await open('about:blank', PHONE);
    await eventually(async () => assert.ok((await visitor.goto(`${urls.alpha}public/acme`)).ok()));
    await sees(visitor, MARKUP, 'Acme backup', '90 days ago');
    assert.doesNotMatch(await visitor.content(), /Bolt/);
    await audit(visitor);
  },

  async 'the page is renamed, emptied and removed'() {
    await anna.begin('Edit: page acme');
    await anna.enter({ 'Name in the address': 'acme-mail', Acme: true, Title: 'Acme mail' });
    await anna.finish('Save', 'Saved the page acme-mail.');
    const visitor = await open('about:blank', DESKTOP);
    await eventually(async () => assert.ok((await visitor.goto(`${urls.alpha}public/acme-mail/`)).ok()));
    await sees(visitor, 'No services are listed yet', 'Past incidents');
    await audit(visitor);
    await anna.begin('Remove: page acme-mail');
    await anna.finish('Remove', 'Removed acme-mail.');
  },

  async 'without its files, as below a sub-path, the page says what is wrong'() {
    assert.doesNotMatch(await page.locator('body').innerText(), /did not load|only shows/);
    await page.route('**/assets/**', route => route.abort());
    await page.reload();
    await sees(page, 'at the root of a host name');
    assert.doesNotMatch(await page.locator('body').innerText(), /only shows/);
  },
});
