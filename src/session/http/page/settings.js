// The table of the settings of a topic, a queue or the broker.

import { h, shown } from './dom.js';
import { size, span } from './format.js';

/** A long number in a unit that a person reads. */
function readable(/** @type {string} */ name, /** @type {string} */ value) {
  const n = Number(value);
  if (!(n >= 1000) || n > 9e15) return null;
  const words = name.endsWith('.ms') ? span(n) : name.endsWith('bytes') ? size(n) : null;
  return words && h('small', {}, ` ${words}`);
}

export function settings(/** @type {{name: string, value: string, source: string}[]} */ all) {
  if (!all.length) return h('p.quiet', {}, 'You need describe-configs to see them.');
  const body = all.map(({ name, value, source }) => h(/^(topic|queue)$/.test(source) ? 'tr.own' : 'tr', {}, h('th', { scope: 'row' }, name),
    h('td', {}, shown(value), readable(name, value)), h('td', {}, source)));
  return h('table', {}, h('thead', {}, h('tr', {}, ...['Setting', 'Value', 'Set by'].map((name) => h('th', { scope: 'col' }, name)))), h('tbody', {}, ...body));
}
