// What all scripts of this folder use: the cluster of their test, Chromium, and checks of a page.

import assert from 'node:assert/strict';
import { execFile, execFileSync } from 'node:child_process';
import { createRequire } from 'node:module';
import { setTimeout as pause } from 'node:timers/promises';
import { promisify } from 'node:util';

const require = createRequire(new URL('../../../../../target/browser/', import.meta.url));
const { chromium } = require('playwright-core');
const axe = require('axe-core');

/** How long anything may take; far beyond what it takes. */
const PATIENCE_MS = 60e3;

/** It would run a script, or add an element, wherever it became markup. */
export const MARKUP = '<u>"\'&amp;<img src=x onerror=alert(1)>';
export const DESKTOP = { viewport: { width: 1366, height: 768 } };
export const PHONE = { viewport: { width: 360, height: 740 }, isMobile: true, hasTouch: true, colorScheme: 'dark' };

export const [nodes, ...parameters] = process.argv.slice(2).map((word, index) => index ? word : JSON.parse(word));

/** Runs a command on `node`, and returns what it printed. */
export async function quorate(node, ...words) {
  const [program, ...flags] = node.line;
  return (await promisify(execFile)(program, [...words, ...flags])).stdout;
}

/** Kills the daemon of `node`, as a crash would. */
export async function crash(node) {
  process.kill(JSON.parse(await quorate(node, 'status', '--json')).pid, 'SIGKILL');
}

/** Repeats `attempt` until it does not throw. */
export async function eventually(attempt) {
  for (const end = Date.now() + PATIENCE_MS; ; await pause(200)) {
    try {
      return await attempt();
    } catch (error) {
      if (Date.now() > end) throw error;
    }
  }
}

const browser = await chromium.launch({
  executablePath: execFileSync('sh', ['-c', 'command -v chromium']).toString().trim(),
  args: ['--disable-gpu', '--no-proxy-server', '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.*, EXCLUDE 10.99.0.*'],
});
const faults = [];

/** A page in a profile of its own. Any exception, breach of its policy or foreign request is a fault. */
export async function open(url, device) {
  const context = await browser.newContext({ ignoreHTTPSErrors: true, locale: 'en-GB', timezoneId: 'Europe/Berlin', ...device });
  context.setDefaultTimeout(PATIENCE_MS);
  const page = await context.newPage();
  page.on('pageerror', error => faults.push(error.stack) && page.close());
  page.on('dialog', dialog => faults.push(`a script has opened a dialog: ${dialog.message()}`));
  page.on('console', message => /Content.Security.Policy|Trusted/i.test(message.text()) && faults.push(message.text()));
  page.on('request', request => /^(https?:\/\/(127|10\.99\.0)\.|data:)/.test(request.url()) || faults.push(`requested ${request.url()}`));
  await page.goto(url);
  return page;
}

/** Waits until each of `texts` is visible within `place`. */
export async function sees(place, ...texts) {
  for (const text of texts) await place.getByText(text).filter({ visible: true }).first().waitFor();
}

/**
 * Asserts that axe-core finds nothing, that nothing is too wide, that no value is missing from a text,
 * and that no text became markup.
 */
export async function audit(page) {
  if (!await page.evaluate(() => 'axe' in window)) await page.evaluate(axe.source);
  const found = await page.evaluate(async () => {
    const { violations } = await window.axe.run({ preload: false, resultTypes: ['violations'] });
    const isTooWide = box => box.scrollWidth > box.clientWidth;
    return [
      ...violations.flatMap(({ id, nodes: places }) => places.map(place => `${id}: ${place.html} ${place.failureSummary}`)),
      ...[...document.querySelectorAll('html, dialog[open]')].filter(isTooWide).map(box => `${box.tagName} is too wide`),
      ...document.body.innerText.match(/.*(\b(undefined|NaN)\b|\[object).*/g) ?? [],
      ...[...document.querySelectorAll('u, img[src=x]')].map(element => `markup in ${element.parentNode.textContent}`),
    ];
  });
  assert.deepEqual(found, [], `at ${page.url()}`);
}

/**
 * Audits the page at the width of a phone and of a desktop. If `SCREENSHOTS` names a folder, saves
 * the page there under `name`, light and dark.
 */
export async function look(page, name) {
  const folder = name && process.env.SCREENSHOTS;
  for (const width of [390, 1280]) {
    await page.setViewportSize({ width, height: 800 });
    await audit(page);
    for (const colorScheme of folder ? ['dark', 'light'] : []) {
      await page.emulateMedia({ colorScheme });
      await page.screenshot({ path: `${folder}/${name}-${width}-${colorScheme}.png` });
    }
  }
}

/** Presses Tab, or Shift and Tab, until `target` has the focus. */
export async function tabTo(page, target) {
  const nextKey = () => target.evaluate(it => it !== document.activeElement
    && (it.compareDocumentPosition(document.activeElement) === Node.DOCUMENT_POSITION_FOLLOWING ? 'Shift+Tab' : 'Tab'));
  for (let presses = 0, key; (key = await nextKey()); presses++) {
    assert.ok(presses < 80, `Tab does not reach ${target}`);
    await page.keyboard.press(key);
  }
}

/** Runs the steps in their order. A failure names its step, and prints the text of all pages. */
export async function play(steps) {
  for (const [name, step] of Object.entries(steps)) {
    try {
      await step();
      assert.deepEqual(faults, []);
    } catch (error) {
      console.error(`failed: ${name}\n`, error, faults);
      for (const page of browser.contexts().flatMap(context => context.pages())) {
        console.error(`---- ${page.url()}\n${await page.locator('body').innerText({ timeout: 5000 }).catch(String)}`);
      }
      process.exitCode = 1;
      break;
    }
  }
  await browser.close();
}
