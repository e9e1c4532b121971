// Writes the screenshots in docs/images: tests/page/run --screenshots [PROGRAM]

import { connect } from 'node:net';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';

import { allowWrites, broker, open, page } from './harness.mjs';
import { fillShop, recommend, trade } from './shop.mjs';

/** Enough for the charts to show a backlog and how it shrinks. */
const TRAFFIC_SECONDS = 180;

async function save(name, height) {
  await page.setViewportSize({ width: 1200, height });
  await page.mouse.move(0, 0);
  // Lists and drawings follow the new size.
  await sleep(500);
  await page.screenshot({ path: `docs/images/${name}.png`, animations: 'disabled' });
}

test('screenshots', async () => {
  await allowWrites();
  await fillShop(broker);

  await open('#/topic/orders/0?offset=4242');
  await page.getByRole('article').waitFor();
  // The drawing stands still while it animates the lookup.
  await page.locator('.drawing').getByText('recovery point 5,714').waitFor();
  await save('lookup', 1000);

  await open(`#/topic/orders/records?${new URLSearchParams({ filter: 'payment.status = FAILED and amount > 100', columns: 'city,amount' })}`);
  await page.locator('.rows .entry button').first().click();
  await save('search', 760);

  await open('#/schemas/payments-value?version=2&compare=1');
  await page.locator('.diff').waitFor();
  await save('schemas', 560);

  await page.goto('about:blank');
  await broker.say('COMMIT recommendations page-views latest');
  const consumer = sleep(TRAFFIC_SECONDS * 550).then(() => recommend(broker));
  let isTrading = true;
  const traffic = (async () => {
    const socket = connect(broker.port, '127.0.0.1').resume();
    for (let i = 0; isTrading; i += 1) {
      trade(socket, i);
      await sleep(500);
    }
    socket.destroy();
  })();
  await sleep(TRAFFIC_SECONDS * 1000);

  await open('#/group/recommendations');
  await page.getByRole('table', { name: 'Members' }).waitFor();
  await page.locator('.verdict').waitFor();
  await save('group', 900);

  await open('#/topic/page-views/explain');
  await page.getByRole('figure').waitFor();
  await save('explain', 760);

  await open();
  await page.getByRole('link', { name: 'payments' }).waitFor();
  await page.locator('li[data-severity=problem]').first().waitFor();
  await save('topics', 680);
  isTrading = false;
  await traffic;
  (await consumer).destroy();
});
