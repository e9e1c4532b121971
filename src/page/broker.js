// The broker's identity and settings.

import { facts, h, renew } from './dom.js';
import { ago, span } from './format.js';
import { foldedSettings } from './settings.js';

/** @typedef {{ version: string, cluster_id: string, advertised: string, data_dir: string, fsync: string, uptime_ms: number, now: number, stats?: Record<string, number>, configs?: { name: string, value: string, source: string }[] }} Info */

/** @param {{ main: HTMLElement, broker: EventTarget & { info: Info | null }, signal: AbortSignal }} view */
export function brokerView({ main, broker, signal }) {
  const identity = facts([]);
  const configs = h('div.scroll');
  main.append(h('div.title', {}, h('h1', {}, 'Broker')), identity, h('h2', {}, 'Settings'), configs);
  function update() {
    const { info } = broker;
    if (!info) return;
    const age = (/** @type {string} */ name) => info.stats && (info.stats[name] ? ago(info.now - info.stats[name]) : 'none yet');
    identity.show([['Version', info.version], ['Uptime', span(info.uptime_ms)], ['Advertised address', info.advertised], ['Cluster id', info.cluster_id],
      ['Data directory', info.data_dir], ['fsync', info.fsync], ['Last backup', age('last_backup_ms')], ['Last full check for damage', age('last_check_ms')]]);
    renew(configs, info.configs ?? [], foldedSettings);
  }
  broker.addEventListener('news', update, { signal });
  update();
}
