// The daily jobs of an operator who has only `operate`: pauses, silences, notes and the search.

import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { DESKTOP, eventually, look, nodes, play, quorate, sees } from './harness.mjs';
import { Operator, enableWeb } from './operator.mjs';

const [alpha] = nodes, JOBS = 40, LONG_NAME = 'the nightly export of all invoices to the archive of the tax office in Frankfurt';
await enableWeb();
const link = await quorate(alpha, 'operator', 'password', 'boris', '--permission', 'operate');
const boris = await Operator.at(link.trim(), DESKTOP), { page, dialog } = boris;
const question = page.getByRole('dialog', { name: 'Shorten a silence?' });

const report = async (...words) => JSON.parse(await quorate(alpha, ...words, '--json'));
const hoursOf = async check => (await report('incidents')).silences.filter(one => one.check === check).map(one => Math.round((Date.parse(one.until) - Date.now()) / 3600e3));

async function finds(words, names) {
  await page.locator('#filter').fill(words);
  await eventually(async () => assert.deepEqual(await page.locator('.checks a').allTextContents(), names));
}

async function silence(What, For) {
  await boris.begin('Silence');
  await boris.field('What').selectOption({ label: What });
  await boris.field('For').selectOption(`${For * 3600e3}`);
  await boris.press('Silence');
}

await play({
  async 'any number of checks is paused and resumed'() {
    const jobs = Array.from({ length: JOBS }, (_, number) => ({ name: `job${number}`, beat: '1h', group: 'Jobs' }));
    const others = ['sign up', 'drop down menu', 'backup', LONG_NAME].map(name => ({ name, beat: '1h' }));
    const file = `${alpha.state}/../checks.yaml`;
    writeFileSync(file, `${await quorate(alpha, 'show')}checks:\n${[...jobs, ...others].map(check => `  - ${JSON.stringify(check)}\n`).join('')}`);
    await quorate(alpha, 'apply', file);
    await boris.choosePassword();
    await finds('jobs', jobs.map(job => job.name));
    for (const [button, outcome, paused] of [['Pause', 'Paused', JOBS], ['Resume', 'Resumed', 0]]) {
      await boris.field('Select all').check();
      await page.getByRole('button', { name: button }).click();
      await sees(page.locator('#toast'), `${outcome} ${JOBS} checks.`);
      assert.equal((await boris.stored()).checks.filter(check => check.paused).length, paused);
    }
  },

  async 'a long name leaves room for its state in the headline of a phone'() {
    await quorate(alpha, 'beat', LONG_NAME, '--fail', 'broken');
    await sees(page.locator('#summary'), `${LONG_NAME} is down`);
    await page.setViewportSize({ width: 390, height: 800 });
    await sees(page.locator('#summary'), '… is down');
    assert.ok(await page.locator('#summary span').evaluate(text => text.scrollHeight <= text.clientHeight));
    await look(page, 'long-name');
  },

  async 'the word of a state finds that state, and a name that has this word'() {
    for (const name of ['sign up', 'backup']) await quorate(alpha, 'beat', name, '--fail', 'broken');
    await quorate(alpha, 'beat', 'drop down menu');
    await finds('drop down menu', ['drop down menu']);
    await finds('sign up', ['sign up']);
    await finds('up', ['sign up', 'drop down menu']);
  },

  async 'a silence shortens another only after a question, and a longer one asks nothing'() {
    await boris.follow('Incidents');
    await silence('The group Jobs', 4);
    await sees(page.locator('#toast'), 'The group Jobs: silenced');
    await silence('job1', 1);
    await sees(question, /The silence of job1 as part of the group Jobs until .* ends in 1\sh/);
    await look(page, 'shorten');
    await page.keyboard.press('Enter');
    await sees(dialog, 'Nothing was changed');
    assert.deepEqual(await hoursOf('job1'), [4]);
    await boris.press('Silence');
    await question.getByRole('button', { name: 'Shorten it' }).click();
    await sees(page.locator('#toast'), 'job1: silenced for 1');
    assert.deepEqual(await hoursOf('job1'), [1]);
    await silence('job1', 12);
    await sees(page.locator('#toast'), 'job1: silenced for 12');
  },

  async 'ending the own silence of a check asks before it ends that of its group'() {
    await silence('The group Jobs', 4);
    await sees(page.locator('#toast'), 'The group Jobs: silenced');
    await boris.press('End: job1');
    await sees(question, /as part of the group Jobs .* ends now/);
    await question.getByRole('button', { name: 'Shorten it' }).click();
    await sees(page.locator('#toast'), 'The silence has ended.');
    await boris.finish('End: the group Jobs', 'The silence has ended.');
    await eventually(async () => assert.deepEqual((await report('incidents')).silences, []));
  },

  async 'a long note is refused at its field, and one of the full length is stored whole'() {
    await boris.begin('Post a note');
    await boris.enter({ Text: 'ü'.repeat(600) });
    await boris.press('Post');
    await boris.seesErrorAt('Text', /1200 bytes, and only 1000/);
    await look(page, 'long-note');
    await boris.enter({ Text: 'ü'.repeat(500) });
    await boris.finish('Post', 'The note is');
    assert.deepEqual((await report('incidents')).notes.map(note => note.text), ['ü'.repeat(500)]);
  },

  async 'the times in the errors of a window are those of the page'() {
    await boris.begin('Plan maintenance');
    await boris.enter({ From: '2021-01-10T10:00', Until: '2021-01-10T12:00' });
    await boris.press('Save');
    await sees(dialog, /until 10 Jan 2021, 12:00 is in the past/);
    await boris.enter({ From: '2040-03-25T02:30', Until: '2040-03-25T05:00' });
    await boris.press('Save');
    await boris.seesErrorAt('From', 'does not exist');
  },
});
