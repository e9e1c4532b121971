// Confluent's Avro, JSON Schema and Protobuf serializers, with references: URL [USER PASSWORD].
import assert from "node:assert/strict";
import { createRequire } from "node:module";

const require = createRequire(import.meta.url);
const confluent = require("@confluentinc/schemaregistry");
const { create, toJson } = require("@bufbuild/protobuf");
const { DependencyMessageSchema } = require("@confluentinc/schemaregistry/dist/test/serde/test/dep_pb.js");

const [url, user, password] = process.argv.slice(2);
const basicAuthCredentials = user && { credentialsSource: "USER_INFO", userInfo: `${user}:${password}` };
const client = () => new confluent.SchemaRegistryClient({ baseURLs: [url], basicAuthCredentials });
const { VALUE } = confluent.SerdeType;
const order = { id: 7, address: { city: "Oslo" } };

async function withReference(format, schemaType, name, inner, outer) {
  await client().register(name, { schemaType, schema: JSON.stringify(inner) });
  const references = [{ name, subject: name, version: 1 }];
  await client().register(`${format}-value`, { schemaType, schema: JSON.stringify(outer), references });
  for (const [topic, conf] of [[format, { useLatestVersion: true }], [`${format}-derived`, { autoRegisterSchemas: true }]]) {
    const bytes = await new confluent[`${format}Serializer`](client(), VALUE, conf).serialize(topic, order);
    const read = await new confluent[`${format}Deserializer`](client(), VALUE, {}).deserialize(topic, bytes);
    assert.deepEqual(JSON.parse(JSON.stringify(read)), order);
  }
}

const record = (name, fields) => ({ type: "record", name, fields: Object.entries(fields).map(([name, type]) => ({ name, type })) });
await withReference("Avro", "AVRO", "Address", record("Address", { city: "string" }), record("Order", { id: "int", address: "Address" }));
const object = (properties) => ({ type: "object", properties });
const outer = object({ id: { type: "integer" }, address: { $ref: "address.json" } });
await withReference("Json", "JSON", "address.json", object({ city: { type: "string" } }), outer);

const message = create(DependencyMessageSchema, { isActive: true, testMesssage: { testString: "hat" } });
for (const conf of [{ autoRegisterSchemas: true }, {}]) {
  const serializer = new confluent.ProtobufSerializer(client(), VALUE, conf);
  serializer.registry.add(DependencyMessageSchema);
  const bytes = await serializer.serialize("protobuf", message);
  const read = await new confluent.ProtobufDeserializer(client(), VALUE, {}).deserialize("protobuf", bytes);
  assert.deepEqual(toJson(DependencyMessageSchema, read), toJson(DependencyMessageSchema, message));
}
