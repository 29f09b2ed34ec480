// A request belongs to its dialog: what Cancel ends, and what is still reported.

import assert from 'node:assert/strict';
import { DESKTOP, look, nodes, play, quorate, sees } from './harness.mjs';
import { Operator, enableWeb, startSite } from './operator.mjs';

const [alpha] = nodes;
const [{ link }, site] = await Promise.all([enableWeb(), startSite()]);
const anna = await Operator.at(link, DESKTOP), { page, dialog } = anna, toast = page.locator('#toast');
const posted = [];
page.on('request', request => request.method() === 'POST' && posted.push(new URL(request.url()).pathname));

/** Presses `button`, and holds back its request for `path`. Returns a function that lets it go, and waits for the answer. */
async function pressAndHold(button, path) {
  const held = Promise.withResolvers();
  await page.route(`**/api${path}`, held.resolve, { times: 1 });
  await anna.press(button);
  const route = await held.promise;
  return async () => {
    await route.continue();
    await (await route.request().response()).finished();
  };
}

/** Cancels the open dialog, and begins to fill the form that `button` opens. */
async function cancelAndType(button) {
  await anna.press('Cancel');
  await anna.begin(button);
  await anna.enter({ Name: 'half typed' });
}

/** Asserts that the second form is untouched after two rounds of the page's own requests, and closes it. */
async function closeUntouchedForm() {
  for (let round = 0; round < 2; round++) await page.waitForResponse(/\/api\/session/);
  assert.equal(await anna.field('Name').inputValue(), 'half typed');
  await anna.press('Cancel');
}

await play({
  async 'after Cancel during the probe of a Save, nothing more is sent'() {
    await quorate(alpha, 'contact', 'add', 'ops', `webhook=${site.url}/ops`);
    await quorate(alpha, 'check', 'add', 'job', 'beat=1h', 'group=Jobs');
    await anna.choosePassword();
    await anna.begin('Add check');
    await anna.enter({ Name: 'slow', URL: site.url });
    const release = await pressAndHold('Save', '/probe');
    await cancelAndType('Add check');
    await release();
    await closeUntouchedForm();
    assert.deepEqual([posted.includes('/api/edit'), await toast.innerText()], [false, '']);
  },

  async 'an edit that was on its way is reported above the next form, and opens no other view'() {
    await anna.begin('Add check');
    await anna.enter({ Name: 'late', URL: site.url });
    const release = await pressAndHold('Save', '/edit');
    await cancelAndType('Add check');
    await release();
    await sees(dialog.locator('#toast'), 'Saved late.');
    await look(page, 'late-outcome');
    await closeUntouchedForm();
    assert.equal(new URL(page.url()).pathname, '/');
  },

  async 'its failure is reported too, and a question that it raises is not asked'() {
    await quorate(alpha, 'silence', '--group', 'Jobs', '--weekly', 'Sun 02:00-04:00 UTC');
    await quorate(alpha, 'check', 'set', 'late', 'group=Sites');
    await anna.follow('job');
    for (const [values, words] of [[{ Period: 'soon' }, /Edit job: .*soon/], [{ Group: 'Sites' }, /Edit job: Nothing was changed/]]) {
      await anna.begin('Edit');
      await anna.enter(values);
      const release = await pressAndHold('Save', '/edit');
      await cancelAndType('Clone');
      await release();
      await sees(toast, words);
      await look(page, 'late-failure');
      await anna.press('Dismiss');
      await closeUntouchedForm();
    }
    assert.equal((await anna.stored()).silences.length, 1);
  },

  async 'a confirmation that is cancelled before its edit is sent changes nothing'() {
    await anna.follow('Incidents');
    await anna.begin(/^Remove: Every Sun/);
    const before = posted.length, release = await pressAndHold('Remove', '/document');
    await anna.press('Cancel');
    await release();
    for (let round = 0; round < 2; round++) await page.waitForResponse(/\/api\/session/);
    assert.deepEqual(posted.slice(before), []);
  },

  async 'a late result opens above a form, which keeps its text'() {
    await anna.follow('Checks');
    await anna.follow('late');
    const release = await pressAndHold('Probe now', '/request');
    await anna.begin('Clone');
    await anna.enter({ Name: 'half typed' });
    await release();
    await page.getByRole('dialog', { name: 'Probe of late' }).getByRole('button', { name: 'Close' }).click();
    await closeUntouchedForm();
  },

  async 'a test says nothing about a URL that was entered meanwhile, and a Save says that it lacks that one'() {
    await anna.follow('Settings');
    await anna.begin('Edit: ops');
    let release = await pressAndHold('Send a test', '/probe');
    await anna.enter({ URL: `${site.url}/second` });
    await release();
    await sees(dialog, 'You have changed the form meanwhile');
    assert.equal(await dialog.locator('.pill').count(), 0);

    release = await pressAndHold('Save', '/edit');
    await anna.enter({ URL: `${site.url}/third` });
    await release();
    await sees(toast, /Saved ops. That does not include what you have entered/);
  },
});
