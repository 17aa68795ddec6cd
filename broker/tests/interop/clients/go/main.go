// Driver of franz-go.
package main

import (
	"context"
	"encoding/json"
	"log"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

const wait = 60 * time.Second

type header struct {
	name  string
	value []byte
}

type record struct {
	Topic     string   `json:"topic"`
	Partition int32    `json:"partition"`
	Offset    int64    `json:"offset"`
	Key       []byte   `json:"key"`
	Value     []byte   `json:"value"`
	Headers   []header `json:"headers"`
	Timestamp int64    `json:"timestamp"`
}

type job struct {
	Do         string   `json:"do"`
	Topic      string   `json:"topic"`
	Topics     []string `json:"topics"`
	Codec      string   `json:"codec"`
	Idempotent bool     `json:"idempotent"`
	Partitions int32    `json:"partitions"`
	Records    []record `json:"records"`
	Group      string   `json:"group"`
	Commit     int      `json:"commit"`
	Committed  bool     `json:"committed"`
	Want       int      `json:"want"`
	ID         string   `json:"id"`
	Count      int      `json:"count"`
	Workers    int      `json:"workers"`
	Together   int      `json:"together"`
	PaceMs     int      `json:"pace_ms"`
	CommitMs   int      `json:"commit_ms"`
	Stop       string   `json:"stop"`
	Ready      string   `json:"ready"`
	Running    string   `json:"running"`
	security

	Settings map[string]string `json:"settings"`
}

func (h *header) UnmarshalJSON(data []byte) error {
	return json.Unmarshal(data, &[]any{&h.name, &h.value})
}

func (h header) MarshalJSON() ([]byte, error) {
	return json.Marshal([]any{h.name, h.value})
}

func main() {
	var request struct {
		Bootstrap string `json:"bootstrap"`
		Jobs      []job  `json:"jobs"`
	}
	check(json.NewDecoder(os.Stdin).Decode(&request))
	results := make([]any, 0, len(request.Jobs))
	for _, job := range request.Jobs {
		ctx, cancel := context.WithTimeout(context.Background(), 2*wait)
		switch job.Do {
		case "follow":
			results = append(results, follow(request.Bootstrap, job))
		case "produce":
			results = append(results, produce(ctx, request.Bootstrap, job))
		case "consume":
			read := consume
			if slices.Contains(os.Args, "kafka-go") {
				read = consumeWithKafkaGo
			}
			results = append(results, read(ctx, request.Bootstrap, job))
		case "group":
			results = append(results, group(request.Bootstrap, job))
		case "transact":
			results = append(results, transact(ctx, request.Bootstrap, job))
		case "combined":
			results = append(results, runCombined(request.Bootstrap, job))
		case "work":
			results = append(results, work(ctx, request.Bootstrap, job))
		case "probe":
			probe(request.Bootstrap, job)
		case "watch":
			results = append(results, watch(request.Bootstrap, job))
		case "secured":
			results = append(results, secured(ctx, job))
		case "admin":
			results = append(results, admin(ctx, request.Bootstrap, job.Topic))
		default:
			log.Fatalf("unknown job %q", job.Do)
		}
		cancel()
	}
	check(json.NewEncoder(os.Stdout).Encode(results))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func connect(bootstrap string, options ...kgo.Opt) *kgo.Client {
	seeds := kgo.SeedBrokers(strings.Split(bootstrap, ",")...)
	client, err := kgo.NewClient(append(options, seeds, kgo.MetadataMinAge(10*time.Millisecond))...)
	check(err)
	return client
}

func codec(name string) kgo.CompressionCodec {
	switch name {
	case "gzip":
		return kgo.GzipCompression()
	case "snappy":
		return kgo.SnappyCompression()
	case "lz4":
		return kgo.Lz4Compression()
	case "zstd":
		return kgo.ZstdCompression()
	default:
		return kgo.NoCompression()
	}
}

func produce(ctx context.Context, bootstrap string, job job) any {
	options := []kgo.Opt{
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(codec(job.Codec)),
		kgo.ProducerLinger(20 * time.Millisecond),
		kgo.RequiredAcks(kgo.AllISRAcks()),
	}
	if !job.Idempotent {
		options = append(options, kgo.DisableIdempotentWrite())
	}
	client := connect(bootstrap, options...)
	defer client.Close()
	places := make([][2]int64, len(job.Records))
	var lock sync.Mutex
	for index, record := range job.Records {
		message := &kgo.Record{
			Topic: job.Topic, Partition: record.Partition, Key: record.Key, Value: record.Value,
			Timestamp: time.UnixMilli(record.Timestamp),
		}
		for _, header := range record.Headers {
			message.Headers = append(message.Headers, kgo.RecordHeader{Key: header.name, Value: header.value})
		}
		client.Produce(ctx, message, func(sent *kgo.Record, err error) {
			check(err)
			lock.Lock()
			places[index] = [2]int64{int64(sent.Partition), sent.Offset}
			lock.Unlock()
		})
	}
	check(client.Flush(ctx))
	return places
}

func consume(ctx context.Context, bootstrap string, job job) any {
	assigned := make(map[string]map[int32]kgo.Offset)
	for _, topic := range job.Topics {
		assigned[topic] = make(map[int32]kgo.Offset)
		for partition := range job.Partitions {
			assigned[topic][partition] = kgo.NewOffset().AtStart()
		}
	}
	level := kgo.ReadUncommitted()
	if job.Committed {
		level = kgo.ReadCommitted()
	}
	client := connect(bootstrap, kgo.ConsumePartitions(assigned), kgo.FetchIsolationLevel(level))
	defer client.Close()
	ends, err := kadm.NewClient(client).ListEndOffsets(ctx, job.Topics...)
	// Unlike a consumer, kadm gives up on a leader that was just killed.
	for err != nil && strings.Contains(err.Error(), "unable to dial") && ctx.Err() == nil {
		time.Sleep(100 * time.Millisecond)
		ends, err = kadm.NewClient(client).ListEndOffsets(ctx, job.Topics...)
	}
	check(err)
	// The last record of a partition is there, whatever was compacted before it.
	last := map[string]map[int32]int64{}
	left := 0
	ends.Each(func(end kadm.ListedOffset) {
		if end.Offset > 0 {
			left++
		}
		if last[end.Topic] == nil {
			last[end.Topic] = map[int32]int64{}
		}
		last[end.Topic][end.Partition] = end.Offset - 1
	})
	records := []record{}
	for len(records) < job.Want || job.Want == 0 && left > 0 {
		fetches := client.PollFetches(ctx)
		fetches.EachError(func(topic string, partition int32, err error) {
			log.Fatalf("fetching %s %d: %v", topic, partition, err)
		})
		fetches.EachRecord(func(message *kgo.Record) {
			read := record{
				Topic: message.Topic, Partition: message.Partition, Offset: message.Offset,
				Key: message.Key, Value: message.Value, Headers: []header{},
				Timestamp: message.Timestamp.UnixMilli(),
			}
			for _, h := range message.Headers {
				read.Headers = append(read.Headers, header{h.Key, h.Value})
			}
			records = append(records, read)
			if message.Offset == last[message.Topic][message.Partition] {
				left--
			}
		})
	}
	return records
}

// group reads as a group's member. With commit, it commits after that many records and goes on
// reading; with want, it is done after that many, which it then commits.
func group(bootstrap string, job job) any {
	ctx := context.Background()
	client := connect(bootstrap, kgo.ConsumerGroup(job.Group), kgo.ConsumeTopics(job.Topic), kgo.DisableAutoCommit(),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.SessionTimeout(6*time.Second),
		kgo.HeartbeatInterval(500*time.Millisecond))
	defer client.Close()
	seen := map[[2]int64]*kgo.Record{}
	for told := false; ; {
		fetches := client.PollFetches(ctx)
		fetches.EachError(func(topic string, partition int32, err error) {
			log.Fatalf("fetching %s %d: %v", topic, partition, err)
		})
		fetches.EachRecord(func(message *kgo.Record) {
			if told {
				return
			}
			seen[[2]int64{int64(message.Partition), message.Offset}] = message
			if told = len(seen) == job.Commit+job.Want; told {
				records := []*kgo.Record{}
				for _, message := range seen {
					records = append(records, message)
				}
				check(client.CommitRecords(ctx, records...))
			}
		})
		if told && job.Want > 0 {
			places := [][2]int64{}
			for place := range seen {
				places = append(places, place)
			}
			return places
		}
	}
}

// follow reads as a member that uses the consumer protocol (KIP-848) until the file "stop" exists.
func follow(bootstrap string, job job) any {
	optIn := context.WithValue(context.Background(), "opt_in_kafka_next_gen_balancer_beta", true)
	client := connect(bootstrap, kgo.WithContext(optIn), kgo.ConsumerGroup(job.Group), kgo.ConsumeTopics(job.Topic),
		kgo.AutoCommitInterval(time.Duration(job.CommitMs)*time.Millisecond))
	defer client.Close()
	places := [][2]int64{}
	for {
		if _, err := os.Stat(job.Stop); err == nil {
			return places
		}
		ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
		client.PollFetches(ctx).EachRecord(func(message *kgo.Record) {
			places = append(places, [2]int64{int64(message.Partition), message.Offset})
		})
		cancel()
	}
}

// transact writes each number to all partitions in one transaction, and aborts every fifth.
func transact(ctx context.Context, bootstrap string, job job) any {
	client := connect(bootstrap, kgo.TransactionalID(job.ID), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelInfo, func() string {
			return time.Now().Format("15:04:05.000 ")
		})))
	defer client.Close()
	committed := []int{}
	for number := 0; number < job.Count; {
		check(client.BeginTransaction())
		records := []*kgo.Record{}
		for partition := range job.Partitions {
			value := []byte(strconv.Itoa(number))
			records = append(records, &kgo.Record{Topic: job.Topic, Partition: partition, Value: value})
		}
		written := client.ProduceSync(ctx, records...).FirstErr() == nil
		commit := written && number%5 != 4
		if client.EndTransaction(ctx, kgo.TransactionEndTry(commit)) != nil {
			// It was not attempted, or nobody answered. It is over once an abort succeeds.
			for client.EndTransaction(ctx, kgo.TryAbort) != nil {
				check(ctx.Err())
			}
			written = commit && isThere(ctx, bootstrap, job.Topic, strconv.Itoa(number))
		}
		if !written {
			continue
		}
		if commit {
			committed = append(committed, number)
		}
		number++
		time.Sleep(time.Duration(job.PaceMs) * time.Millisecond)
	}
	return committed
}

