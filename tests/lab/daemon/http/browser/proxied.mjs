// A page whose operator a proxy names. The browser sends the proxy's header itself.

import assert from 'node:assert/strict';
import { DESKTOP, look, nodes, parameters, play, quorate, sees } from './harness.mjs';
import { Operator } from './operator.mjs';

const [alpha] = nodes, [port] = parameters;
await quorate(alpha, 'web', 'enable', '--port', port);
await quorate(alpha, 'operator', 'password', 'anna', '--permission', 'admin');
const anna = await Operator.at(`http://${alpha.address.split(':')[0]}:${port}/`, { ...DESKTOP, extraHTTPHeaders: { 'Remote-User': 'anna' } });

await play({
  async 'the page ends when its operator is removed'() {
    await anna.begin('Add a check');
    await anna.enter({ Name: 'half typed' });
    await quorate(alpha, 'operator', 'remove', 'anna');
    await sees(anna.page, /This node refuses access: .*anna/);
    assert.equal(await anna.page.locator('dialog, button, #view *').count(), 0);
    await look(anna.page, 'removed-operator');
  },
});
