// The short answer of `mini-broker explain`, for the broker, a topic or a group.

import { getAnswer, poll } from './api.js';
import { h, notice, put, renew } from './dom.js';
import { message, recordLink, suggestedCommand } from './findings.js';
import { many, named, toGroup, toTopic } from './format.js';

/**
 * @typedef {{cause: string, severity: string, group: ?string, topic: ?string, partition: ?number, offset: ?number,
 *   text: string, evidence: ?string, advice: ?string, command: ?string}} Finding
 * @typedef {{summary: string, findings: Finding[], notes: Finding[], omitted: ?string}} Answer
 * @typedef {{topic?: string, group?: string}} Subject
 */

/** Further findings are folded away. */
const UNFOLDED = 2;
/** The broker reads a sample of records for each answer. */
const REFRESH_MS = 15000;
const REFRESH_MIN_MS = 2000;

/** Leads to the details of a finding, unless this view has them. */
function detailLink(/** @type {Finding} */ finding, /** @type {Subject} */ subject) {
  const [{ cause, group, topic }] = 'group_base64' in finding ? named([finding]) : [finding];
  // The topic or group of a refusal may not exist.
  if (cause === 'refused') return ['#/clients', 'All refusals'];
  if (group != null && group !== subject.group) return [toGroup(group), 'Open the group'];
  if (topic != null && topic !== subject.topic) return [`${toTopic(topic)}/explain`, 'Explain the topic'];
  return null;
}

const optionalMessage = (/** @type {?string} */ text) => (text ? message(text) : []);

/** The empty parts of a finding. A folded one takes one line. */
function findingParts(/** @type {boolean} */ isFolded) {
  const body = [h('p.quiet'), h('p.fix'), h('div'), h('div.detail-links')];
  return isFolded ? h('details', {}, h('summary.cause'), body) : h('div.unfolded', {}, h('p.cause'), body);
}

/** Each part changes separately, so that a selected command survives new figures in the evidence. */
function showFindings(/** @type {HTMLElement} */ list, /** @type {Finding[]} */ findings, /** @type {Subject} */ subject) {
  const isFrontPage = subject.topic === undefined && subject.group === undefined;
  while (list.children.length > findings.length) list.lastElementChild?.remove();
  for (const [i, finding] of findings.entries()) {
    const { severity, group, topic, partition, offset } = finding;
    const item = list.children[i] ?? list.appendChild(h('li'));
    item.classList.toggle('problem', severity === 'problem');
    renew(item, [finding.cause, severity, group, topic], () => findingParts(isFrontPage && severity !== 'problem'));
    const [cause, evidence, advice, command, links] = item.children[0].children;
    const to = detailLink(finding, subject);
    renew(cause, severity === 'note' ? `Note: ${finding.text}` : finding.text, message);
    renew(evidence, finding.evidence, optionalMessage);
    renew(advice, finding.advice, optionalMessage);
    renew(command, finding.command, (/** @type {?string} */ line) => (line ? suggestedCommand(line) : []));
    renew(links, [to, partition, offset], () => recordLink(finding).concat(to ? h('a.quiet', { href: to[0] }, to[1]) : []));
  }
}

/** `extra` elements stand between the summary and the findings. */
export function answerSection(/** @type {Subject} */ subject, /** @type {HTMLElement[]} */ ...extra) {
  const [summary, first, rest, label, notes, omitted] = [h('p.quiet'), h('ol'), h('ol'), h('summary'), h('ol.notes'), h('p.quiet')];
  const more = h('details.more', { hidden: true }, label, rest);
  function show(/** @type {Answer} */ answer) {
    // Every view already shows the broker's warnings, and refreshes them more often.
    const findings = answer.findings.filter(({ cause }) => cause !== 'broker_warning' && cause !== 'unhealthy');
    put(summary, answer.summary);
    summary.className = answer.findings.some(({ severity }) => severity === 'problem') ? 'bad' : 'good';
    showFindings(first, findings.slice(0, UNFOLDED), subject);
    showFindings(rest, findings.slice(UNFOLDED), subject);
    more.hidden = findings.length <= UNFOLDED;
    put(label, many(rest.children.length, 'more finding'));
    showFindings(notes, answer.notes, subject);
    renew(omitted, answer.omitted, optionalMessage);
  }
  return { element: h('section.short-answer', { 'aria-label': 'Findings' }, summary, extra, first, more, notes, omitted), summary, show };
}

/**
 * An answer that refreshes itself. The view calls `track(state)` after each of its own polls: the first call loads the answer, and a changed
 * state refreshes it early. `findings()` returns the latest ones, and the element fires `answer` when they arrive.
 */
export function liveAnswer(/** @type {Subject} */ subject, /** @type {AbortSignal} */ signal, /** @type {HTMLElement[]} */ ...extra) {
  const says = notice();
  const { element, summary, show } = answerSection(subject, says, ...extra);
  put(summary, 'Looking for anything unusual…');
  /** @type {Finding[]} */
  let findings = [];
  let current = '';
  let loaded = { state: '', at: 0 };
  async function refresh() {
    if (current === loaded.state && performance.now() - loaded.at < REFRESH_MS) return;
    const state = current;
    const answer = await getAnswer(subject, signal);
    show(answer);
    ({ findings } = answer);
    element.dispatchEvent(new Event('answer'));
    loaded = { state, at: performance.now() };
  }
  function track(/** @type {unknown} */ state) {
    const isFirst = !current;
    current = JSON.stringify(state);
    if (isFirst) poll(signal, REFRESH_MIN_MS, says, refresh);
  }
  return { element, track, findings: () => findings };
}
