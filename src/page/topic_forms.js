// The forms that create, alter, trim and delete a topic.

import { get, send } from './api.js';
import { miniBroker } from './dom.js';
import { count, groupLabel, many, named, offsetForm, plainNumber, size, toTopic } from './format.js';
import { Mistake, OFFSET_HINT, change, numeric, pairs, partitionGrid } from './forms.js';
import { settingValue } from './settings.js';

/** The settings of a new topic, from the fields of its form. */
function newSettings(/** @type {string[]} */ [policy, retention, others]) {
  const typed = pairs(others).map(([name, value]) => {
    if (value === null) throw new Mistake(`Write the setting "${name}" as name=value.`);
    return [name.trim(), value.trim()];
  });
  const chosen = [['cleanup.policy', policy], ['retention.ms', retention.trim()]].filter(([, value]) => value && value !== 'default');
  return Object.fromEntries([...chosen, ...typed].map(([name, value]) => [name, settingValue(name, value)]));
}

const settingFlags = (/** @type {string[]} */ values) => Object.entries(newSettings(values)).flatMap(([name, value]) => ['--config', `${name}=${value}`]);

export const createForm = () => change('Create a topic', [
  { label: 'Name', value: 'orders' }, { label: 'Partitions', value: '3', size: 4, parse: plainNumber },
  { label: 'Cleanup', choices: ['default', 'delete', 'compact', 'compact,delete'] }, { label: 'Retention', placeholder: '12h, 30d, or -1 for ever' },
  { label: 'Other settings', rows: 2, placeholder: 'one on each line, such as max.message.bytes=5MiB' },
], (name, partitions, ...values) => miniBroker(['topics', 'create', ...(partitions ? ['--partitions', partitions] : []), ...settingFlags(values)], [name]), {
  verb: 'Create',
  plan: (name, partitions, ...values) => ({
    async run() {
      await send('POST', ['topics'], { name, partitions: numeric(partitions), configs: newSettings(values) });
      location.hash = toTopic(name);
      return `Created ${name}.`;
    },
  }),
});

const settingForm = (/** @type {string} */ name, /** @type {string[]} */ settings) => change('Change a setting',
  [{ label: 'Setting', choices: settings, value: 'retention.ms' },
    { label: 'New value', value: 'default', hint: 'Times and sizes may have a unit, as in 7 days or 5 MiB. "default" returns to the broker\'s value.' }],
  (setting, value) => miniBroker(['topics', 'alter', '--config', `${setting}=${settingValue(setting, value)}`], [name]), {
    verb: 'Change',
    async plan(setting, value) {
      const configs = { [setting]: settingValue(setting, value) };
      /** @type {{effects: string[]}} */
      const { effects } = await send('POST', ['topics', name], { configs, dry_run: true });
      return {
        question: `Change ${setting} of ${name}?`,
        effects,
        run: () => send('POST', ['topics', name], { configs }).then(() => `Changed ${setting}.`),
      };
    },
  });

const partitionsForm = (/** @type {string} */ name, /** @type {number} */ partitions) => change('Add partitions',
  [{ label: 'Total partitions', value: partitions + 1, size: 4, parse: plainNumber }],
  (total) => miniBroker(['topics', 'alter', '--partitions', total], [name]), {
    verb: 'Add',
    plan: (total) => ({
      question: `Grow ${name} from ${count(partitions)} to ${total} partitions?`,
      effects: ['New records of a key may go to another partition than its earlier ones. Partitions cannot be removed.'],
      run: () => send('POST', ['topics', name], { partitions: numeric(total) }).then(() => `${name} has ${total} partitions.`),
    }),
  });

export const trimForm = (/** @type {string} */ name, only = '') => change('Delete records', [
  { label: 'Partition', value: only, placeholder: 'all', size: 4 },
  { label: 'Before', value: 'latest', hint: `"latest" deletes all records. Otherwise, name the first one to keep: ${OFFSET_HINT}.` },
], (partition, before) => miniBroker(['topics', 'trim', `--before=${offsetForm(before)}`], [partition ? `${name}/${partition}` : name]), {
  verb: 'Delete',
  async plan(number, typed) {
    const trim = (/** @type {object} */ body) => send('POST', ['topics', name, 'trim'], body);
    /** @type {{partitions: {partition: number, from: number, to: number}[]}} */
    const { partitions } = await trim({ partition: numeric(number), before: offsetForm(typed), dry_run: true });
    const moves = partitions.filter(({ from, to }) => to > from);
    if (!moves.length) throw new Mistake(`There are no records before ${typed}.`);
    return {
      // Compaction and transaction markers leave offsets without a record.
      question: `Delete up to ${many(moves.reduce((sum, { from, to }) => sum + to - from, 0), 'record')} of ${name}?`,
      effects: ['This cannot be undone, and groups that have not read them will miss them. The topic and its settings stay.',
        'Only whole segments free disk space. Deleting all records of a partition frees all of its space.',
        ...partitionGrid(['Deleted offsets'], moves.map(({ partition, from, to }) => [String(partition), `${count(from)} to ${count(to - 1)}`]))],
      // The offsets that were shown, so that records which have arrived since then stay.
      run: () => trim({ before: Object.fromEntries(moves.map(({ partition, to }) => [partition, to])) })
        .then(() => `Deleted records in ${many(moves.length, 'partition')}. Disk space is freed in whole segments.`),
    };
  },
});

const deleteForm = (/** @type {string} */ name) => change('Delete the topic', [], () => miniBroker(['topics', 'delete'], [name]), {
  verb: 'Delete',
  async plan() {
    /** @type {{partitions: {records: number, bytes: number}[], groups: object[], filtered?: boolean}} */
    const { partitions, groups, filtered } = await get(['topics', name]);
    const sum = (/** @type {'records' | 'bytes'} */ key) => partitions.reduce((total, each) => total + each[key], 0);
    const names = named(groups.slice(0, 5)).map((/** @type {{group: string}} */ { group }) => groupLabel(group)).join(', ');
    return {
      question: `Delete ${name}?`,
      effects: [`This deletes ${many(sum('records'), 'record')} (${size(sum('bytes'))}) in ${many(partitions.length, 'partition')}, and cannot be undone.`,
        groups.length > 0 && `It also deletes the offsets that ${many(groups.length, 'group')} committed in it: ${names}${groups.length > 5 ? ', …' : '.'}`,
        Boolean(filtered) && 'Groups that you may not describe may read it too.'],
      async run() {
        await send('DELETE', ['topics', name]);
        location.hash = '#/';
        return `Deleted ${name}.`;
      },
    };
  },
});

export const topicForms = (/** @type {string} */ name, /** @type {string[]} */ settings, /** @type {number} */ partitions) => [
  ...(settings.length ? [settingForm(name, settings)] : []), partitionsForm(name, partitions), trimForm(name), deleteForm(name)];
