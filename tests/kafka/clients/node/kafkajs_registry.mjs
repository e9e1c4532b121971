// @kafkajs/confluent-schema-registry with all three formats and references: URL [USER PASSWORD].
import assert from "node:assert/strict";
import library from "@kafkajs/confluent-schema-registry";

const [host, username, password] = process.argv.slice(2);
const client = () => new library.SchemaRegistry({ host, auth: username && { username, password } });
const order = { id: 7, address: { city: "Oslo" } };
const record = (name, fields) =>
  JSON.stringify({ type: "record", namespace: "shop", name, fields: Object.entries(fields).map(([name, type]) => ({ name, type })) });
const object = ($id, properties) => JSON.stringify({ $id, type: "object", properties });

for (const [type, name, inner, outer] of [
  ["AVRO", "shop.Address", record("Address", { city: "string" }), record("Order", { id: "int", address: "shop.Address" })],
  [
    "JSON",
    "https://example.com/address",
    object("https://example.com/address", { city: { type: "string" } }),
    object("https://example.com/order", { id: { type: "integer" }, address: { $ref: "https://example.com/address" } }),
  ],
  [
    "PROTOBUF",
    "address.proto",
    'syntax = "proto3"; package shop; message Address { string city = 1; }',
    'syntax = "proto3"; package shop; import "address.proto"; message Order { int32 id = 1; Address address = 2; }',
  ],
]) {
  await client().register({ type, schema: inner }, { subject: `${type}-address` });
  const [subject, references] = [`${type}-value`, [{ name, subject: `${type}-address`, version: 1 }]];
  const { id } = await client().register({ type, schema: outer, references }, { subject });
  assert.equal((await client().register({ type, schema: outer, references }, { subject })).id, id);
  assert.equal(await client().getLatestSchemaId(subject), id);
  assert.equal(await client().getRegistryIdBySchema(`${type}-address`, { type, schema: inner }), id - 1);
  const read = await client().decode(await client().encode(id, order));
  assert.deepEqual(JSON.parse(JSON.stringify(read)), order);
}
