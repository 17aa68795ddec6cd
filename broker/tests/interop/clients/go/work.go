// The job "work": members of a share group that acknowledge each record as its value says.

package main

import (
	"context"
	"log"
	"os"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kgo"
)

type workers struct {
	sync.Mutex
	job        job
	idle       sync.WaitGroup
	deliveries [][]any
	// Whether the broker has confirmed the last acknowledgement of each finished record.
	finished map[int64]bool
	stop     context.CancelFunc
}

func work(ctx context.Context, bootstrap string, job job) any {
	w := &workers{job: job, finished: map[int64]bool{}}
	ctx, w.stop = context.WithCancel(ctx)
	defer w.stop()
	w.idle.Add(job.Together)
	var running sync.WaitGroup
	for range job.Workers {
		running.Go(func() { w.run(ctx, bootstrap) })
	}
	running.Wait()
	if len(w.finished) < job.Count {
		log.Fatalf("only %d of %d records were finished", len(w.finished), job.Count)
	}
	return w.deliveries
}

func (w *workers) run(ctx context.Context, bootstrap string) {
	var failed atomic.Bool
	client, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(bootstrap, ",")...),
		kgo.ShareGroup(w.job.Group),
		kgo.ConsumeTopics(w.job.Topic),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelWarn, nil)),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			failed.CompareAndSwap(false, !results.Ok())
		}),
	)
	check(err)
	defer client.Close()
	isFirst := w.job.Together > 0
	for ctx.Err() == nil {
		records := client.PollFetches(ctx).Records()
		if len(records) == 0 {
			continue
		}
		if isFirst {
			isFirst = false
			w.idle.Done()
			w.idle.Wait()
		}
		var last []int64
		for _, record := range records {
			if w.acknowledge(client, record) {
				last = append(last, record.Offset)
			}
		}
		check(client.FlushAcks(context.Background()))
		w.finish(last, !failed.Swap(false))
	}
}

// acknowledge tells whether this is the record's last delivery.
func (w *workers) acknowledge(client *kgo.Client, record *kgo.Record) bool {
	count := record.DeliveryCount()
	w.Lock()
	w.deliveries = append(w.deliveries, []any{record.Offset, count, w.finished[record.Offset]})
	w.Unlock()
	status := kgo.AckAccept
	switch value := string(record.Value); {
	case value == "poison", value == "release" && count == 1:
		status = kgo.AckRelease
	case value == "reject":
		status = kgo.AckReject
	case value == "renew":
		record.Ack(kgo.AckRenew)
		check(client.FlushAcks(context.Background()))
	}
	record.Ack(status)
	return status != kgo.AckRelease || count == 5
}

func (w *workers) finish(offsets []int64, isConfirmed bool) {
	w.Lock()
	defer w.Unlock()
	for _, offset := range offsets {
		w.finished[offset] = isConfirmed
	}
	if isConfirmed && w.job.Ready != "" {
		check(os.WriteFile(w.job.Ready, nil, 0o600))
	}
	if len(w.finished) == w.job.Count {
		w.stop()
	}
}
