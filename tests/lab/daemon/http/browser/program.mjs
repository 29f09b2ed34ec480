// The pages of a cluster that runs one program, at a follower. The program exits while the file in
// the second parameter exists.

import assert from 'node:assert/strict';
import { rmSync, writeFileSync } from 'node:fs';
import { DESKTOP, eventually, look, nodes, parameters, play, quorate, sees } from './harness.mjs';
import { Operator, enableWeb, startSite } from './operator.mjs';

const [, broken] = parameters;
const [master] = nodes, { urls, link } = await enableWeb(), site = await startSite();
const anna = await Operator.at(link.replace(urls.a, urls.c), DESKTOP), { page } = anna;

await play({
  async 'the first page shows the program, above everything else'() {
    await anna.choosePassword();
    await sees(page, 'running on a', 'Ready to take over: b, c', 'Add a contact');
    assert.equal(await page.locator('#view h2').first().textContent(), 'Services');
    await look(page);
  },

  async 'a follower tells a restart, a stop and a start'() {
    for (const [verb, told] of [['restart', 'restarted'], ['stop', 'stopped'], ['start', 'started']]) {
      await quorate(master, 'service', verb, 'main');
      await sees(page, `service main was ${told} on a`);
    }
  },

  async 'a check with slow retries is failing before it is down, and its tries are counted afterwards'() {
    await quorate(master, 'check', 'add', 'shop', `http=${site.url}`, 'every=2s', 'fails=100', 'confirm=1s');
    await anna.follow('Checks');
    await sees(page, 'shop is up');
    // The check must have been up for much longer than it will have been failing.
    await sees(page.locator('.checks'), /^([6-9]|\d\d)\ss$/);
    site.failure = 'closed';
    const began = Date.now();
    await sees(page, 'shop is failing, not yet confirmed', /not yet confirmed: .*status 503/, 'Needs attention', '1 failing');
    const seconds = parseInt(await page.locator('.checks td.state + td').textContent());
    assert.ok(seconds <= (Date.now() - began) / 1000 + 2, `failing for ${seconds} s`);
    await look(page, 'failing');
    for (const [word, found] of [['up', '0 of 1'], ['failing', '1 of 1']]) {
      await page.locator('#filter').fill(word);
      await sees(page, `${found} checks match.`);
    }
    await page.locator('#filter').fill('');
    site.failure = null;
    await sees(page, 'shop is up', /failed tr(y|ies) in the last hour/);
    await look(page);
  },

  async 'the headline tells of a stopped program, although all checks are up'() {
    for (const [stop, start] of [['service stop main', 'service start main'], ['maintenance on --stop', 'maintenance off']]) {
      await quorate(master, ...stop.split(' '));
      await sees(page.locator('#summary'), 'main is stopped on request');
      await sees(page.locator('#also'), 'shop is up');
      await look(page, 'stopped');
      await quorate(master, ...start.split(' '));
      await sees(page.locator('#summary'), 'shop is up');
    }
    await quorate(master, 'check', 'remove', 'shop');
  },

  async 'a phone shows the end of a long name'() {
    const names = ['1', '2'].map(end => `customers-eu-site-production-frontend.example.net-${end}`);
    for (const name of names) await quorate(master, 'check', 'add', name, 'beat=1h');
    await page.setViewportSize({ width: 390, height: 800 });
    await sees(page.locator('.checks'), ...names);
    const isWhole = links => links.map(it => it.getBoundingClientRect().right <= it.parentNode.getBoundingClientRect().right);
    assert.deepEqual(await page.locator('.checks a').evaluateAll(isWhole), [true, true]);
    await page.locator('.checks').scrollIntoViewIfNeeded();
    await look(page, 'long-names');
    for (const name of names) await quorate(master, 'check', 'remove', name);
  },

  async 'a program that crashes on every node is one finding, whose advice names the log'() {
    await anna.follow('Cluster');
    writeFileSync(broken, '');
    await sees(page, /It has failed on \w, \w, which are not eligible/, /service main has failed: .* \(\d+ times\)/);
    await eventually(async () => {
      const text = await page.locator('#view').innerText();
      assert.equal(await page.locator('li.finding:not(li.finding *)', { hasText: 'main' }).count(), 1, text);
      assert.match(text, /read the daemon's log on/i);
      assert.doesNotMatch(text, /service test/);
    });
    await look(page);
    rmSync(broken);
  },
});
