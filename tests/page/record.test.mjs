// An open record: its menu, and its accessibility.

import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { test } from 'node:test';

import { EVIL, broker, open, page } from './harness.mjs';

const menuButton = () => page.getByRole('button', { name: 'Copy or download' });

async function choose(/** @type {string} */ name) {
  await menuButton().click();
  await page.getByText(name).click();
}

async function copied(/** @type {string} */ name) {
  await choose(name);
  return page.evaluate(() => navigator.clipboard.readText());
}

/** @returns {Promise<string[]>} each rule of axe-core that the view breaks, with the element */
async function violations() {
  const results = await page.evaluate(() => window.axe.run());
  return results.violations.flatMap(({ id, nodes }) => nodes.map(({ html }) => `${id}: ${html}`));
}

test('one menu copies and downloads a record', async () => {
  await broker.produce('orders', 'anna', EVIL);
  await page.context().grantPermissions(['clipboard-read']);
  await open('#/topic/orders/records?record=0-0');
  assert.equal(await copied('Copy link'), page.url());
  assert.equal(JSON.parse(await copied('Copy as JSON')).value, EVIL);
  assert.equal(broker.bash(await copied('Copy as mini-broker command')), `${EVIL}\n`);
  for (const [part, content] of [['key', 'anna'], ['value', EVIL]]) {
    const [file] = await Promise.all([page.waitForEvent('download'), choose(`Download the ${part}`)]);
    assert.equal(await readFile(await file.path(), 'utf8'), content);
  }
  await open('#/topic/orders/0');
  assert.match(await copied('Copy link'), /&record=0-0$/);
});

test('the menu of a record follows the keys, and closes without the record', async () => {
  await broker.say('PUT orders x');
  await open('#/topic/orders/records?record=0-0');
  await menuButton().focus();
  for (const [key, focused] of [['Enter', 'Copy link'], ['ArrowUp', 'Download the value'], ['ArrowDown', 'Copy link'], ['Escape', 'Copy or download…']]) {
    await page.keyboard.press(key);
    assert.equal(await page.locator(':focus').textContent(), focused);
  }
  for (const isOpen of [true, false]) {
    await menuButton().click();
    assert.equal(await page.getByText('Copy link').isVisible(), isOpen);
  }
});

test('axe-core finds nothing with a record open', async () => {
  await broker.produce('orders', 'anna', '{"city":"Lyon","amount":7}', [['trace', 'a\nb'], ['raw', Buffer.alloc(32, 255)]]);
  await page.addInitScript({ path: `${process.env.TOOLS}/node_modules/axe-core/axe.min.js` });
  for (const hash of ['#/topic/orders/records?search=Lyon&record=0-0', '#/topic/orders/0?offset=0']) {
    await open(hash);
    await page.getByRole('article').waitFor();
    await page.locator('.rows > .row').waitFor();
    for (const [colorScheme, width] of [['light', 1200], ['dark', 360]]) {
      await page.emulateMedia({ colorScheme });
      await page.setViewportSize({ width, height: 800 });
      assert.deepEqual(await violations(), []);
      await menuButton().click();
      assert.deepEqual(await violations(), []);
      await page.keyboard.press('Escape');
    }
  }
});

test('a link to a position without a record opens the next one, and says so', async () => {
  await broker.say('PUT orders gone', 'PUT orders next', 'PUT orders last', 'TRIM orders 1');
  // `open` would wait for this address, which the view replaces.
  await page.goto(`http://127.0.0.1:${broker.port}/#/topic/orders/records?partition=0&from=0&record=0-0`);
  await page.getByText('There is no record at offset 0').waitFor();
  await page.getByRole('article').getByText('next').waitFor();
});
