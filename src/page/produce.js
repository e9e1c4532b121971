// The form that produces a record. If the topic has a schema, the broker encodes the record with it, unless the user chooses raw text.

import { Offline, Refusal, send } from './api.js';
import { decoded, hasSchemas, ownSubjects } from './decode.js';
import { h, miniBroker, put } from './dom.js';
import { count, hexPairs, shell } from './format.js';
import { change } from './forms.js';
import { byBytes, byJson, byText, explain, findKey, keyBase64, meanings, placeFor, storedAs } from './key_places.js';
import { getSample, namedIn, offer, versionOptions, withVersion } from './named_schema.js';
import { arranged, formatHeaders, fromHex, fromInteger, parseHeaders, toBase64, toText } from './produce_fields.js';
import { Search } from './search.js';
import { Mistake, inField, numeric, wholeNumberOr } from './typed.js';

/**
 * @typedef {{ key: string[], value: string[] }} Subjects
 * @typedef {Record<string, Map<string, string> | undefined>} Messages for `key` and `value`, the Protobuf message of each subject's newest record
 * @typedef {import('./search.js').LogRecord} LogRecord
 * @typedef {{ place?: LogRecord, stored?: LogRecord, isAmbiguous?: boolean }} KeyMatch
 *   `place` is the last record with the form's key, and `stored` one whose key the typed text means.
 * @typedef {import('./named_schema.js').Named} Named
 * @typedef {{ bytes: ?Uint8Array, json?: string, shape?: Record<string, any>, subject?: string, named?: Named }} Part
 * @typedef {{ key: Part, value: Part, headers: (?string)[][], partition?: string }} Original a record that is being copied
 * @typedef {Record<string, { kind: string, text: string, bytes: Uint8Array, shape?: Record<string, any> } | undefined>} Copied its key and value, as the form first showed them
 */

/** Precedes a subject in the value of an option. */
const SCHEMA = 'schema:';
/** Precedes a `Named` in JSON, for bytes without a schema id. */
const WITHOUT_ID = 'without-id:';
const RAW = 'raw text, without the schema';
/** For a copy whose Protobuf message is not known. */
const UNCHOSEN = 'choose, if you edit the value';
/** @type {Record<string, number>} */
const INTEGER_BYTES = { int32: 4, int64: 8 };
const AMBIGUOUS = 'The topic has several keys that are shown like this one. Choose one under "Which key".';
/** The newest records that tell which schemas a topic uses. */
const SAMPLED = 20;
const ROWS_MAX = 16;
/** The pause in typing, in ms, after which the form searches for the key. */
const TYPING_PAUSE = 300;

const subjectOf = (/** @type {string} */ choice) => (choice.startsWith(SCHEMA) ? choice.slice(SCHEMA.length) : undefined);

/** @returns {Named & { hasNoId?: boolean } | undefined} what the broker is to encode with */
function schemaOf(/** @type {string} */ choice, /** @type {string} */ version) {
  if (choice.startsWith(WITHOUT_ID)) return { ...JSON.parse(choice.slice(WITHOUT_ID.length)), hasNoId: true };
  const subject = subjectOf(choice);
  return subject ? { subject: withVersion(subject, version) } : undefined;
}

const fit = (/** @type {HTMLTextAreaElement} */ area, /** @type {string} */ text) => Object.assign(area, { value: text, rows: Math.min(ROWS_MAX, Math.max(3, text.split('\n').length)) });

/**
 * @param {string[]} values of the form's fields
 * @param {Copied} copied
 * @param {Messages} messages
 */
