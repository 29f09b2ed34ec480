// The public page behind a proxy, with markup in all its texts, and with a year of history.

import assert from 'node:assert/strict';
import { PHONE, audit, open, parameters, play, sees } from './harness.mjs';

const [front] = parameters;
const page = await open(`http://${front}/status`, PHONE);

await play({
  async 'it shows the states, the logo, the link and the text'() {
    await sees(page, 'job is down', 'R&D </title><u> @@headline@@', '</script><u>web', '<u>soon', '90 days ago');
    assert.equal(await page.locator('#about').innerText(), 'First <u>line\nSecond line');
    assert.equal(await page.getByRole('link', { name: 'example.net' }).getAttribute('href'), 'https://example.net/"><u>#about');
    assert.equal(await page.locator('header img').evaluate(image => image.naturalWidth), 1);
    assert.equal(await page.locator('li', { hasText: 'job' }).locator('.bars .long').count(), 1, 'today is red while it is down');
    await audit(page);
  },

  async 'it works at a path without a final slash, and begins with a year once there is one'() {
    const get = path => fetch(`http://${front}/status/${path}`);
    await page.route(url => url.pathname === '/status', async route => {
      const answer = await get(new URL(route.request().url()).search);
      await route.fulfill({ headers: Object.fromEntries(answer.headers), body: await answer.text() });
    });
    await page.route('**/status/status.json', async route => {
      const json = await (await get('status.json')).json();
      Object.assign(json.checks[0], { earlier_down_ms: [7200e3, ...Array(200).fill(0)], year_uptime_ppm: 999_599 });
      await route.fulfill({ json });
    });
    await page.goto(`http://${front}/status`);
    await sees(page, '1 year ago', '99.95% uptime');
    assert.equal(page.url(), `http://${front}/status`);
    assert.equal(await page.getByRole('link', { name: 'Atom' }).evaluate(link => link.href), `http://${front}/status/feed.atom`);
    const bars = page.getByRole('img', { name: 'Down for 2 h' }), { width } = await bars.boundingBox();
    // 291 days ago is in the eleventh of 52 weeks.
    await bars.tap({ position: { x: width * 10.5 / 52, y: 10 } });
    await sees(page.locator('#tip'), /Down for 2\sh/);
    await page.getByRole('button', { name: '90 days' }).tap();
    await sees(page, '90 days ago');
  },
});
