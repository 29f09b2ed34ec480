// The pages at the floating address of the service `web`, while that address moves between the nodes.

import assert from 'node:assert/strict';
import { DESKTOP, crash, eventually, nodes, open, parameters, play, quorate, sees } from './harness.mjs';
import { Operator } from './operator.mjs';

const [address] = parameters, url = `https://${address}:9943`;
const link = (await quorate(nodes[0], 'web', 'enable', '--operator', 'anna', '--url', url)).trim().split('\n').at(-1).trim();
const anna = await Operator.at(link, DESKTOP), { page } = anna, visitor = await open('about:blank', DESKTOP);

const master = async () => JSON.parse(await quorate(nodes[0], 'status', '--json')).master.id;

await play({
  async 'the page that moves its own address reports the outcome, and goes on at the next node'() {
    await anna.choosePassword();
    await quorate(nodes[0], 'check', 'add', 'job', 'beat=1h', 'public=true');
    await quorate(nodes[0], 'beat', 'job');
    await eventually(async () => assert.ok((await visitor.goto(`${url}/public/`)).ok()));
    await anna.follow('Cluster');
    const first = await master(), { name } = nodes.findLast(node => node.name !== first);
    await sees(page, `Shown by ${first}`);
    await anna.begin(`Make master: ${name}`);
    await anna.finish('Make master', new RegExp(`${name} is (now )?master`));
    await sees(page, `Shown by ${name}`, `running on ${name}`, 'anna (admin)');
  },

  async 'an open form and the public page outlast the crash of their node'() {
    await anna.follow('Incidents');
    await anna.begin('Post a note');
    await anna.enter({ Text: 'typed before the crash' });
    const lost = await master();
    await crash(nodes.find(node => node.name === lost));
    await sees(page, new RegExp(`Shown by (?!${lost})`));
    await anna.finish('Post', 'The note is posted on /public/.');
    await sees(visitor, 'typed before the crash', 'All systems operational');
    assert.ok(await visitor.locator('#gone').isHidden());
  },
});
