// The status page on the read-only port.

import assert from 'node:assert/strict';
import { DESKTOP, MARKUP, PHONE, audit, crash, nodes, open, play, quorate, sees, tabTo } from './harness.mjs';

const [alpha, bravo, charlie] = nodes;
const NAME = `a/b?c#d%+ ${MARKUP}`;
const page = await open(`http://${bravo.http}/`, DESKTOP);
const link = name => page.getByRole('link', { name });

/** The account that the page gives of events of the form [ms, code, fields], oldest first. */
const accountOf = events => page.evaluate(async given => {
  const { account } = await import(new URL('account.js', document.querySelector('script').src));
  const all = given.map(([ms, code, fields], seq) =>
    ({ time: new Date(ms).toISOString(), code, seq, node: 'bravo', level: 'info', message: code, ...fields }));
  const entries = account({ events: all, link_events: [] }, { dead_after_ms: 4000, promise_ms: 3500 });
  if (entries.flatMap(entry => entry.details).length !== all.length) throw new Error('an event is lost, or listed twice');
  return entries.map(entry => entry.text.replaceAll('\xa0', ' ')).reverse();
}, events);

await play({
  async 'checks appear without a reload, failing ones first'() {
    await sees(page, 'backup');
    await quorate(alpha, 'check', 'add', NAME, 'beat=1h', `group=${MARKUP}`);
    await quorate(alpha, 'beat', 'backup');
    await quorate(alpha, 'beat', NAME, '--fail', `reason ${MARKUP}`);
    await quorate(alpha, 'note', '--check', NAME, `note ${MARKUP}`);
    await sees(page, `${NAME} is down`, `reason ${MARKUP}`, '1 up');
    assert.deepEqual(await page.locator('.checks a').allTextContents(), [NAME, 'backup']);
    assert.deepEqual(await page.getByRole('button', { name: /Add|Acknowledge|Sign/ }).all(), []);
    await audit(page);
  },

  async 'the keyboard searches, and opens the page of a check, which has a URL'() {
    await page.keyboard.press('/');
    await page.keyboard.type('down a/b');
    await sees(page, '1 of 2 checks match.');
    await tabTo(page, link(NAME));
    await page.keyboard.press('Enter');
    await sees(page, 'Uptime, 24 hours', `note ${MARKUP}`);
    assert.equal(page.url(), `http://${bravo.http}/checks/${encodeURIComponent(NAME)}`);
    await page.reload();
    await sees(page, 'Latest incidents');
    await audit(page);
    await link('Incidents (1)').click();
    await sees(page, /outage for/);
    await audit(page);
    await page.goto(`http://${bravo.http}/checks/gone`);
    await sees(page, 'There is no check “gone”');
  },

  async 'the Cluster view tells a failover in a few lines'() {
    await link('Cluster').click();
    await sees(page, '3 of 3 voters are reachable, 2 needed: 1 more may fail', '3 of 3 links work both ways.');
    assert.equal(await link('charlie').getAttribute('href'), `http://${charlie.http}/`);
    await crash(alpha);
    await sees(page, /Failover from alpha to bravo \(it stopped responding\), which took/, 'alpha stopped responding', 'No reachable node receives anything from alpha.');
    await page.locator('#master').filter({ hasText: /^bravo$/ }).waitFor();
    const detail = page.getByText(/won the election/);
    assert.equal(await detail.isVisible(), false);
    await page.getByText(/Failover from alpha/).click();
    await detail.waitFor();
    await audit(page);
  },

  async 'the account tells a handover from a failover, and both from being cut off'() {
    const change = (ms, to, reason) => [ms, 'master-changed', { change: { to }, reason }];
    const second = async (...events) => (await accountOf([change(0, 'alpha', 'announced'), ...events])).at(-1);
    assert.equal(await second(change(1000, null, 'released'), change(1008, 'bravo')), 'alpha handed over to bravo, with 8 ms between their terms');
    assert.equal(await second(change(1000, null, 'promise-expired'), [1100, 'won'], change(1300, 'bravo')),
      'Failover from alpha to bravo, which took about 3.8 s');
    assert.equal(await second(change(1000, null, 'promise-expired'), [1100, 'quorum-lost'], change(67e3, 'charlie')),
      'charlie is master; this node knew of none for 1 min 6 s');
    assert.equal(await second(change(1000, null, 'promise-expired')), 'alpha is no longer master, and this node knows of no other');
    assert.equal(await second([1000, 'daemon-started']), 'bravo started, after it had ended unexpectedly');
  },

  async 'it fits a phone, and does not pass old states off as current'() {
    await page.close();
    const phone = await open(`http://${charlie.http}/`, PHONE);
    await sees(phone, `reason ${MARKUP}`);
    await audit(phone);
    await phone.getByRole('link', { name: 'Cluster' }).tap();
    await sees(phone, /Failover from alpha/);
    await audit(phone);
    await crash(charlie);
    await sees(phone, 'This node does not answer', 'The current state is unknown');
  },
});