function request([key, keyKind, keyVersion, , partition, valueKind, version, message, value, headerText], copied, messages) {
  /** @type {Record<string, unknown>} */
  const record = { partition: numeric(inField('Partition', () => wholeNumberOr('any')(partition))) };
  let headers = parseHeaders(headerText);
  let isKeyTyped = false;

  /** Adds the key or value to the record. Returns the schema with which the broker is to encode it. */
  function add(/** @type {string} */ part, /** @type {string} */ kind, /** @type {string} */ number, /** @type {string} */ text) {
    const [subject, original] = [schemaOf(kind, number), copied[part]];
    if (original?.kind === kind && original.text === text && !Number(number)) {
      const plain = toText(original.bytes);
      record[plain === null ? `${part}_base64` : part] = plain ?? toBase64(original.bytes);
      return undefined;
    }
    if (part === 'key' && !text) return undefined;
    isKeyTyped ||= part === 'key' && kind === 'text';
    if (kind === 'hex') record[`${part}_base64`] = toBase64(fromHex(text, part));
    else if (INTEGER_BYTES[kind]) record[`${part}_base64`] = toBase64(fromInteger(text, INTEGER_BYTES[kind], part));
    else record[part] = kind === 'tombstone' ? null : subject ? arranged(text, false) : text;
    // The broker writes the schema id anew, and an old header would contradict it.
    if (subject) headers = headers.filter(([name]) => name !== `__${part}_schema_id`);
    // An edited copy keeps its type, and the place of its schema id.
    if (subject && original?.kind === kind) Object.assign(record, original.shape, { key_encodes_differently: undefined, value_has_undecoded_fields: undefined });
    return subject;
  }

  const [keySchema, schema] = [add('key', keyKind, keyVersion, key), add('value', valueKind, version, value)];
  if (schema && message === UNCHOSEN) throw new Mistake(`${schema.subject} has several messages. Choose the one that this value is.`);
  if (message && message !== record.value_type) Object.assign(record, { value_type: undefined, value_message_indexes: undefined });
  if (headers.length) record.headers = headers;
  const keyMessage = keySchema && !record.key_type ? messages.key?.get(subjectOf(keyKind) ?? '') : undefined;
  const encoding = {
    schema: schema?.subject, message: schema && (schema.message ?? (message || undefined)), no_schema_id: schema?.hasNoId,
    key_schema: keySchema?.subject, key_message: keySchema?.message ?? keyMessage, no_key_schema_id: keySchema?.hasNoId,
  };
  return { record, encoding, isKeyTyped };
}

/** What to search for, if the record has a key. `decoder` is the one with which the list shows keys. */
function wantedKey(/** @type {ReturnType<typeof request>} */ { record, encoding, isKeyTyped }, /** @type {string} */ decoder) {
  if ((record.key ?? record.key_base64) === undefined) return undefined;
  if (isKeyTyped) return byText(String(record.key), decoder);
  if (!encoding.key_schema) return byBytes(keyBase64(record));
  const wanted = byJson(String(record.key));
  if (wanted && encoding.no_key_schema_id) Object.assign(wanted.queries[0], { key_schema: encoding.key_schema, key_message: encoding.key_message });
  return wanted;
}

/** Makes a record follow the last one with its key. Compaction compares bytes, so a key keeps its encoding, and its version of the schema. */
function placed(/** @type {ReturnType<typeof request>} */ { record, encoding }, /** @type {KeyMatch} */ { place, stored, isAmbiguous }) {
  if (isAmbiguous) throw new Mistake(AMBIGUOUS);
  /** @type {Record<string, unknown>} */
  const moved = { ...record };
  if (stored && stored.key !== record.key) Object.assign(moved, { key: undefined, key_base64: keyBase64(stored) });
  if (!place) return { record: moved, encoding };
  moved.partition = place.partition;
  if (!encoding.key_schema) return { record: moved, encoding };
  const idHeaders = place.headers?.filter((/** @type {string[]} */ [name]) => name === '__key_schema_id') ?? [];
  if (idHeaders.length) moved.headers = [.../** @type {unknown[]} */ (record.headers ?? []), ...idHeaders];
  return { record: { ...moved, key: undefined, key_base64: keyBase64(place) }, encoding: { ...encoding, key_schema: undefined, key_message: undefined, no_key_schema_id: undefined } };
}

