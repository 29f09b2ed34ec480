// The page with many checks, and the picture of the README, which is saved at the path in the
// second parameter if there is one.

import assert from 'node:assert/strict';
import { showExample } from './example.mjs';
import { DESKTOP, audit, parameters, play, sees } from './harness.mjs';
import { Operator, enableWeb } from './operator.mjs';

const [, path] = parameters;
const anna = await Operator.at((await enableWeb()).link, DESKTOP), { page } = anna;
const rows = page.locator('.checks a');

await play({
  async 'warnings are amber, and planned work is no alarm'() {
    await anna.choosePassword();
    await showExample(page, 10);
    await sees(page, 'Checkout is down', '1 down', '1 warning', '1 maintenance', /planned work until/);
    const tone = name => page.locator('tr', { hasText: name }).locator('.pill').getAttribute('data-state');
    assert.deepEqual([await tone('Certificate'), await tone('Mail')], ['warning', 'maintenance']);
    await audit(page);
    if (!path) return;
    await page.setViewportSize({ width: 1100, height: 740 });
    await page.screenshot({ path });
    await page.setViewportSize(DESKTOP.viewport);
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
});
