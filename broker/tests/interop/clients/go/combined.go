// The job "combined": idempotent writes, a transactional pipeline, a reader, a worker of a share group
// and a member of a KIP-848 group, all with default settings.

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

type combined struct {
	Acked    [][]any  `json:"acked"`
	Read     [][]any  `json:"read"`
	Jobs     [][]any  `json:"jobs"`
	Followed [][]any  `json:"followed"`
	Copied   []int64  `json:"copied"`
	Commits  int      `json:"commits"`
	Failures []string `json:"failures"`
	job      job
	options  []kgo.Opt
}

func runCombined(bootstrap string, job job) any {
	c := &combined{Read: [][]any{}, Copied: make([]int64, job.Partitions), Failures: []string{}, job: job}
	c.Jobs, c.Followed = [][]any{}, [][]any{}
	c.options = []kgo.Opt{
		kgo.SeedBrokers(strings.Split(bootstrap, ",")...),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelWarn, nil)),
	}
	var parts sync.WaitGroup
	parts.Go(c.write)
	parts.Go(c.copy)
	parts.Go(c.read)
	parts.Go(c.work)
	parts.Go(c.follow)
	parts.Wait()
	return c
}

// goesOn waits, and then tells whether the job is to continue.
func (c *combined) goesOn(paces int) bool {
	time.Sleep(time.Duration(paces*c.job.PaceMs) * time.Millisecond)
	_, err := os.Stat(c.job.Running)
	return err == nil
}

func row(record *kgo.Record) []any {
	return []any{record.Topic, record.Partition, record.Offset, string(record.Value)}
}

// available returns the fetched records. The client goes on after an error, and the checker finds any
// loss. ErrDataLoss alone proves none: franz-go does not take the leader epoch from the markers and
// aborted records that it skips, and then validates its position with an older epoch.
func available(poll func(context.Context) kgo.Fetches) []*kgo.Record {
	soon, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	return poll(soon).Records()
}

func (c *combined) write() {
	client, err := kgo.NewClient(c.options...)
	check(err)
	defer client.Close()
	sent := []*kgo.Record{}
	for number := int32(0); c.goesOn(1); number++ {
		partition := number % c.job.Partitions
		key := fmt.Sprintf("%s p%d", c.job.ID, partition)
		if number%3 == 0 {
			key = fmt.Sprintf("%s %d", c.job.ID, number)
		}
		for _, topic := range []string{"input", "compacted"} {
			record := kgo.KeyStringRecord(key, fmt.Sprintf("%s=%d", key, number))
			record.Topic, record.Partition = topic, partition
			client.Produce(context.Background(), record, func(_ *kgo.Record, err error) { check(err) })
			sent = append(sent, record)
		}
	}
	check(client.Flush(context.Background()))
	for _, record := range sent {
		c.Acked = append(c.Acked, row(record))
	}
}

// copy starts a new session after a network error, as an application must: franz-go can give up
// looking for a coordinator when it dials dead brokers in a row. A broker's error ends the job.
func (c *combined) copy() {
	for err := c.session(); err != nil; err = c.session() {
		if _, isBrokers := errors.AsType[*kerr.Error](err); isBrokers {
			check(fmt.Errorf("transaction: %w", err))
		}
		c.Failures = append(c.Failures, err.Error())
	}
}