function command(/** @type {string} */ topic, /** @type {ReturnType<typeof placed>} */ { record, encoding }) {
  const flags = Object.entries(encoding).filter(([, value]) => value).map(([name, value]) => `--${name.replaceAll('_', '-')}${value === true ? '' : `=${value}`}`);
  return `printf '%s\\n' ${shell([JSON.stringify(record)])} | ${miniBroker(['produce', '--json', ...flags], [topic])}`;
}

/** @returns {Promise<Subjects & { messages: Messages }>} those named after the topic, or else those of its newest records: serializers can name a subject after a record's type. */
async function findSubjects(/** @type {string} */ topic, /** @type {AbortSignal} */ signal) {
  const own = await ownSubjects(topic, signal);
  /** @type {LogRecord[]} */
  let records = [];
  try {
    if (own.length || await hasSchemas(signal)) records = await new Search(topic, { from: `-${SAMPLED}`, order: 'newest' }).next({ max: SAMPLED }, signal);
  } catch (error) {
    // A user may write to a topic without the right to read it.
    if (!(error instanceof Refusal)) throw error;
  }
  /** @type {Messages} */
  const messages = {};
  const [key, value] = ['key', 'value'].map((part) => {
    const used = records.toReversed().map((record) => decoded(record, part)).flatMap((it) => (it?.json && it.schema && !it.error ? [{ ...it.schema, shape: it.shape }] : []));
    messages[part] = new Map(used.filter(({ schemaType }) => schemaType === 'PROTOBUF').map(({ subject, shape }) => [subject, shape?.[`${part}_type`]]));
    return own.includes(`${topic}-${part}`) ? [`${topic}-${part}`] : [...new Set(used.map(({ subject }) => subject))].sort();
  });
  return { key, value, messages };
}

const kinds = (/** @type {string[]} */ subjects, /** @type {Named=} */ named = undefined) => [
  ...named ? [[WITHOUT_ID + JSON.stringify(named), `JSON, encoded with ${named.message ?? named.subject}, without a schema id`]] : [],
  ...subjects.map((subject) => [SCHEMA + subject, `JSON, encoded with ${subject}`]), ['text', subjects.length ? RAW : 'text'], ['hex', 'bytes, typed in hex'],
  ['int32', 'a 32-bit integer'], ['int64', 'a 64-bit integer']];

const valueKinds = (/** @type {string[]} */ subjects, /** @type {Named=} */ named = undefined) => [...kinds(subjects, named), ['tombstone', 'null (a tombstone)']];

