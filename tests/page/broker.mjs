// A broker with a directory of its own, and lines to it.

import { execFileSync, spawn } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';

import { eventually } from './timing.mjs';

export class Broker {
  static async start() {
    const broker = new Broker();
    broker.directory = await mkdtemp(join(tmpdir(), 'mini-broker-page-'));
    await broker.run('127.0.0.1:0');
    return broker;
  }

  /** Starts the program, and waits until it is ready. */
  async run(address, flags = []) {
    this.process = spawn(process.env.PROGRAM, ['--listen', address, '--data-dir', join(this.directory, 'data'), ...flags], { stdio: ['ignore', 'pipe', 'pipe'] });
    let log = '';
    this.process.stderr.on('data', (bytes) => { log += bytes; });
    this.ended = new Promise((resolve) => this.process.once('close', resolve));
    const lines = createInterface({ input: this.process.stdout });
    const ready = new Promise((resolve) => lines.once('line', resolve));
    const line = await Promise.race([ready, this.ended.then((code) => { throw new Error(`the broker ended with ${code}: ${log}`); })]);
    [, this.port] = / ready on 127\.0\.0\.1:(\d+),/.exec(line);
  }

  async kill() {
    this.process.kill('SIGKILL');
    await this.ended;
  }

  /** The same directory and the same port again. Another socket may hold the port for a while. */
  async restart() {
    const failure = await eventually(() => this.run(`127.0.0.1:${this.port}`).catch((error) => {
      if (error.message.includes('in use')) throw error;
      return error;
    }));
    if (failure) throw failure;
  }

  /** Runs a line in bash, in which `mini-broker` is the program under test. */
  bash(line) {
    return execFileSync('bash', ['-ec', `mini-broker() { "$PROGRAM" "$@"; }; ${line}`], { cwd: this.directory }).toString();
  }

  async end() {
    await this.kill();
    await rm(this.directory, { recursive: true });
  }

  /** Sends lines, as text or bytes, and returns all replies; an `ERR` among them is an error. */
  async say(...lines) {
    const socket = connect(this.port, '127.0.0.1');
    socket.end(Buffer.concat([...lines, 'QUIT'].flatMap((line) => [Buffer.from(line), Buffer.from('\n')])));
    let replies = '';
    for await (const bytes of socket) replies += bytes;
    if (/^ERR/m.test(replies)) throw new Error(replies.match(/^ERR.*/m)[0]);
    return replies;
  }

  /** Appends a record of any text or bytes, with headers as `[name, value]`. */
  produce(topic, key, value, headers = []) {
    const text = (string) => {
      const bytes = Buffer.from(string);
      const length = Buffer.alloc(4);
      length.writeInt32BE(bytes.length);
      return Buffer.concat([length, bytes]);
    };
    const count = Buffer.alloc(2);
    count.writeUInt16BE(headers.length);
    const encoded = headers.length ? Buffer.concat([count, ...headers.flat().map(text)]) : Buffer.alloc(0);
    const sizes = `${Buffer.byteLength(key)} ${Buffer.byteLength(value)}${headers.length ? ` headers=${encoded.length}` : ''}`;
    return this.say(Buffer.concat([Buffer.from(`PRODUCE ${topic} ${sizes}\n`), Buffer.from(key), Buffer.from(value), encoded]));
  }
}
