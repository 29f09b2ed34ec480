// The pages of customers: what an edit or a note publishes, and what visitors read about an outage.

import assert from 'node:assert/strict';
import { DESKTOP, eventually, look, nodes, open, play, quorate, sees } from './harness.mjs';
import { Operator, enableWeb } from './operator.mjs';

const [alpha] = nodes, { urls, link } = await enableWeb();
const anna = await Operator.at(link, DESKTOP), { page, dialog } = anna, visitor = await open('about:blank', DESKTOP);
/** A black logo on no background. */
const LOGO = `data:image/svg+xml;base64,${btoa('<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 20 10"><path d="M0 10 5 0l5 10 5-10 5 10z"/></svg>')}`;

// A page with a route does not use the cache, which may keep status.json for 5 s.
await visitor.route('**', route => route.continue());

const run = (...words) => quorate(alpha, ...words);
const file = async path => (await fetch(`http://${alpha.http}/public/${path}`)).json();
const panel = title => visitor.locator('section', { has: visitor.getByRole('heading', { name: title }) });

/** Opens the page `name` once its headline is `headline`, and it has `notes` notes. */
async function visit(name, headline, notes) {
  await eventually(async () => {
    const status = await file(`${name}/status.json`);
    assert.deepEqual([status.headline, status.notes.length], [headline, notes]);
  });
  await visitor.goto(`http://${alpha.http}/public/${name}/`);
  await sees(visitor, headline, 'Past incidents');
}

async function begin(check, action) {
  await page.goto(`${urls.alpha}checks/${check}`);
  await anna.begin(action);
}

async function post(check, text, outcome) {
  await begin(check, 'Post a note');
  await anna.enter({ Text: text });
  await anna.finish('Post', outcome);
}

await play({
  async 'a note says where it is, and a private one stays so when its check is published'() {
    await anna.choosePassword();
    for (const name of ['erp', 'mail']) {
      await run('check', 'add', name, 'beat=1h', 'group=Acme');
      await run('beat', name);
    }
    await post('erp', 'They have not paid.', 'no public page shows it');
    await run('page', 'add', 'acme', 'group=Acme', `logo=${LOGO}`);
    await run('page', 'add', 'bolt', 'group=Bolt');
    await visit('acme', 'All systems operational', 0);
    assert.equal(await visitor.locator('h1').textContent(), 'Status of Acme');
  },

  async 'a note during an outage is under its incident, and one after it is at the top'() {
    await run('beat', 'erp', '--fail', 'broken');
    await post('erp', 'We are at it.\nMore soon.', 'posted on /public/acme/');
    await run('beat', 'erp');
    await post('erp', 'Tonight at 22:00', 'posted on /public/acme/');
    await visit('acme', 'All systems operational', 2);
    assert.match(await panel('Past incidents').innerText(), /Resolved[^]*We are at it\.\nMore soon\./);
    assert.match(await panel('Notices').innerText(), /Tonight/);
    assert.doesNotMatch(await panel('Past incidents').innerText(), /Tonight/);
    await run('silence', 'erp', '--for', '7d');
    await run('silence', '--group', 'Acme', '--for', '30m');
    await run('silence', '--all', '--for', '1h');
    await anna.follow('Incidents');
    await sees(page, 'not public', 'on /public/acme/', 'The group Acme (2 checks)');
    await look(page, 'incidents');
  },

  async 'each silence is ended by itself'() {
    const silenced = async () => JSON.parse(await run('incidents', '--json')).silences.map(({ check }) => check);
    await anna.finish('End: all checks', 'The silence of all checks has ended.');
    await anna.finish('End: the group Acme', 'The silence has ended.');
    assert.deepEqual(await silenced(), ['erp']);
    await run('silence', 'erp', '--end');
  },

  async 'the feed follows each failure of a flapping check'() {
    const known = new Set();
    const hears = title => eventually(async () => {
      const [newest] = (await file('acme/feed.json')).items;
      assert.ok(!known.has(newest.id) && newest.title.startsWith(title), newest.title);
      known.add(newest.id);
    });
    for (let outage = 0; outage < 5; outage++) {
      await run('beat', 'mail', '--fail', 'broken');
      await hears('mail is down');
      await run('beat', 'mail');
      await hears('mail has recovered');
    }
    await visit('acme', 'All systems operational', 2);
    await sees(panel('Past incidents'), 'down several times within');
  },

  async 'a paused outage is neither resolved nor operational'() {
    await run('beat', 'erp', '--fail', 'broken');
    await visit('acme', 'erp is down', 2);
    await run('check', 'pause', 'erp');
    await eventually(async () => assert.ok((await file('acme/status.json')).incidents[0].withdrawn));
    await visit('acme', 'The status of erp is unknown', 2);
    assert.match(await panel('Past incidents').locator('li').first().innerText(), /No longer monitored[^]*down for at least/);
    await look(visitor, 'public');
  },

  async 'a mistyped group and a move to another customer ask first, and the notes stay behind'() {
    await run('check', 'set', 'erp', 'public=true');
    await begin('erp', 'Edit');
    await anna.enter({ Group: 'Acne' });
    await anna.press('Save');
    const question = page.getByRole('dialog', { name: 'Change what a public page shows?' });
    await sees(question, /main public page begins to show erp/, /acme.? stops showing erp/);
    await look(page, 'mistyped');
    await question.getByRole('button', { name: 'Cancel' }).click();
    await sees(dialog.getByRole('alert'), /nothing was changed/i);

    await anna.enter({ Group: 'Bolt' });
    await anna.press('Save');
    await sees(question, /bolt.? begins to show erp, including the uptime and the past incidents/);
    await look(page, 'move');
    await question.getByRole('button', { name: 'Change and save' }).click();
    await sees(page.locator('#toast'), 'Saved erp.');
    await visit('bolt', 'The status of erp is unknown', 0);
  },
});
