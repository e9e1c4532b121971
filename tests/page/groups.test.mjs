// The facts in the view of a group.

import { connect } from 'node:net';
import { test } from 'node:test';

import { broker, open, page, unfold } from './harness.mjs';

test('a group shows its topics, an idle member and those that have left', async () => {
  await broker.say('PUT orders x', 'CREATE odrers', 'COMMIT billing odrers 0');
  const consumers = [0, 1].map(() => connect(broker.port, '127.0.0.1').resume());
  for (const consumer of consumers) consumer.write('CONSUME billing odrers\n');
  await open('#/group/billing');
  await page.getByRole('region', { name: 'Topics' }).getByText('did you mean orders?').waitFor();
  await page.getByRole('table', { name: 'Members' }).getByText('idle').waitFor();
  await (await unfold('Diagnosis')).getByText('That leaves 1 member idle').waitFor();
  for (const consumer of consumers) consumer.end('STOP\n');
  await page.getByRole('region', { name: 'Former members' }).getByText('The consumer at 127.0.0.1:').nth(1).waitFor();
});
