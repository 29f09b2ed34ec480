// The pages as views of the findings, and what a tab claims while it is in the background.

import assert from 'node:assert/strict';
import { DESKTOP, MARKUP, audit, eventually, nodes, open, play, quorate, sees } from './harness.mjs';
import { Operator, enableWeb, startSite } from './operator.mjs';

const [alpha] = nodes;
const [{ link }, site] = await Promise.all([enableWeb(), startSite()]);
const anna = await Operator.at(link, DESKTOP), { page, dialog } = anna;
const also = page.locator('#also');
let green;

const icon = tab => tab.locator('#icon').getAttribute('href');
const isGreen = tab => eventually(async () => assert.equal(await icon(tab), green));

/** The message of the finding with that code, once the node has one. */
const messageOf = code => eventually(async () =>
  JSON.parse(await quorate(alpha, 'status', '--json')).findings.find(finding => finding.code === code).message);

/** Lets `change` edit each report that the page gets from `path`. */
const amend = (path, change) => page.route(`**/api${path}`, async route => {
  const json = await (await route.fetch()).json();
  change(json);
  await route.fulfill({ json });
});

/** A hidden tab, whose clock the test can advance. Playwright keeps every page visible by itself. */
async function hiddenTab(path) {
  const tab = await open('about:blank', DESKTOP);
  await tab.clock.install();
  await tab.addInitScript(() => Object.defineProperty(document, 'hidden', { value: true }));
  await tab.goto(`http://${alpha.http}${path}`);
  await isGreen(tab);
  return tab;
}

/** Lets minutes pass in `tab` until its headline has that state. */
const turns = (tab, state) => eventually(async () => {
  await tab.clock.fastForward(60e3);
  await tab.locator(`#summary[data-state=${state}]`).waitFor({ timeout: 2000 });
  assert.equal(await icon(tab) === green, state === 'up');
});

