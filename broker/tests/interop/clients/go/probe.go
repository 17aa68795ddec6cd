// The job "probe": one client in each role, which prints the timestamps of its finished records.

package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func probe(bootstrap string, job job) {
	ctx := context.Background()
	open := func(options ...kgo.Opt) *kgo.Client {
		for name, value := range job.Settings {
			options = append(options, durationOption(name, value))
		}
		logger := kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelWarn, nil))
		client, err := kgo.NewClient(append(options, logger, kgo.SeedBrokers(strings.Split(bootstrap, ",")...))...)
		check(err)
		return client
	}
	read := func(role string, finish func(*kgo.Client) bool, options ...kgo.Opt) {
		client := open(append(options, kgo.ConsumeTopics(job.Topic))...)
		for {
			if records := client.PollFetches(ctx).Records(); len(records) > 0 && finish(client) {
				for _, record := range records {
					fmt.Println(role, record.Timestamp.UnixMilli())
				}
			}
		}
	}
	commit := func(client *kgo.Client) bool { return client.CommitUncommittedOffsets(ctx) == nil }
	var failed atomic.Bool
	accept := func(client *kgo.Client) bool {
		client.MarkAcks(kgo.AckAccept)
		return client.FlushAcks(ctx) == nil && !failed.Swap(false)
	}
	onAck := func(_ *kgo.Client, results kgo.ShareAckResults) { failed.CompareAndSwap(false, !results.Ok()) }
	go read("consumer", func(*kgo.Client) bool { return true })
	go read("member", commit, kgo.ConsumerGroup(job.ID+"-member"))
	go read("member-848", commit, kgo.ConsumerGroup(job.ID+"-member-848"), kgo.ServerSideBalancer())
	go read("worker", accept, kgo.ShareGroup(job.ID+"-worker"), kgo.ShareAckCallback(onAck))
	producer := open(kgo.DefaultProduceTopic(job.Topic))
	for range time.Tick(time.Duration(job.PaceMs) * time.Millisecond) {
		producer.Produce(ctx, kgo.StringRecord("franz-go"), func(record *kgo.Record, err error) {
			if err == nil {
				fmt.Println("producer", record.Timestamp.UnixMilli())
			}
		})
	}
}

func durationOption(name, value string) kgo.Opt {
	duration, err := time.ParseDuration(value)
	check(err)
	return map[string]kgo.Opt{
		"DialTimeout":            kgo.DialTimeout(duration),
		"FetchMaxWait":           kgo.FetchMaxWait(duration),
		"MetadataMinAge":         kgo.MetadataMinAge(duration),
		"ProduceRequestTimeout":  kgo.ProduceRequestTimeout(duration),
		"RequestTimeoutOverhead": kgo.RequestTimeoutOverhead(duration),
		"RetryTimeout":           kgo.RetryTimeout(duration),
	}[name]
}
