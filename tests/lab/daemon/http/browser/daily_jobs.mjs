// From an empty cluster to the first alert, and the daily jobs, with markup in every field. The
// second parameter is `desktop` or `phone`.

import assert from 'node:assert/strict';
import { DESKTOP, MARKUP, PHONE, audit, eventually, nodes, parameters, play, quorate, sees } from './harness.mjs';
import { Operator, PASSWORD, enableWeb, startSite } from './operator.mjs';

const [alpha] = nodes;
const CHECK = `Shop ${MARKUP}`, CONTACT = `hook ${MARKUP}`, SECRET = 'swordfish-0123456789';
const [{ urls, link }, site] = await Promise.all([enableWeb(), startSite()]);
const anna = await Operator.at(link, parameters[1] === 'phone' ? PHONE : DESKTOP), { page, dialog } = anna;

const report = async (...words) => JSON.parse(await quorate(alpha, ...words, '--json'));
const file = () => quorate(alpha, 'show');
const arrives = words => eventually(() => site.received.find(body => body.includes(words)) ?? assert.fail(`not received: ${words}`));

const answers = [];
page.on('response', answer => answer.url().includes('/api/') && answers.push(answer.text().catch(() => '')));

await play({
  async 'the one-time link sets a password, and leads to the first steps'() {
    await anna.enter({ 'New password': 'short', 'Repeat it': 'short' });
    await anna.press('Save and sign in');
    await anna.seesErrorAt('New password', /15/);
    await audit(page);
    await anna.choosePassword();
    await sees(page, 'Three steps to your first alert');
    assert.equal(page.url(), urls.alpha);
    await audit(page);
  },

  async 'a contact is added and tested'() {
    await anna.begin('Add a contact');
    await anna.enter({ Name: CONTACT, Kind: ['Webhook'], URL: 'ftp://nowhere' });
    await anna.press('Save');
    await anna.seesErrorAt('URL', /http/);
    await anna.enter({ URL: `${site.url}/${SECRET}` });
    await audit(page);
    await anna.finish('Save', `Saved ${CONTACT}.`);
    await anna.finish('Send a test', `A test message was delivered to ${CONTACT}.`);
    assert.equal(site.received.length, 1);
  },

  async 'a check is probed before it is saved, and a mistake is shown at its field'() {
    await anna.begin('Add a check');
    await anna.press('Probe now');
    await anna.seesErrorAt('Name', 'This is required.');
    await anna.enter({ Name: CHECK, URL: site.url, Group: MARKUP, 'Show on the public page': true, Interval: '1s' });
    for (const title of ['HTTP options', 'More options']) await anna.activate(dialog.getByText(title, { exact: true }));
    await anna.enter({ 'Accepted status codes': '2000', 'Response headers': `X-Note: ${MARKUP}`, 'Bearer token': SECRET, 'Failures until down': '1' });
    await anna.press('Probe now');
    await anna.seesErrorAt('Accepted status codes', '2000');
    await anna.enter({ 'Accepted status codes': '200', 'Response headers': '' });
    site.failure = `body ${MARKUP}`;
    await anna.press('Probe now');
    await sees(dialog, `body ${MARKUP}`);
    assert.ok(!(await file()).includes('Shop'), 'a probe saves nothing');
    await audit(page);
    site.failure = null;
    await anna.finish('Save', `Saved ${CHECK}.`);
    await sees(page, `${CHECK} is up`, 'What each node sees');
  },

  async 'the link in an alert opens its check, where one more tap acknowledges'() {
    site.failure = 'closed';
    const [url] = /https:[^\s"]+\/checks\/[^\s"]+/.exec(await arrives('/checks/'));
    await page.goto('about:blank');
    await page.goto(url);
    const button = page.getByRole('button', { name: 'Acknowledge' }), { y, height } = await button.boundingBox();
    assert.ok(y + height < page.viewportSize().height, 'it needs no scrolling');
    await audit(page);
    await anna.finish('Acknowledge', 'Acknowledged');
    await sees(page, /Acknowledged by .*anna/);
    assert.match((await report('incidents')).incidents[0].acknowledged_by, /anna/);
  },

  async 'a note, a silence and maintenance are set, listed and removed'() {
    await anna.begin('Post a note');
    await anna.enter({ Text: `note ${MARKUP}` });
    await anna.finish('Post', /The note is (posted on \/public\/|recorded, but no public page)/);
    await anna.begin('Silence');
    await anna.finish('Silence', `${CHECK}: silenced`);
    await anna.begin('Plan maintenance');
    await anna.enter({ From: '2099-07-01T22:00', Until: '2099-07-01T21:00' });
    await anna.press('Save');
    await anna.seesErrorAt('Until', '“Until” is not after “From”');
    await anna.enter({ Until: '2099-07-01T23:30' });
    await audit(page);
    await anna.finish('Save', 'The maintenance is planned.');
    assert.match(await file(), /from: "?2099-07-01T20:00:00Z/);
    await anna.follow('Incidents');
    await sees(page, `note ${MARKUP}`, /1 Jul 2099, 22:00 – .*23:30/, 'Silences');
    await audit(page);
    await anna.finish(`End: ${CHECK}`, 'The silence has ended.');
    await anna.begin(/^Remove: note/);
    await anna.finish('Remove', 'The note is removed.');
    const { silences, notes } = await report('incidents');
    assert.deepEqual([silences, notes], [[], []]);
  },

  async 'a check is found, paused and resumed'() {
    site.failure = null;
    await anna.follow('Checks');
    await anna.enter({ 'Search by name, group, target or state': 'shop' });
    await sees(page, '1 of 1 checks match.', '1 up');
    await audit(page);
    await anna.follow(CHECK);
    await anna.finish('Pause', 'Paused');
    await eventually(async () => assert.equal((await report('checks')).checks[0].state, 'paused'));
    await anna.finish('Resume', 'Resumed');
    await anna.begin('Probe now');
    await sees(dialog, /took/);
    await anna.press('Close');
  },

  async 'an edit renames the check in its window too, and keeps the secret that the browser never got'() {
    const linked = page.url();
    await anna.begin('Edit');
    assert.equal(await anna.field('Bearer token').inputValue(), '');
    await anna.enter({ Name: 'Store', Interval: '2s' });
    await anna.finish('Save', 'Saved Store.');
    await sees(page, /every 2\ss/, 'Latest incidents');
    assert.equal(page.url(), `${urls.alpha}checks/Store`);
    assert.match(await file(), /checks: \["?Store"?\]/);
    site.authorization = null;
    await eventually(() => assert.equal(site.authorization, `Bearer ${SECRET}`));
    assert.deepEqual((await Promise.all(answers)).filter(text => text.includes(SECRET)), []);
    await page.goto(linked);
    await sees(page, 'Latest incidents');
    assert.equal(page.url(), `${urls.alpha}checks/Store`);
  },

  async 'the public page gets a logo, a link and a text'() {
    await anna.follow('Settings');
    await sees(page, CONTACT, 'Revision');
    await audit(page);
    await anna.begin('Edit: public page');
    await anna.enter({ Title: MARKUP, Text: `text ${MARKUP}`, Link: 'https://example.net/' });
    const large = `<svg xmlns="http://www.w3.org/2000/svg" width="400" height="200"><!--${'-x'.repeat(40e3)}--><circle r="99"/></svg>`;
    await anna.field('Logo').setInputFiles({ name: 'logo.svg', mimeType: 'image/svg+xml', buffer: Buffer.from(large) });
    await sees(dialog, 'Remove the logo');
    await anna.finish('Save', 'Saved the public page.');
    await eventually(async () => {
      await page.goto(`${urls.alpha}public/`);
      assert.equal(await page.title(), MARKUP);
    });
    await sees(page, `text ${MARKUP}`, 'Store', '90 days ago');
    assert.equal(await page.locator('header img').evaluate(image => image.naturalHeight), 96);
  },

  async 'after signing out, the URL of a check asks for the password and then shows the check'() {
    await page.goto(`${urls.alpha}checks/Store`);
    await anna.press('Sign out');
    await anna.signIn('anna', MARKUP);
    await sees(page.locator('form [role=alert]'), /password/);
    assert.doesNotMatch(await page.locator('body').innerText(), /Store|shop|alpha/);
    // A password manager submits the form without a button.
    await anna.enter({ Name: 'anna', Password: PASSWORD });
    await anna.field('Password').evaluate(field => field.form.requestSubmit());
    await sees(page, 'What each node sees');
  },
});
