// The page of one check on a follower: votes, recent probes, silences and jobs. alpha is master. Commands
// run as root on alpha and bravo, and as another user on charlie.

import assert from 'node:assert/strict';
import { exec } from 'node:child_process';
import { rmSync, writeFileSync } from 'node:fs';
import { promisify } from 'node:util';
import { DESKTOP, MARKUP, audit, crash, eventually, nodes, parameters, play, quorate, sees } from './harness.mjs';
import { Operator, enableWeb } from './operator.mjs';

const [alpha, bravo, charlie] = nodes, [, target] = parameters;
const { urls, link } = await enableWeb();
const anna = await Operator.at(link.replace(urls.alpha, urls.charlie), DESKTOP), { page, dialog } = anna;
const ANNOUNCEMENT = 'The public page will announce “Planned maintenance” for nas.';
let curlLine, lastBeat;

const detail = async (node, name) => JSON.parse(await quorate(node, 'check', 'show', name, '--json'));
const panel = title => page.locator('section', { has: page.getByRole('heading', { name: title, exact: true }) });
const fact = term => page.locator('.facts div', { has: page.getByText(term, { exact: true }) }).locator('dd');
const toneAt = (place, node) => place.getByRole('listitem').filter({ hasText: node }).locator('.pill').getAttribute('data-state');
const timeOfDay = time => new Date(time).toLocaleTimeString('en-GB', { timeZone: 'Europe/Berlin' });

await play({
  async 'a node that has never reached the target is gray, and appears only on the page of the check'() {
    writeFileSync(target, '');
    await quorate(alpha, 'check', 'add', 'nas', `command=[/bin/sh, -c, "test -O ${target} || exit 2"]`, 'every=1s', 'confirm=100ms', 'public=true');
    await anna.choosePassword();
    await anna.follow('nas');
    await sees(panel('What each node sees'), 'no vote', 'The target has never answered charlie.');
    assert.equal(await toneAt(panel('What each node sees'), 'charlie'), 'paused');
    await audit(page);
    await anna.follow('Checks');
    await sees(page, '1 up');
    assert.doesNotMatch(await page.locator('.checks').innerText(), /charlie|vote/);
    assert.match(await quorate(charlie, 'check', 'list'), /charlie has never reached it/);
  },

  async 'the probe of an unsaved check says which node will have no vote'() {
    await anna.follow('nas');
    await anna.begin('Clone');
    await anna.press('Probe now');
    await sees(dialog, 'The target has never answered charlie.');
    assert.deepEqual([await toneAt(dialog, 'alpha'), await toneAt(dialog, 'charlie')], ['up', 'paused']);
    await audit(page);
    await anna.press('Cancel');
  },

  async 'the last ten results of the nodes with a vote are listed, newest first'() {
    await panel('Recent probes').getByRole('listitem').nth(9).waitFor();
    const { recent_probes: probes } = await detail(charlie, 'nas'), times = probes.map(probe => probe.time);
    assert.deepEqual([...new Set(probes.map(probe => `${probe.node} ${probe.outcome}`))].sort(), ['alpha up', 'bravo up']);
    assert.deepEqual([times.length, times], [10, [...times].sort().reverse()]);
  },

  async 'a silence says what the public page will announce, and is ended on the same page'() {
    await anna.begin('Silence');
    await sees(dialog, ANNOUNCEMENT);
    await audit(page);
    await anna.finish('Silence', 'nas: silenced');
    await eventually(async () => assert.ok((await (await fetch(`http://${charlie.http}/public/status.json`)).json()).checks[0].maintenance_until));
    await anna.finish('End silence', 'The silence has ended.');
    await page.getByRole('button', { name: 'End silence' }).waitFor({ state: 'detached' });

    await quorate(alpha, 'silence', '--all', '--for', '1h');
    await anna.begin('End silence: all checks and nodes');
    await anna.finish('End silence', 'The silence of all checks has ended.');
    assert.deepEqual(JSON.parse(await quorate(charlie, 'incidents', '--json')).silences, []);
  },

  async 'an outage counts the nodes with a vote, which keep it in a probe, and a silence does not hide it'() {
    rmSync(target);
    await sees(page, 'down for 2 of 2 nodes', /outage for/, /Incidents \(/);
    await sees(panel('Recent probes'), 'down');
    assert.equal(await toneAt(panel('Failed tries'), 'alpha'), 'warning');
    await anna.begin('Probe now');
    assert.deepEqual([await toneAt(dialog, 'alpha'), await toneAt(dialog, 'charlie')], ['down', 'paused']);
    await anna.press('Close');
    await anna.begin('Silence');
    await sees(dialog, 'The public page will keep showing the outage of nas');
    await anna.press('Cancel');
  },

  async 'a job shows its schedule, its zone and its next run'() {
    await anna.follow('Checks');
    await anna.begin('Add check');
    await anna.enter({ Name: MARKUP, Kind: ['Beat (cron job)'], Period: '0 2 * * 1-5 Asia/Tokyo' });
    curlLine = await dialog.locator('pre').innerText();
    await anna.finish('Save', 'Saved');
    await sees(panel('Job'), '0 2 * * 1-5', 'Asia/Tokyo', 'none yet', 'Next beat due');
    assert.match((await detail(charlie, MARKUP)).next_beat_due, /T17:00:00Z$/);
    await audit(page);
    await anna.begin('Silence');
    assert.doesNotMatch(await dialog.innerText(), /public page/);
    await anna.press('Cancel');
  },

  async 'a follower shows a beat that the master has not recorded'() {
    lastBeat = await eventually(async () => {
      await quorate(bravo, 'beat', MARKUP);
      const { last_beat: recorded, last_received_beat: received } = await detail(alpha, MARKUP);
      assert.ok(received > recorded);
      return received;
    });
    await sees(fact('Last beat'), timeOfDay(lastBeat));
    await eventually(async () => assert.equal((await detail(bravo, MARKUP)).last_received_beat, lastBeat));
  },

  async 'that beat survives the master, and the line of the job works without that node'() {
    assert.ok(curlLine.startsWith(`for node in '${urls.alpha.slice(0, -1)}'`), curlLine);
    await crash(alpha);
    await eventually(async () => {
      const { master, last_received_beat: received } = await detail(charlie, MARKUP);
      assert.match(master, /bravo|charlie/);
      assert.equal(received, lastBeat);
    });
    await promisify(exec)(curlLine, { env: { PATH: process.env.PATH } });
    await eventually(async () => assert.ok((await detail(charlie, MARKUP)).last_received_beat > lastBeat));
  },
});