// isThere reads the committed records of a partition, all of which came with transactions.
func isThere(ctx context.Context, bootstrap, topic, value string) bool {
	start := map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().AtStart()}}
	client := connect(bootstrap, kgo.ConsumePartitions(start), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.KeepControlRecords())
	defer client.Close()
	ends, err := kadm.NewClient(client).ListCommittedOffsets(ctx, topic)
	check(err)
	end, _ := ends.Lookup(topic, 0)
	found := false
	for next := int64(0); next < end.Offset; {
		fetches := client.PollFetches(ctx)
		check(fetches.Err())
		fetches.EachRecord(func(message *kgo.Record) {
			found = found || !message.Attrs.IsControl() && string(message.Value) == value
			next = message.Offset + 1
		})
	}
	return found
}

// watch writes, reads and commits while the file Running is there, with the defaults, and tells when.
func watch(bootstrap string, job job) any {
	ctx := context.Background()
	seeds := kgo.SeedBrokers(strings.Split(bootstrap, ",")...)
	running := func() bool {
		_, err := os.Stat(job.Running)
		return err == nil
	}
	written, committed := []int64{}, []int64{}
	var reading sync.WaitGroup
	reading.Go(func() {
		client, err := kgo.NewClient(seeds, kgo.ConsumerGroup(job.Group), kgo.ConsumeTopics(job.Topic),
			kgo.DisableAutoCommit(), kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()))
		check(err)
		defer client.Close()
		for running() {
			soon, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
			records := client.PollFetches(soon).Records()
			cancel()
			if len(records) == 0 || client.CommitRecords(ctx, records...) != nil {
				continue
			}
			if len(committed) == 0 {
				check(os.WriteFile(job.Ready, nil, 0o600))
			}
			committed = append(committed, time.Now().UnixMilli())
		}
	})
	client, err := kgo.NewClient(seeds)
	check(err)
	defer client.Close()
	var lock sync.Mutex
	for running() {
		client.Produce(ctx, &kgo.Record{Topic: job.Topic, Value: []byte("franz-go")}, func(_ *kgo.Record, err error) {
			if err == nil {
				lock.Lock()
				written = append(written, time.Now().UnixMilli())
				lock.Unlock()
			}
		})
		time.Sleep(time.Duration(job.PaceMs) * time.Millisecond)
	}
	check(client.Flush(ctx))
	reading.Wait()
	return map[string][]int64{"written": written, "committed": committed}
}

