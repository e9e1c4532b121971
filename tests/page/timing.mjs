// Waits for a page that renders after the action that causes it, and delays that expose a missing wait.

import { setTimeout as sleep } from 'node:timers/promises';

/** The limit of every wait, in ms. */
export const PATIENCE = 30000;

/** Repeats `check` until it no longer throws. */
export async function eventually(check) {
  const deadline = Date.now() + PATIENCE;
  for (;;) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
    await sleep(20);
  }
}

/** Runs in the browser: delays each `hashchange` by `ms`, and each request and response by a random time up to `ms`. */
export function addDelays(ms) {
  const { fetch, setTimeout } = window;
  const pause = () => new Promise((resolve) => { setTimeout(resolve, Math.random() * ms); });
  addEventListener('hashchange', (event) => {
    if (!event.isTrusted) return;
    event.stopImmediatePropagation();
    setTimeout(() => dispatchEvent(new HashChangeEvent('hashchange', event)), ms);
  });
  window.fetch = (...request) => pause().then(() => fetch(...request)).finally(pause);
}

/** Runs in the browser: `window.routed` is the address that the router has handled. It does so within the same event. */
export function trackRouter() {
  window.routed = location.href;
  addEventListener('hashchange', (event) => { window.routed = event.newURL; });
}
