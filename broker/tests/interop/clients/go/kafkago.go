// Driver of segmentio/kafka-go, chosen by the argument "kafka-go". It only consumes.

package main

import (
	"context"
	"strings"
	"time"

	"github.com/segmentio/kafka-go"
)

// consumeWithKafkaGo reads each partition up to its last offset, which must hold a record. The
// library returns aborted records and transaction markers like any other record.
func consumeWithKafkaGo(ctx context.Context, bootstrap string, job job) any {
	records := []record{}
	for _, topic := range job.Topics {
		for partition := range job.Partitions {
			reader := kafka.NewReader(kafka.ReaderConfig{
				Brokers: strings.Split(bootstrap, ","), Topic: topic, Partition: int(partition),
				// Close waits for the pending fetch.
				MaxWait: time.Second,
			})
			for last := false; !last; {
				message, err := reader.ReadMessage(ctx)
				check(err)
				records = append(records, record{
					Topic: topic, Partition: partition, Offset: message.Offset,
					Key: message.Key, Value: message.Value, Timestamp: message.Time.UnixMilli(),
				})
				last = message.Offset+1 == message.HighWaterMark
			}
			check(reader.Close())
		}
	}
	return records
}