// until tells whether the condition holds, now or soon: metadata may lag behind an answer, in the
// client's cache if not at the broker.
func until(ctx context.Context, condition func() bool) bool {
	deadline := time.Now().Add(wait / 2)
	for !condition() {
		if time.Now().After(deadline) || ctx.Err() != nil {
			return false
		}
	}
	return true
}

func admin(ctx context.Context, bootstrap, topic string) any {
	client := connect(bootstrap)
	defer client.Close()
	admin := kadm.NewClient(client)
	seen := map[string]any{}
	retention := "123456"
	created, err := admin.CreateTopic(ctx, 2, 1, map[string]*string{"retention.ms": &retention}, topic)
	check(err)
	seen["created"] = created.NumPartitions
	_, err = admin.CreateTopic(ctx, 2, 1, nil, topic)
	seen["again"] = err == kerr.TopicAlreadyExists
	_, err = admin.UpdatePartitions(ctx, 4, topic)
	check(err)
	seen["more partitions"] = until(ctx, func() bool {
		details, err := admin.ListTopics(ctx, topic)
		check(err)
		return len(details[topic].Partitions) == 4
	})
	configs, err := admin.DescribeTopicConfigs(ctx, topic)
	check(err)
	described, err := configs.On(topic, nil)
	check(err)
	for _, config := range described.Configs {
		if config.Key == "retention.ms" {
			seen["retention"] = config.MaybeValue()
		}
	}
	size := "2000"
	_, err = admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Op: kadm.SetConfig, Name: "max.message.bytes", Value: &size}}, topic)
	check(err)
	for range 10 {
		check(client.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte("x")}).FirstErr())
	}
	start, err := admin.ListStartOffsets(ctx, topic)
	check(err)
	end, err := admin.ListEndOffsets(ctx, topic)
	check(err)
	total := int64(0)
	end.Each(func(offset kadm.ListedOffset) { total += offset.Offset })
	seen["produced"] = total
	deleted, err := admin.DeleteRecords(ctx, end.Offsets())
	check(err)
	check(deleted.Error())
	start, err = admin.ListStartOffsets(ctx, topic)
	check(err)
	total = 0
	start.Each(func(offset kadm.ListedOffset) { total += offset.Offset })
	seen["deleted"] = total
	brokers, err := admin.ListBrokers(ctx)
	check(err)
	seen["nodes"] = len(brokers)
	dirs, err := admin.DescribeAllLogDirs(ctx, nil)
	check(err)
	seen["log dirs"] = len(dirs)
	_, err = admin.DeleteTopic(ctx, topic)
	check(err)
	seen["gone"] = until(ctx, func() bool {
		details, err := admin.ListTopics(ctx)
		check(err)
		return !details.Has(topic)
	})
	return seen
}
