// Writes and reads records with franz-go's client for the schema registry. See README.md.
package main

import (
	"bufio"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"

	"github.com/bufbuild/protocompile"
	"github.com/hamba/avro/v2"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
)

type money struct {
	Cents int `avro:"cents" json:"cents"`
}

type order struct {
	ID    int   `avro:"id" json:"id"`
	Price money `avro:"price" json:"price"`
}

type format struct {
	kind      sr.SchemaType
	reference string
}

var (
	ctx     = context.Background()
	header  sr.ConfluentHeader
	formats = map[string]format{
		"avsc":  {sr.TypeAvro, "shop.Money"},
		"proto": {sr.TypeProtobuf, "money.proto"},
		"json":  {sr.TypeJSON, "money.json"},
	}
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// The texts of a schema and its references, as the registry returns them.
func texts(client *sr.Client, schema sr.Schema) map[string]string {
	found := map[string]string{"root": schema.Schema}
	for _, reference := range schema.References {
		target := must(client.SchemaByVersion(ctx, reference.Subject, reference.Version))
		found[reference.Name] = target.Schema.Schema
	}
	return found
}

func avroSchema(texts map[string]string) avro.Schema {
	cache := &avro.SchemaCache{}
	must(avro.ParseWithCache(texts["shop.Money"], "", cache))
	return must(avro.ParseWithCache(texts["root"], "", cache))
}

func message(texts map[string]string, index int) protoreflect.ProtoMessage {
	resolver := &protocompile.SourceResolver{Accessor: protocompile.SourceAccessorFromMap(texts)}
	compiler := protocompile.Compiler{Resolver: resolver}
	return dynamicpb.NewMessage(must(compiler.Compile(ctx, "root"))[0].Messages().Get(index))
}

func write(client *sr.Client, extension string, number int) {
	kind, name := formats[extension].kind, formats[extension].reference
	file := func(name string) string { return string(must(os.ReadFile(name + "." + extension))) }
	part := must(client.CreateSchema(ctx, name, sr.Schema{Schema: file("money"), Type: kind}))
	topic := fmt.Sprintf("go-%s-%d", extension, number)
	references := []sr.SchemaReference{{Name: name, Subject: name, Version: part.Version}}
	text := strings.ReplaceAll(file("order"), "Order", fmt.Sprintf("Order%d", number))
	schema := sr.Schema{Schema: text, Type: kind, References: references}
	created := must(client.CreateSchema(ctx, topic+"-value", schema))
	value := order{number, money{7}}
	data, indexes := must(json.Marshal(value)), []int(nil)
	switch kind {
	case sr.TypeAvro:
		data = must(avro.Marshal(avroSchema(texts(client, created.Schema)), value))
	case sr.TypeProtobuf:
		filled := message(texts(client, created.Schema), 1)
		must(0, protojson.Unmarshal(data, filled))
		data, indexes = must(proto.Marshal(filled)), []int{1}
	}
	record := append(must(header.AppendEncode(nil, created.ID, indexes)), data...)
	fmt.Println(topic, base64.StdEncoding.EncodeToString(record))
}

func read(client *sr.Client, record []byte) order {
	id, data, err := header.DecodeID(record)
	schema := must(client.SchemaByID(ctx, must(id, err)))
	var value order
	switch schema.Type {
	case sr.TypeAvro:
		must(0, avro.Unmarshal(avroSchema(texts(client, schema)), data, &value))
		return value
	case sr.TypeProtobuf:
		indexes, rest, err := header.DecodeIndex(data, 1)
		filled := message(texts(client, schema), must(indexes, err)[0])
		must(0, proto.Unmarshal(rest, filled))
		data = must(protojson.Marshal(filled))
	}
	must(0, json.Unmarshal(data, &value))
	return value
}

func main() {
	client := must(sr.NewClient(sr.URLs(os.Args[2])))
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(lines.Text())
		if os.Args[1] == "write" {
			write(client, words[0], must(strconv.Atoi(words[1])))
		} else {
			value := read(client, must(base64.StdEncoding.DecodeString(words[1])))
			fmt.Println(value.ID, value.Price.Cents)
		}
	}
}
