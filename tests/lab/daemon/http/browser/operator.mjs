// An operator at the web listener, who uses only the keyboard at a desk, and only taps on a phone.

import { createServer } from 'node:http';
import { eventually, nodes, open, parameters, quorate, sees, tabTo } from './harness.mjs';

export const PASSWORD = 'correct horse <u>battery';

/** Enables the web listener at the port in the first parameter. Returns the `urls` of the nodes by name, and the one-time `link`. */
export async function enableWeb() {
  const [port] = parameters, url = `https://${nodes[0].address.split(':')[0]}:${port}`;
  const lines = (await quorate(nodes[0], 'web', 'enable', '--operator', 'anna', '--port', port, '--url', url)).trim().split('\n');
  const urls = Object.fromEntries(nodes.map(({ name }) => [name, /https:\S+\//.exec(lines.find(line => line.startsWith(name)))[0]]));
  return { urls, link: lines.at(-1).trim() };
}

/** A target for checks that can fail, and a receiver of alerts. */
export async function startSite() {
  const site = { failure: null, received: [] };
  const server = createServer(async (request, answer) => {
    const parts = [];
    for await (const part of request) parts.push(part);
    if (request.method === 'POST') site.received.push(Buffer.concat(parts).toString());
    site.authorization = request.headers.authorization;
    if (request.url === '/moved') return answer.writeHead(302, { Location: `http://localhost:${request.socket.localPort}/login` }).end();
    const failure = request.method === 'GET' && site.failure;
    answer.writeHead(failure ? 503 : 200).end(failure || 'ok');
  });
  await new Promise(resolve => server.listen(0, '127.0.0.1', resolve).unref());
  return Object.assign(site, { url: `http://127.0.0.1:${server.address().port}` });
}

export class Operator {
  /** The listener of a node opens a moment after it was enabled. */
  static async at(url, device) {
    const page = await open('about:blank', device);
    await eventually(() => page.goto(url));
    return Object.assign(new Operator(), { page, hasTouch: device.hasTouch, dialog: page.locator('dialog[open]') });
  }

  /** The open dialog, or else the page. */
  async place() {
    return await this.dialog.count() ? this.dialog : this.page;
  }

  async activate(target, key = 'Enter') {
    if (this.hasTouch) return target.tap();
    await tabTo(this.page, target);
    return this.page.keyboard.press(key);
  }

  async press(name) {
    await this.activate((await this.place()).getByRole('button', { name, exact: true }));
  }

  async follow(name) {
    await this.activate(this.page.getByRole('link', { name }).first());
  }

  /** Presses a button that opens a dialog. */
  async begin(name) {
    await this.press(name);
    await this.dialog.waitFor();
  }

  /** Presses a button, and waits for the report of its outcome. */
  async finish(name, outcome) {
    await this.press(name);
    await this.dialog.waitFor({ state: 'detached' });
    await sees(this.page.locator('#toast'), outcome);
  }

  /** The first visible field with that label. */
  field(label) {
    return this.page.getByLabel(label, { exact: true }).and(this.page.locator('input, select, textarea')).filter({ visible: true }).first();
  }

  /** Enters each value at its label; `true` toggles a box, and a list chooses its option. */
  async enter(values) {
    for (const [label, value] of Object.entries(values)) {
      const field = this.field(label);
      if (!this.hasTouch) await tabTo(this.page, field);
      if (value === true) await this.activate(field, 'Space');
      else if (Array.isArray(value)) await field.selectOption({ label: value[0] });
      else await field.fill(value);
    }
  }

  /** Waits until the field has the focus, and `words` in the description that a screen reader reads. */
  async seesErrorAt(label, words) {
    const field = this.field(label).and(this.page.locator('[aria-invalid]:focus'));
    const [problem] = (await field.getAttribute('aria-describedby')).split(' ');
    await sees(this.page.locator(`#${problem}`), words);
  }

  /** The tree of cluster.yaml as the page gets it, with masks. */
  stored() {
    return this.page.evaluate(async () => (await (await fetch('/api/document')).json()).tree);
  }

  async choosePassword() {
    await this.enter({ 'New password': PASSWORD, 'Repeat it': PASSWORD });
    await this.press('Save and sign in');
    await sees(this.page, 'Sign out');
  }

  async signIn(name, password) {
    await this.enter({ Name: name, Password: password });
    await this.press('Sign in');
  }
}
