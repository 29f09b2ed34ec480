// The Checks page with few and with many checks, and the Cluster page after a failover. If the second
// parameter names a folder, the pictures of the README are saved there.

import assert from 'node:assert/strict';
import { showExample } from './example.mjs';
import { DESKTOP, audit, crash, nodes, parameters, play, sees } from './harness.mjs';
import { Operator, enableWeb } from './operator.mjs';

const [, folder] = parameters;
const [master] = nodes, { urls, link } = await enableWeb();
const anna = await Operator.at(link.replace(urls.a, urls.c), DESKTOP), { page } = anna;
const rows = page.locator('.checks a');

async function savePicture(name, height) {
  if (!folder) return;
  await page.setViewportSize({ width: 1100, height });
  await page.evaluate(() => document.activeElement.blur());
  await page.screenshot({ path: `${folder}/${name}` });
  await page.setViewportSize(DESKTOP.viewport);
}

await play({
  async 'warnings are amber, and planned work is no alarm'() {
    await anna.choosePassword();
    await showExample(page, 10);
    await sees(page, 'Checkout is down', '1 down', '1 warning', '1 maintenance', /planned work until/);
    const tone = name => page.locator('tr', { hasText: name }).locator('.pill').getAttribute('data-state');
    assert.deepEqual([await tone('Certificate'), await tone('Mail')], ['warning', 'maintenance']);
    await audit(page);
    await savePicture('checks.png', 830);
  },

  async 'of 500 checks, a dozen are on the first screen, and all can be listed and found'() {
    await showExample(page, 500);
    const { y, height } = await rows.nth(11).boundingBox();
    assert.ok(y + height <= DESKTOP.viewport.height);
    await page.getByRole('button', { name: 'Show all 500 checks' }).click();
    assert.equal(await rows.count(), 500);
    await page.getByRole('searchbox').fill('redis 47');
    assert.deepEqual(await rows.allTextContents(), ['Redis 47']);
  },

  async 'the master dies, and another node takes over its service'() {
    await page.unrouteAll({ behavior: 'ignoreErrors' });
    await page.reload();
    await anna.follow('Cluster');
    await sees(page, 'running on a', 'Ready to take over: b, c');
    await crash(master);
    await sees(page, 'main is running on b; a is down', /Ready to take over: c$/, /silent for/, /Failover from a to b/);
    await audit(page);
    await savePicture('failover.png', 830);
  },
});