// session aborts turn 2 right after sending, and turn 4 after the records are written. After an abort
// it goes back to the committed offsets by itself.
func (c *combined) session() error {
	ctx := context.Background()
	options := []kgo.Opt{kgo.TransactionalID(c.job.ID), kgo.ConsumerGroup(c.job.ID), kgo.ConsumeTopics("input")}
	// Otherwise a new session waits 45 s for an earlier one that could not leave the group.
	options = append(options, kgo.InstanceID(c.job.ID))
	session, err := kgo.NewGroupTransactSession(append(options, c.options...)...)
	check(err)
	defer session.Close()
	// This ends an earlier session's transaction, whose offsets the consumer would wait for.
	if _, _, err := session.Client().ProducerID(ctx); err != nil {
		return err
	}
	if err := c.learnLastCommit(session.Client()); err != nil {
		return err
	}
	for attempt := 0; c.goesOn(4); {
		records := available(session.PollFetches)
		if len(records) == 0 {
			continue
		}
		turn := attempt % 5
		attempt++
		commits := turn != 2 && turn != 4
		if err := session.Begin(); err != nil {
			return err
		}
		var written kgo.FirstErrPromise
		for _, record := range records {
			value := fmt.Sprintf("%s %d", c.job.ID, record.Offset)
			if !commits {
				value = c.job.ID + " aborted"
			}
			copied := &kgo.Record{Topic: "output", Partition: record.Partition, Value: []byte(value)}
			session.Produce(ctx, copied, written.Promise())
		}
		var failure error
		if turn != 2 {
			failure = written.Err()
		}
		committed, err := session.End(ctx, kgo.TransactionEndTry(commits && failure == nil))
		if err != nil {
			return err
		}
		if committed {
			for _, record := range records {
				c.Copied[record.Partition] = record.Offset + 1
			}
			c.Commits++
		} else if commits || failure != nil {
			c.Failures = append(c.Failures, fmt.Sprintf("aborted; error of the records: %v", failure))
		}
	}
	return nil
}

// learnLastCommit finds out whether an earlier session committed although it got an error.
func (c *combined) learnLastCommit(client *kgo.Client) error {
	for len(c.Failures) > 0 {
		offsets, err := kadm.NewClient(client).FetchOffsets(kadm.RequireStable(context.Background()), c.job.ID)
		if err = cmp.Or(err, offsets.Error()); !kerr.IsRetriable(err) {
			for partition, offset := range offsets["input"] {
				c.Copied[partition] = max(c.Copied[partition], offset.At)
			}
			return err
		}
		time.Sleep(100 * time.Millisecond)
	}
	return nil
}

func (c *combined) read() {
	client, err := kgo.NewClient(append([]kgo.Opt{kgo.ConsumeTopics("output", "compacted")}, c.options...)...)
	check(err)
	defer client.Close()
	for c.goesOn(4) {
		for _, record := range available(client.PollFetches) {
			c.Read = append(c.Read, row(record))
		}
	}
}

func (c *combined) work() {
	var failures atomic.Int64
	count := kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
		if !results.Ok() {
			failures.Add(1)
		}
	})
	options := []kgo.Opt{kgo.ShareGroup("workers"), kgo.ConsumeTopics("input"), count}
	client, err := kgo.NewClient(append(options, c.options...)...)
	check(err)
	defer client.Close()
	for c.goesOn(1) {
		polledAt, before := time.Now().UnixMilli(), failures.Load()
		records := available(client.PollFetches)
		for _, record := range records {
			record.Ack(verdict(record))
		}
		check(client.FlushAcks(context.Background()))
		confirmed, endedAt := failures.Load() == before, time.Now().UnixMilli()
		for _, record := range records {
			c.Jobs = append(c.Jobs, []any{record.Partition, record.Offset, verdict(record), confirmed, polledAt, endedAt})
		}
	}
}

func verdict(record *kgo.Record) kgo.AckStatus {
	if record.Offset%7 == 6 {
		return kgo.AckReject
	}
	if record.Offset%7 == 3 && record.DeliveryCount() == 1 {
		return kgo.AckRelease
	}
	return kgo.AckAccept
}

func (c *combined) follow() {
	options := []kgo.Opt{kgo.ConsumerGroup("followers"), kgo.ConsumeTopics("delivered"), kgo.ServerSideBalancer()}
	options = append(options, kgo.AutoCommitInterval(500*time.Millisecond))
	client, err := kgo.NewClient(append(options, c.options...)...)
	check(err)
	defer client.Close()
	for c.goesOn(4) {
		for _, record := range available(client.PollFetches) {
			c.Followed = append(c.Followed, row(record))
		}
	}
}
