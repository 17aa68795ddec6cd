// An example of tests with a throwaway Synod cluster, and franz-go at its defaults.
package orders

import (
	"bytes"
	"cmp"
	"encoding/json"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

var binary = cmp.Or(os.Getenv("SYNOD_BINARY"), "synod")

type cluster struct {
	Brokers string
	Control string
}

// start runs a cluster until the test ends, and shows its log if the test fails.
func start(t *testing.T, flags ...string) cluster {
	var log bytes.Buffer
	command := exec.Command(binary, append([]string{"dev", "--json"}, flags...)...)
	command.Stderr = &log
	output, err := command.StdoutPipe()
	if err = cmp.Or(err, command.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = command.Process.Signal(syscall.SIGTERM)
		_ = command.Wait()
		if t.Failed() {
			t.Logf("Log of Synod:\n%s", &log)
		}
	})
	var synod cluster
	if err := json.NewDecoder(output).Decode(&synod); err != nil {
		t.Fatal("the cluster has not started: ", err)
	}
	return synod
}

// run carries out a subcommand of synod dev, and returns its output.
func (synod cluster) run(t *testing.T, words ...string) string {
	command := exec.Command(binary, append([]string{"dev"}, words...)...)
	command.Env = append(os.Environ(), "SYNOD_DEV_URL="+synod.Control)
	output, err := command.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, output)
	}
	return strings.TrimSpace(string(output))
}

func TestOrdersStayInOrderWhenTheirLeaderIsIsolated(t *testing.T) {
	t.Parallel()
	synod := start(t, "--brokers=3")
	seeds := kgo.SeedBrokers(strings.Split(synod.Brokers, ",")...)
	client, err := kgo.NewClient(seeds, kgo.AllowAutoTopicCreation())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	for offset := range int64(2) {
		order := &kgo.Record{Topic: "orders", Value: []byte("apples")}
		if err := client.ProduceSync(t.Context(), order).FirstErr(); err != nil {
			t.Fatal(err)
		}
		if order.Offset != offset {
			t.Fatalf("the order has the offset %d, not %d", order.Offset, offset)
		}
		synod.run(t, "isolate", synod.run(t, "leader", "orders"))
	}
}
