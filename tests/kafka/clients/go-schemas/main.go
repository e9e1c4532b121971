// Confluent's Avro, JSON Schema and Protobuf serializers, and franz-go's sr, with references: URL [USER PASSWORD CA].
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"log"
	"os"
	"reflect"

	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/avrov2"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/jsonschema"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/protobuf"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/test"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/proto"
)

type Address struct {
	City string `avro:"city" json:"city"`
}

type Order struct {
	ID      int     `avro:"id" json:"id"`
	Address Address `avro:"address" json:"address"`
}

var url, login = os.Args[1], os.Args[2:]

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func equal(found, expected any) {
	if !reflect.DeepEqual(found, expected) {
		log.Panicf("%+v is not %+v", found, expected)
	}
}

func confluent() schemaregistry.Client {
	config := schemaregistry.NewConfig(url)
	if len(login) > 0 {
		config = schemaregistry.NewConfigWithBasicAuthentication(url, login[0], login[1])
		config.SslCaLocation = login[2]
	}
	return must(schemaregistry.NewClient(config))
}

// franz registers the schemas that Confluent's serializers then use.
func franz() {
	options := []sr.ClientOpt{sr.URLs(url)}
	if len(login) > 0 {
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(must(os.ReadFile(login[2])))
		options = append(options, sr.BasicAuth(login[0], login[1]), sr.DialTLSConfig(&tls.Config{RootCAs: roots}))
	}
	client, ctx := must(sr.NewClient(options...)), context.Background()
	for _, pair := range []struct {
		kind                      sr.SchemaType
		topic, name, inner, outer string
	}{
		{
			sr.TypeAvro, "avro", "Address",
			`{"type":"record","name":"Address","fields":[{"name":"city","type":"string"}]}`,
			`{"type":"record","name":"Order","fields":[{"name":"id","type":"int"},{"name":"address","type":"Address"}]}`,
		},
		{
			sr.TypeJSON, "json", "address.json",
			`{"type":"object","properties":{"city":{"type":"string"}}}`,
			`{"type":"object","properties":{"id":{"type":"integer"},"address":{"$ref":"address.json"}}}`,
		},
	} {
		subject, references := pair.topic+"-value", []sr.SchemaReference{{Name: pair.name, Subject: pair.name, Version: 1}}
		schema := sr.Schema{Type: pair.kind, Schema: pair.outer, References: references}
		must(client.CreateSchema(ctx, pair.name, sr.Schema{Type: pair.kind, Schema: pair.inner}))
		created := must(client.CreateSchema(ctx, subject, schema))
		equal(created.Schema, schema)
		equal(must(client.LookupSchema(ctx, subject, schema)), created)
		equal(must(client.SchemaByID(ctx, created.ID)), schema)
		equal(must(client.SchemaTextByID(ctx, created.ID)), pair.outer)
		equal(must(client.Schemas(ctx, subject)), []sr.SubjectSchema{created})
		equal(must(client.SchemaReferences(ctx, pair.name, 1)), []sr.SubjectSchema{created})
		equal(must(client.CheckCompatibility(ctx, subject, -1, schema)).Is, true)
	}
	equal(len(must(client.AllSchemas(ctx))), 4)
	equal(len(must(client.SupportedTypes(ctx))), 3)
	equal(must(client.Contexts(ctx)), []string{"."})
	if len(login) > 0 {
		return
	}
	must(client.CreateSchema(ctx, "gone", sr.Schema{Schema: `"int"`}))
	check(client.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatFull}, "gone")[0].Err)
	equal(client.Compatibility(ctx, "gone")[0].Level, sr.CompatFull)
	check(client.SetMode(ctx, sr.ModeReadOnly, "gone")[0].Err)
	check(client.ResetMode(ctx, "gone")[0].Err)
	check(client.ResetCompatibility(ctx, "gone")[0].Err)
	check(client.DeleteSchema(ctx, "gone", 1, sr.SoftDelete))
	equal(must(client.DeleteSubject(ctx, "gone", sr.HardDelete)), []int{1})
}

func exchange(topic string, value, read any, serializer serde.Serializer, deserializer serde.Deserializer) {
	check(deserializer.DeserializeInto(topic, must(serializer.Serialize(topic, value)), read))
	if message, is := value.(proto.Message); !is || !proto.Equal(message, read.(proto.Message)) {
		equal(read, value)
	}
}

func main() {
	franz()
	order := &Order{ID: 7, Address: Address{City: "Oslo"}}
	for _, suffix := range []string{"", "-derived"} {
		avro, json := avrov2.NewSerializerConfig(), jsonschema.NewSerializerConfig()
		avro.AutoRegisterSchemas, avro.UseLatestVersion = suffix != "", suffix == ""
		json.AutoRegisterSchemas, json.UseLatestVersion = suffix != "", suffix == ""
		json.EnableValidation = true
		exchange("avro"+suffix, order, &Order{},
			must(avrov2.NewSerializer(confluent(), serde.ValueSerde, avro)),
			must(avrov2.NewDeserializer(confluent(), serde.ValueSerde, avrov2.NewDeserializerConfig())))
		exchange("json"+suffix, order, &Order{},
			must(jsonschema.NewSerializer(confluent(), serde.ValueSerde, json)),
			must(jsonschema.NewDeserializer(confluent(), serde.ValueSerde, jsonschema.NewDeserializerConfig())))
	}
	message := &test.DependencyMessage{IsActive: true, TestMesssage: &test.TestMessage{TestString: "hat"}}
	for _, registers := range []bool{true, false} {
		config := protobuf.NewSerializerConfig()
		config.AutoRegisterSchemas = registers
		exchange("protobuf", message, &test.DependencyMessage{},
			must(protobuf.NewSerializer(confluent(), serde.ValueSerde, config)),
			must(protobuf.NewDeserializer(confluent(), serde.ValueSerde, protobuf.NewDeserializerConfig())))
	}
}