/** `done` is called after each record. With an `original`, the form is open and filled in, and `retarget` changes its topic. `useDecoders` follows how a URL reads the topic. */
export function produceForm(/** @type {string} */ topic, /** @type {AbortSignal} */ signal, done = () => {}, /** @type {Original=} */ original = undefined) {
  /** @type {Copied} */
  const copied = {};
  /** @type {KeyMatch} */
  let match = {};
  /** @type {Messages} */
  let messages = {};
  let keyDecoder = '';
  const form = change('Produce a record', [
    { label: 'Key', placeholder: 'none' }, { label: 'Store the key as', choices: [] }, { label: 'Version of the key schema', choices: [] },
    { label: 'Which key', choices: [] },
    { label: 'Partition', placeholder: 'any', size: 4 }, { label: 'Store the value as', choices: [] }, { label: 'Version of the value schema', choices: [] },
    { label: 'Message', choices: [] }, { label: 'Value', rows: 3 }, { label: 'Headers', rows: 2, placeholder: 'name=value, one on each line, or a JSON object' },
  ], (...values) => command(topic, placed(request(values, copied, messages), match)), { verb: 'Produce', plan });
  const [key, keyKind, keyVersion, which, partition, kind, version, message, value, headers] = form.inputs;
  offer(keyKind, kinds([]));
  offer(kind, valueKinds([]));
  for (const select of [keyVersion, which, version, message]) offer(select, []);
  const whereabouts = h('p.quiet', { role: 'status', hidden: true });
  // Below the button, which must not move while the user aims at it.
  form.querySelector('form')?.after(whereabouts);

  /** @type {Subjects} */
  let subjects = { key: [], value: [] };
  let named = { key: original?.key.named, value: original?.value.named };
  let sample = '';
  /** Updates of the form run one after the other. */
  let updated = Promise.resolve();

  function update(/** @type {() => Promise<void>} */ step) {
    updated = updated.then(step).catch((error) => {
      if (error instanceof Refusal || error instanceof Offline) form.fail(error, () => update(step));
      else if (!signal.aborted) throw error;
    }).finally(form.showCommand);
  }

  /** Whether the partition is the user's choice, or that of the original. */
  let isChosen = Boolean(original?.partition);
  let keySearch = new AbortController();
  let typing = 0;

  function tell(text = '') {
    put(whereabouts, text);
    whereabouts.hidden = !text;
  }

  /** Ends the search for the key, and drops its result. */
  function forgetKey() {
    clearTimeout(typing);
    keySearch.abort();
    keySearch = new AbortController();
    match = {};
    if (!isChosen) partition.value = '';
    tell();
  }

  /** Returns the key that the typed text means. If there are several, the user chooses. */
  function chooseKey(/** @type {LogRecord[]} */ keys) {
    const chosen = keys.length === 1 ? keys[0] : keys.find((record) => keyBase64(record) === which.value);
    offer(which, keys.length > 1 ? [['', 'choose…'], ...keys.map((record) => [keyBase64(record), storedAs(record)])] : []);
    if (chosen) which.value = keyBase64(chosen);
    return chosen;
  }

  /** Searches for the key of a record, and preselects its partition. Returns what it found out, if anything. */
  async function locate(/** @type {ReturnType<typeof request>} */ draft) {
    const [wanted, isTombstone] = [wantedKey(draft, keyDecoder), draft.record.value === null];
    if (!wanted) return undefined;
    tell('Searching for the key…');
    const own = keySearch.signal;
    const found = await findKey(topic, wanted, isTombstone, AbortSignal.any([signal, own])).finally(() => own.aborted || tell());
    if (!found) return undefined;
    const keys = meanings(found);
    const stored = chooseKey(keys);
    if (stored) found.places = found.places.filter((record) => keyBase64(record) === keyBase64(stored));
    else if (keys.length) {
      match = { isAmbiguous: true };
      tell(AMBIGUOUS);
      form.showCommand();
      return undefined;
    }
    const explained = explain(found, isTombstone, draft.record.partition);
    const place = placeFor(found, isTombstone, draft.record.partition);
    match = { place, stored };
    if (stored && stored.key !== draft.record.key) explained.where += ` The key is stored as ${storedAs(stored)}, and this record gets the same bytes.`;
    if (!found.places.length && keyKind.value === 'text' && /^-?\d+$/.test(key.value)) explained.where += ' If the topic has binary integers as keys, store the key as one.';
    if (place && !isChosen && document.activeElement !== partition) partition.value = place.partition;
    tell(explained.where);
    form.showCommand();
    return explained;
  }

  /** Searches again after an edit. Mistakes are reported when the record is sent. */
  function relocate() {
    forgetKey();
    const own = keySearch.signal;
    typing = setTimeout(async () => {
      try {
        await locate(request([key.value, keyKind.value, keyVersion.value, '', partition.value, kind.value === 'tombstone' ? kind.value : 'text', '', '', '', ''], { key: copied.key }, messages));
      } catch (error) {
        if (!(error instanceof Mistake || error instanceof Offline || own.aborted || signal.aborted)) throw error;
      }
    }, TYPING_PAUSE);
  }

  async function showVersions(/** @type {HTMLSelectElement} */ select, /** @type {HTMLSelectElement} */ ofKind) {
    const subject = subjectOf(ofKind.value);
    offer(select, []);
    if (subject) offer(select, await versionOptions(subject, signal));
  }

  /** A sample never replaces what the user typed. */
  async function showSample(isNewKind = true) {
    value.parentElement.hidden = kind.value === 'tombstone';
    if (isNewKind) offer(message, []);
    if (isNewKind) await showVersions(version, kind);
    const schema = schemaOf(kind.value, version.value);
    const chosen = message.value === UNCHOSEN ? '' : message.value;
    let found = schema ? await getSample(schema.subject, schema.message ?? chosen, signal) : { json: '', messages: [] };
    if (schema && !message.options.length && !schema.hasNoId && found.messages.length > 1) {
      const own = original ? original.value.shape?.value_type : messages.value?.get(subjectOf(kind.value) ?? '');
      const isKnown = found.messages.includes(own);
      offer(message, [...(original && !isKnown ? [UNCHOSEN] : []), ...found.messages].map((name) => [name, name]));
      if (isKnown) {
        message.value = own;
        found = await getSample(schema.subject, own, signal);
      }
    }
    if (value.value !== sample && value.value !== '') return;
    sample = arranged(found.json, true);
    fit(value, sample);
  }

  /** Offers subjects. The first replaces plain text as the choice, unless this is a copy. */
  function extend(/** @type {HTMLSelectElement} */ select, /** @type {typeof kinds} */ toOptions, /** @type {string[]} */ found) {
    const chosen = select.value;
    offer(select, toOptions([...new Set(found.concat(subjectOf(chosen) ?? []))], select === kind ? named.value : named.key));
    if ((original || chosen !== 'text') && [...select.options].some((option) => option.value === chosen)) select.value = chosen;
  }

  function fillIn(/** @type {Original} */ record) {
    for (const [part, select, input, toOptions] of /** @type {const} */ ([['key', keyKind, key, kinds], ['value', kind, value, valueKinds]])) {
      const { bytes, json = '', subject, shape } = record[part];
      if (!bytes) continue;
      const text = subject ? arranged(json, part === 'value') : toText(bytes);
      offer(select, toOptions(subject && !named[part] ? [subject] : [], named[part]));
      if (!subject) select.value = text === null ? 'hex' : 'text';
      input.value = text ?? hexPairs(bytes);
      copied[part] = { kind: select.value, text: input.value, bytes, shape };
    }
    if (!record.value.bytes) kind.value = 'tombstone';
    fit(value, value.value);
    fit(headers, formatHeaders(record.headers));
    partition.value = record.partition;
    // Another key belongs to another partition.
    key.addEventListener('input', () => { if (partition.value === original?.partition) isChosen = false; }, { once: true });
    form.open = true;
    showKinds();
  }

  /** Offers the subjects for a part that has had none. */
  async function loadSubjects() {
    const asked = topic;
    const found = await findSubjects(asked, signal);
    if (asked !== topic) return;
    ({ messages } = found);
    const [hasNewKey, hasNewValue] = [!subjects.key.length && found.key.length, !subjects.value.length && found.value.length];
    subjects = { key: hasNewKey ? found.key : subjects.key, value: hasNewValue ? found.value : subjects.value };
    if (hasNewKey) {
      extend(keyKind, kinds, found.key);
      await showVersions(keyVersion, keyKind);
      relocate();
    }
    if (hasNewValue) {
      const chosen = kind.value;
      extend(kind, valueKinds, found.value);
      if (kind.value !== chosen) await showSample();
    }
    if (hasNewKey) key.placeholder = `none, or ${(await getSample(withVersion(found.key[0]), messages.key?.get(found.key[0]) ?? '', signal)).json}`;
  }

  /** Keeps every edit. The partition and the headers follow `next`, unless they are edited. */
  function retarget(/** @type {string} */ name, /** @type {Original} */ next) {
    if (headers.value === formatHeaders(original?.headers ?? [])) fit(headers, formatHeaders(next.headers));
    if (!isChosen || partition.value === original?.partition) [partition.value, isChosen] = [next.partition, Boolean(next.partition)];
    [topic, original, subjects] = [name, next, { key: [], value: [] }];
    extend(keyKind, kinds, []);
    extend(kind, valueKinds, []);
    relocate();
    form.showCommand();
    update(loadSubjects);
  }

  /** Adapts the form to the chosen kinds of key and value. */
  function showKinds() {
    relocate();
    update(() => showVersions(keyVersion, keyKind));
    update(() => showSample());
  }

  function useDecoders(/** @type {Record<string, string>} */ query) {
    keyDecoder = query.key_as;
    const next = { key: namedIn(query, 'key'), value: namedIn(query, 'value') };
    if (JSON.stringify(next) === JSON.stringify(named)) return;
    named = next;
    extend(keyKind, kinds, subjects.key);
    extend(kind, valueKinds, subjects.value);
    if (form.open) showKinds();
    else form.addEventListener('toggle', showKinds, { once: true });
  }

  async function plan() {
    const [typed, target] = [value.value, topic];
    // A schema may have been registered since the form was opened.
    await updated;
    await loadSubjects().finally(form.showCommand);
    // The key may have been written or deleted since it was typed.
    forgetKey();
    const own = keySearch.signal;
    const draft = request(form.inputs.map((/** @type {HTMLInputElement} */ input) => (input === value ? typed : input.value)), copied, messages);
    const { where = '', what = '', isDoubtful = false } = await locate(draft).catch((error) => {
      throw own.aborted || signal.aborted ? new Mistake('Nothing was produced, because the form changed during the search for the key.') : error;
    }) ?? {};
    if (target !== topic) throw new Mistake('Nothing was produced, because the topic was changed.');
    const { record, encoding } = placed(draft, match);
    const isTombstone = draft.record.value === null;
    const unused = (/** @type {string[]} */ own, /** @type {HTMLSelectElement} */ select) => !select.value.startsWith(WITHOUT_ID) && !own.includes(subjectOf(select.value) ?? '') && own[0];
    const ignored = [key.value && unused(subjects.key, keyKind), !isTombstone && unused(subjects.value, kind)].filter(Boolean);
    const losesFields = Boolean(encoding.schema && copied.value?.shape?.value_has_undecoded_fields);
    const aboutKey = where ? [`Key: ${key.value}`, where, what] : ['It has no key, so it deletes nothing.'];
    return {
      question: isTombstone ? 'Produce a tombstone?' : ignored.length ? 'Produce a record without its schema?' : isDoubtful ? 'Produce a record that may leave an older value?'
        : losesFields ? 'Produce a copy without some fields?' : undefined,
      effects: [...(isTombstone || isDoubtful ? aboutKey : []),
        losesFields && 'The original value has fields that its schema does not declare. The copy will lack them.',
        ignored.length > 0 && `Consumers that decode with ${ignored.join(' and ')} ${[keyKind, kind].some((select) => select.value !== 'text') ? 'may' : 'will'} fail at this record.`],
      async run() {
        const body = { ...record, encode: encoding.schema || encoding.key_schema ? encoding : undefined };
        const stored = await send('POST', ['topics', target, 'records'], body, 'create=false');
        if (where) relocate();
        done();
        return `Stored in partition ${stored.partition} at offset ${count(stored.offset)}.`;
      },
    };
  }

  form.addEventListener('toggle', () => form.open && update(loadSubjects));
  kind.addEventListener('change', () => update(() => showSample()));
  keyKind.addEventListener('change', () => update(() => showVersions(keyVersion, keyKind)));
  // Another version may have other messages.
  version.addEventListener('change', () => update(() => {
    offer(message, []);
    return showSample(false);
  }));
  message.addEventListener('change', () => update(() => showSample(false)));
  if (original) fillIn(original);
  partition.addEventListener('input', () => { isChosen = partition.value.trim() !== ''; });
  for (const input of [key, keyKind]) input.addEventListener('input', () => offer(which, []));
  for (const input of [key, keyKind, which, partition, kind]) input.addEventListener('input', relocate);
  return Object.assign(form, { retarget, useDecoders });
}