await play({
  async 'a cluster of one is green while its checks are up, and a notice gets a lesser line'() {
    await quorate(alpha, 'contact', 'add', 'old', `webhook=${site.url}/old`, '--default');
    await quorate(alpha, 'contact', 'add', 'new', `webhook=${site.url}/new`);
    await quorate(alpha, 'check', 'add', 'job', 'beat=1h', 'public=true');
    await quorate(alpha, 'beat', 'job');
    await anna.choosePassword();
    await sees(page.locator('#summary[data-state=up]'), 'job is up');
    await eventually(async () => assert.equal(await also.innerText(), ''));
    green = await icon(page);

    const notice = { id: 'standby', code: 'standby', effect: 'expected', message: 'a node is on standby', advice: 'resume it' };
    await amend('/status', status => Object.assign(status, { findings: [notice] }));
    await sees(also, notice.message);
    assert.equal(await icon(page), green);
    await page.unrouteAll({ behavior: 'ignoreErrors' });
  },

  async 'a hidden tab shows an outage, and is not green without current reports'() {
    for (const [path, report] of [['/', '**/checks'], ['/public/', '**/status.json']]) {
      const tab = await hiddenTab(path);
      await quorate(alpha, 'beat', 'job', '--fail', 'broken');
      await turns(tab, 'down');
      assert.doesNotMatch(await tab.title(), /is up/);
      await quorate(alpha, 'beat', 'job');
      await turns(tab, 'up');

      await tab.route(report, route => route.abort());
      await turns(tab, 'unknown');
      assert.doesNotMatch(await tab.title(), /is up/);
      await tab.unroute(report);
      await turns(tab, 'up');

      const frozen = await tab.evaluate(() => document.dispatchEvent(new Event('freeze')) && document.querySelector('#icon').getAttribute('href'));
      assert.notEqual(frozen, green);
      await tab.evaluate(() => document.dispatchEvent(new Event('resume')));
      await isGreen(tab);

      // After a sleep, the network is slow to return.
      await tab.route(report, () => {});
      const request = tab.waitForRequest(report);
      await tab.clock.fastForward(3600e3);
      await request;
      assert.notEqual(await icon(tab), green);
      await tab.close();
    }
  },

  async 'the Cluster view lists causes with their advice, and unfolds their consequences'() {
    const finding = (id, effect, cause) => ({ id, code: id, effect, cause, message: `${id} ${MARKUP}`, advice: `repair ${id}` });
    await amend('/status', ({ findings }) =>
      findings.unshift(finding('cable', 'unforeseen'), finding('link', 'risk', 'cable'), finding('vote', 'risk', 'link')));
    await sees(page.locator('#summary[data-state=partly]'), `cable ${MARKUP}`);
    assert.doesNotMatch(await also.innerText(), /(link|vote) </);
    await anna.follow('Cluster');
    await sees(page, 'repair cable', '2 consequences');
    assert.equal(await page.getByText('repair vote').isVisible(), false);
    await anna.activate(page.getByText('2 consequences'));
    await sees(page, 'repair link', 'repair vote');
    await audit(page);
  },

  async 'the incident of a finding has its message and advice in place of its id'() {
    await amend('/incidents', ({ incidents }) => incidents.push(
      { ...incidents[0], number: 1, check: null, subject: 'finding cable', reason: 'an earlier message', ended: null },
      { ...incidents[0], number: 2, check: null, subject: 'finding disk', reason: 'the disk is full' }));
    await anna.follow('Incidents');
    await sees(page.locator('#view h3'), `cable ${MARKUP}`, 'the disk is full');
    await sees(page.locator('#view'), 'repair cable');
    assert.doesNotMatch(await page.locator('#view').innerText(), /finding /);
    await audit(page);
    await page.unrouteAll({ behavior: 'ignoreErrors' });
  },

  async 'the headline is that of the node, and has at most two lines on a phone'() {
    const message = 'service cache: it has failed on alpha: check tcp 10.0.0.101:6379: cannot connect to 10.0.0.101:6379: connection refused';
    const headline = 'cache is DOWN on all nodes', summary = page.locator('#summary[data-state=down]');
    await amend('/status', status => Object.assign(status, {
      findings: [{ id: 'down', code: 'service-down', effect: 'outage', message, advice: 'repair it' }],
      summary: { level: 'alarm', headline, text: `${headline}; ${message}` },
    }));
    await sees(summary, headline);
    await sees(also, message);
    await page.unrouteAll({ behavior: 'ignoreErrors' });
    await amend('/status', status => Object.assign(status, {
      findings: [{ id: 'down', code: 'service-down', effect: 'outage', message, advice: 'repair it' }],
      summary: { level: 'alarm', headline: message, text: message },
    }));
    await sees(summary, message);
    await page.setViewportSize({ width: 360, height: 740 });
    const lines = await summary.locator('span').evaluate(text => text.clientHeight / parseFloat(getComputedStyle(text).lineHeight));
    assert.equal(Math.round(lines), 2);
    await page.setViewportSize(DESKTOP.viewport);
    await page.unrouteAll({ behavior: 'ignoreErrors' });
  },

  async 'removing the last default contact warns, and an outage does not hide that nobody is alerted'() {
    await anna.follow('Settings');
    await anna.begin('Remove: new');
    await sees(dialog, 'It gets no more alerts.');
    await anna.press('Cancel');
    await anna.begin('Remove: old');
    await sees(dialog, 'This is the last default contact.');
    await anna.finish('Remove', 'Removed old.');
    await quorate(alpha, 'beat', 'job', '--fail', 'broken');
    await sees(page.locator('#summary'), 'job is down');
    await sees(also, await messageOf('no-contact'));
    await audit(page);
  },

  async 'during an outage the first check is in the upper half of a phone, and the further causes unfold'() {
    const findings = ['service-not-ready', 'start-failed', 'start-would-fail', 'cleanup-failed'].map(code => ({
      id: code, code, effect: 'outage', advice: 'repair it',
      message: `service dns failed on alpha: check tcp 192.0.2.53:53: cannot connect to 192.0.2.53:53: connection refused (${code})`,
    }));
    const headline = 'dns is DOWN on all nodes';
    await anna.follow('Checks');
    await page.setViewportSize({ width: 390, height: 844 });
    await amend('/status', status => Object.assign(status, { findings, summary: { level: 'alarm', headline, text: headline } }));
    await sees(page.locator('#summary'), headline);
    await page.evaluate(() => scrollTo(0, 0));
    const { y, height } = await page.locator('.checks .name a').first().boundingBox();
    assert.ok(y + height <= 844 / 2, `the first check ends at ${y + height}`);
    await anna.activate(also.locator('summary'));
    await sees(also, findings.at(-1).message);
    await audit(page);
    await page.setViewportSize(DESKTOP.viewport);
    await page.unrouteAll({ behavior: 'ignoreErrors' });
  },

  async 'the icon is not green once the login has ended'() {
    await quorate(alpha, 'contact', 'add', 'other', `webhook=${site.url}/other`, '--default');
    await quorate(alpha, 'beat', 'job');
    await isGreen(page);
    await page.context().clearCookies();
    await sees(page, 'Stay signed in');
    assert.notEqual(await icon(page), green);
  },
});
