// Measures three brokers beside three members of etcd, through etcd's own client.
//
//	go run . -synod ../../target/dist/synod -etcd "$(go tool -n server)" puts expiry watches start
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

var (
	ctx        = context.Background()
	value      = strings.Repeat("v", 256)
	putCount   = flag.Int("puts", 100_000, "puts of 1,000 clients; a single client sends a fiftieth")
	watchCount = flag.Int("watches", 10_000, "watches that are open at once")
	leases     = flag.Int("leases", 100_000, "leases that expire at once")
	leaseTime  = flag.Duration("lease-time", 30*time.Second, "when they do; all are granted before")
	megabytes  = flag.Int("megabytes", 1000, "what the store holds at its start, in values of 4 kB")
)

func main() {
	systems := []string{"synod", "etcd"}
	binaries := []*string{flag.String("synod", "", "its binary"), flag.String("etcd", "", "its binary")}
	flag.Parse()
	// The load shares the machine with what it measures.
	debug.SetGCPercent(800)
	log.SetFlags(0)
	measurements := map[string]func(*cluster){"puts": puts, "expiry": expiry, "watches": watches, "start": start}
	for _, name := range flag.Args() {
		if measurements[name] == nil {
			log.Fatalf("%s is none of puts, expiry, watches and start", name)
		}
		for i, system := range systems {
			if *binaries[i] != "" {
				log.SetPrefix(fmt.Sprintf("%-6s", system))
				c := newCluster(system, must(filepath.Abs(*binaries[i])))
				measurements[name](c)
				c.kill()
				os.RemoveAll(c.directory)
			}
		}
	}
}

func puts(c *cluster) {
	for i, role := range []string{"the leader", "a follower"} {
		client, times := c.client(c.leader()+i), []time.Duration{}
		for n := range max(*putCount/50, 1) {
			times = append(times, timed(func() { must(client.Put(ctx, fmt.Sprint(role, n), value)) }))
		}
		log.Printf("one client at %s: %s", role, spread(times))
	}
	times, before, own := make([]time.Duration, *putCount), c.processorTime(), processorTime(os.Getpid())
	took := inParallel(c, 1000, len(times), func(client *clientv3.Client, n int) {
		times[n] = timed(func() { must(client.Put(ctx, fmt.Sprint("key", n), value)) })
	})
	each := time.Duration(len(times))
	theirs, own := (c.processorTime()-before)/each, (processorTime(os.Getpid())-own)/each
	if count(c.client(0), "key") != len(times) {
		panic("keys are missing")
	}
	log.Printf("1,000 clients: %.0f puts/s, %s; processor time for each: members %v, clients %v",
		float64(len(times))/took.Seconds(), spread(times), theirs, own)
}

// Each lease has a key, and all end within the same second. Another client puts meanwhile.
func expiry(c *cluster) {
	end := time.Now().Add(*leaseTime)
	inParallel(c, 1000, *leases, func(client *clientv3.Client, n int) {
		lease := must(client.Grant(ctx, int64(time.Until(end).Seconds())+1))
		must(client.Put(ctx, fmt.Sprint("leased", n), "", clientv3.WithLease(lease.ID)))
	})
	client, times, memory := c.client(c.leader()+1), []time.Duration{}, c.memory(c.leader())
	if time.Until(end) < time.Second {
		panic("the leases were not granted in time: raise -lease-time")
	}
	time.Sleep(time.Until(end))
	left := *leases
	for ; left > 0 && time.Since(end) < 2**leaseTime; left = count(client, "leased") {
		for range 200 {
			times = append(times, timed(func() { must(client.Put(ctx, "other", value)) }))
		}
	}
	log.Printf("%d leases (%s): %d left after %.1f s; other puts %s",
		*leases, memory, left, time.Since(end).Seconds(), spread(times))
}

// From a put until its watchers have it: with a key for each watch, and with one key for all.
func watches(c *cluster) {
	count := *watchCount
	for _, keys := range []int{count, 1} {
		key := func(n int) string { return fmt.Sprint(keys, "/", n%keys) }
		var told sync.WaitGroup
		inParallel(c, 100, count, func(client *clientv3.Client, n int) {
			watch := client.Watch(ctx, key(n), clientv3.WithCreatedNotify())
			<-watch
			go func() {
				for response := range watch {
					told.Add(-len(response.Events))
				}
			}()
		})
		client, times := c.client(c.leader()), []time.Duration{}
		for n := range max(keys/10, 10) {
			told.Add(count / keys)
			times = append(times, timed(func() { must(client.Put(ctx, key(n), value)); told.Wait() }))
		}
		log.Printf("%d watches of %d keys: %s", count, keys, spread(times))
	}
}

func start(c *cluster) {
	keys, large := *megabytes*250, strings.Repeat("v", 4000)
	// The members share one device, which they overload: a leader may be given up.
	var refused atomic.Int64
	inParallel(c, 100, keys, func(client *clientv3.Client, n int) {
		for {
			_, err := client.Put(ctx, fmt.Sprint("key", n), large)
			if err == nil {
				return
			} else if refused.Add(1) > 10_000 {
				panic(err)
			}
		}
	})
	leader := c.leader()
	memory := c.memory(leader)
	failover := timed(func() { c.processes[leader].Process.Kill(); c.await(leader + 1) })
	c.kill()
	took := timed(c.start)
	if count(c.client(0), "key") != keys {
		panic("keys are missing")
	}
	log.Printf("%d MB (%s, %d puts repeated): failover %v, start of all %v",
		*megabytes, memory, refused.Load(), failover, took)
}

// inParallel spreads so many jobs over clients, these over 99 connections, and those over the members.
func inParallel(c *cluster, clients, jobs int, job func(*clientv3.Client, int)) time.Duration {
	connections := make([]*clientv3.Client, 99)
	for i := range connections {
		connections[i] = c.client(i)
	}
	var next atomic.Int64
	var all sync.WaitGroup
	began := time.Now()
	for i := range clients {
		all.Go(func() {
			for n := int(next.Add(1)); n <= jobs; n = int(next.Add(1)) {
				job(connections[i%len(connections)], n-1)
			}
		})
	}
	all.Wait()
	return time.Since(began)
}

func count(client *clientv3.Client, prefix string) int {
	return int(must(client.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())).Count)
}

func timed(work func()) time.Duration {
	began := time.Now()
	work()
	return time.Since(began).Round(time.Microsecond)
}

func spread(times []time.Duration) string {
	slices.Sort(times)
	return fmt.Sprintf("p50 %v, p99 %v, max %v", times[len(times)/2], times[len(times)*99/100], slices.Max(times))
}

func must[T any](result T, err error) T {
	if err != nil {
		panic(err)
	}
	return result
}
