// The bars and uptimes of a year of stored history. The check `shop` was probed for one hour a day, and
// was down for that hour 10 and 200 days ago.

import assert from 'node:assert/strict';
import { DESKTOP, look, nodes, open, play, sees } from './harness.mjs';

const [{ http }] = nodes, page = await open(`http://${http}/public/`, DESKTOP);

/** The positions of the bars of that kind, counted back from the last of `length`. */
const barsOf = async (kind, length) =>
  [...(await page.locator(`.bars .${kind}`).getAttribute('d')).matchAll(/M(\d+)/g)].map(([, index]) => length - 1 - index);

await play({
  async 'the public page begins with the year, by week'() {
    // 362 of 364 hours.
    await sees(page, '1 year ago', '99.45% uptime');
    assert.deepEqual(await barsOf('long', 52), [28, 1]);
    assert.equal((await barsOf('fine', 52)).length, 50);
    await page.getByRole('img', { name: 'Down for 2 h' }).waitFor();
    await look(page, 'year');
  },

  async 'it shows the last 90 days by day'() {
    await page.getByRole('button', { name: '90 days' }).click();
    // 88 of 89 hours.
    await sees(page, '90 days ago', '98.87% uptime');
    assert.deepEqual(await barsOf('long', 90), [10]);
    assert.deepEqual(await barsOf('none', 90), [0]);
  },

  async 'the status page and the badge agree with it'() {
    // 28 of 29 hours.
    assert.match(await (await fetch(`http://${http}/public/badge/uptime/shop.svg`)).text(), /96\.55%/);
    await page.goto(`http://${http}/`);
    await sees(page.locator('.checks'), '98.87%');
    assert.deepEqual(await barsOf('long', 90), [10]);
  },
});
