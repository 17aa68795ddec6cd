// Runs ./job for each message of the queue `go`, until SIGTERM.
package main

import (
	"context"
	"log"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	ctx := context.Background()
	running, _ := signal.NotifyContext(ctx, syscall.SIGTERM)
	client := sqs.NewFromConfig(must(config.LoadDefaultConfig(ctx)))
	url := must(client.GetQueueUrl(ctx, &sqs.GetQueueUrlInput{QueueName: aws.String("go")})).QueueUrl
	receive := &sqs.ReceiveMessageInput{QueueUrl: url, WaitTimeSeconds: 2, VisibilityTimeout: 3600}
	for running.Err() == nil {
		for _, message := range must(client.ReceiveMessage(ctx, receive)).Messages {
			job := exec.Command("sh", "job")
			job.Stdin = strings.NewReader(*message.Body)
			must(job.Output())
			done := &sqs.DeleteMessageInput{QueueUrl: url, ReceiptHandle: message.ReceiptHandle}
			must(client.DeleteMessage(ctx, done))
		}
	}
}
