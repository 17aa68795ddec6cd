package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// The fields of a job "secured".
type security struct {
	Address, Protocol, Authority, Identity, Mechanism, User, Password, Token, Value, Until string
}

func content(file string) []byte {
	data, err := os.ReadFile(file)
	check(err)
	return data
}

func (s security) options() []kgo.Opt {
	options := []kgo.Opt{kgo.ClientID(s.Value)}
	if strings.HasSuffix(s.Protocol, "SSL") {
		config := &tls.Config{RootCAs: x509.NewCertPool()}
		config.RootCAs.AppendCertsFromPEM(content(s.Authority))
		if s.Identity != "" {
			identity, err := tls.LoadX509KeyPair(s.Identity, s.Identity)
			check(err)
			config.Certificates = []tls.Certificate{identity}
		}
		options = append(options, kgo.DialTLSConfig(config))
	}
	user := scram.Auth{User: s.User, Pass: s.Password}
	switch s.Mechanism {
	case "PLAIN":
		return append(options, kgo.SASL(plain.Auth{User: s.User, Pass: s.Password}.AsMechanism()))
	case "SCRAM-SHA-256":
		return append(options, kgo.SASL(user.AsSha256Mechanism()))
	case "SCRAM-SHA-512":
		return append(options, kgo.SASL(user.AsSha512Mechanism()))
	case "OAUTHBEARER":
		return append(options, kgo.SASL(oauth.Auth{Token: string(content(s.Token))}.AsMechanism()))
	}
	return options
}

func secured(ctx context.Context, job job) map[string]string {
	client := connect(job.Address, job.options()...)
	defer client.Close()
	// A record would wait for a login that works.
	if err := client.Ping(ctx); err != nil {
		return map[string]string{"error": err.Error()}
	}
	var written *kgo.Record
	for {
		written = &kgo.Record{Topic: job.Topic, Value: []byte(job.Value)}
		if err := client.ProduceSync(ctx, written).FirstErr(); err != nil {
			return map[string]string{"error": err.Error()}
		}
		if _, err := os.Stat(job.Until); job.Until == "" || err == nil {
			break
		}
		time.Sleep(100 * time.Millisecond)
	}
	place := map[string]map[int32]kgo.Offset{job.Topic: {0: kgo.NewOffset().At(written.Offset)}}
	reading := []kgo.Opt{kgo.ConsumePartitions(place), kgo.FetchMaxWait(10 * time.Millisecond)}
	consumer := connect(job.Address, append(job.options(), reading...)...)
	defer consumer.Close()
	fetches := consumer.PollRecords(ctx, 1)
	check(fetches.Err())
	return map[string]string{"read": string(fetches.Records()[0].Value)}
}
