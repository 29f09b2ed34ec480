// What a follower's pages say while the program or its nodes die (R335). The program writes its
// process id to the file in the second parameter.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { DESKTOP, crash, eventually, look, nodes, parameters, play, quorate, sees } from './harness.mjs';
import { Operator, enableWeb, startSite } from './operator.mjs';

const [, pidFile] = parameters;
const [first, second, follower] = nodes, { urls, link } = await enableWeb(), site = await startSite();
const anna = await Operator.at(link.replace(urls.a, urls.c), DESKTOP), { page } = anna;
const headline = page.locator('#summary');

const killProgram = signal => eventually(() => process.kill(Number(readFileSync(pidFile, 'utf8')) || NaN, signal));

await play({
  async 'a follower tells a crash from a restart, and knows the cause'() {
    await anna.choosePassword();
    await sees(page, 'running on a');
    await killProgram('SIGSEGV');
    await sees(page, /service main has failed on a: .*signal 11/, 'running on a');
  },

  async 'a restart on request after that crash is no further failure'() {
    await quorate(first, 'service', 'restart', 'main');
    await eventually(async () => {
      const events = await quorate(follower, 'events');
      assert.deepEqual([/was restarted on a/g, /has failed on a/g].map(it => events.match(it)?.length), [2, 1], events);
    });
  },

  async 'the headline is not green while the program is dead in maintenance'() {
    await quorate(first, 'check', 'add', 'shop', `http=${site.url}`, 'every=2s');
    await sees(headline, 'shop is up');
    await anna.follow('Cluster');
    await quorate(first, 'maintenance', 'on');
    await killProgram('SIGKILL');
    await sees(headline, 'main is down for maintenance');
    await quorate(first, 'maintenance', 'off');
    await quorate(first, 'service', 'restart', 'main');
    await sees(page, 'running on a');
  },

  async 'once the master is in doubt, no part of the page says that the program runs there'() {
    await page.evaluate(() => {
      window.seen = [];
      const record = () => window.seen.push([...document.querySelectorAll('#summary, .pill')].map(it => it.textContent).join('\n'));
      new MutationObserver(record).observe(document.body, { subtree: true, childList: true, characterData: true });
    });
    await crash(first);
    await sees(page.locator('.pill'), /running on [bc]/);
    const seen = await page.evaluate(() => window.seen), doubt = seen.findIndex(text => /down|running on [bc]/i.test(text));
    assert.ok(doubt >= 0, seen.join('\n\n'));
    assert.deepEqual(seen.slice(doubt).filter(text => text.includes('running on a')), []);
  },

  async 'without a master, the page does not claim that no incident is open'() {
    await crash(second);
    await anna.follow('Incidents');
    await sees(page, 'Without a master, this node does not know');
    assert.doesNotMatch(await page.locator('#view').innerText(), /No open incidents/);
  },

  async 'a return to the Cluster view shows no old account'() {
    await page.waitForResponse(/\/api\/incidents/);
    await page.waitForResponse(/\/api\/status/);
    await page.route('**/api/history', () => {});
    await anna.follow('Cluster');
    await sees(page, 'Details of the election');
    assert.equal(await page.getByText('What happened').count(), 0);
    await page.unrouteAll({ behavior: 'ignoreErrors' });
  },

  async 'the page of a dead node links to the others'() {
    await crash(follower);
    await sees(page.locator('#gone'), 'Other nodes');
    assert.deepEqual(await page.locator('#gone a').evaluateAll(all => all.map(it => it.href)), [urls.a, urls.b].map(url => `${url}#/cluster`));
    await look(page, 'dead-node');
  },
});
