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
    site.failure = 'closed';
    await sees(page, 'shop is failing, not yet confirmed', /not yet confirmed: .*status 503/);
    await look(page);
    site.failure = null;
    await sees(page, 'shop is up', /failed tr(y|ies) in the last hour/);
    await look(page);
    await quorate(master, 'check', 'remove', 'shop');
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
