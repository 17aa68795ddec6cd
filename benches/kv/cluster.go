package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const members = 3

// A cluster is three processes on loopback, with their data in a temporary directory.
type cluster struct {
	directory string
	commands  [members][]string
	processes [members]*exec.Cmd
	endpoints [members]string
	clients   []*clientv3.Client
}

func newCluster(system, binary string) *cluster {
	c := &cluster{directory: must(os.MkdirTemp("", "kv-bench"))}
	addresses := freeAddresses(2 * members)
	copy(c.endpoints[:], addresses)
	peers, list := addresses[members:], []string{}
	for i, peer := range peers {
		form := map[string]string{"synod": "%d@%s", "etcd": "%d=http://%s"}[system]
		list = append(list, fmt.Sprintf(form, i+1, peer))
	}
	for i := range members {
		form := map[string]string{
			"synod": "serve --node-id %[1]d --data-dir %[1]d --kv-listen %[2]s --peer-listen %[3]s --cluster %[4]s" +
				" --listen 127.0.0.1:0 --http-listen 127.0.0.1:0 --set kv.store_size=16GiB",
			"etcd": "--name %[1]d --listen-client-urls http://%[2]s --advertise-client-urls http://%[2]s" +
				" --listen-peer-urls http://%[3]s --initial-advertise-peer-urls http://%[3]s --initial-cluster %[4]s" +
				" --log-level error --quota-backend-bytes 17179869184",
		}[system]
		line := fmt.Sprintf(form, i+1, c.endpoints[i], peers[i], strings.Join(list, ","))
		c.commands[i] = append([]string{binary}, strings.Fields(line)...)
	}
	c.start()
	return c
}

// start returns when each member answers a linearizable read.
func (c *cluster) start() {
	for i, command := range c.commands {
		process := exec.Command(command[0], command[1:]...)
		process.Dir, process.SysProcAttr = c.directory, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		must(0, process.Start())
		c.processes[i] = process
	}
	for i := range members {
		c.await(i)
	}
}

func (c *cluster) await(member int) {
	for deadline := time.Now().Add(5 * time.Minute); time.Now().Before(deadline); {
		client := c.client(member)
		brief, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
		_, err := client.Get(brief, "ready")
		cancel()
		client.Close()
		if err == nil {
			return
		}
	}
	panic("a member does not answer")
}

// client has a connection of its own to one member.
func (c *cluster) client(member int) *clientv3.Client {
	config := clientv3.Config{Endpoints: []string{c.endpoints[member%members]}, Logger: zap.NewNop()}
	client := must(clientv3.New(config))
	c.clients = append(c.clients, client)
	return client
}

func (c *cluster) leader() int {
	for i, endpoint := range c.endpoints {
		if status := must(c.client(i).Status(ctx, endpoint)); status.Leader == status.Header.MemberId {
			return i
		}
	}
	panic("nobody leads")
}

// memory is what a member has resident, without mapped files.
func (c *cluster) memory(member int) string {
	status := must(os.ReadFile(fmt.Sprintf("/proc/%d/status", c.processes[member].Process.Pid)))
	return string(regexp.MustCompile(`RssAnon:\s*(.*)`).FindSubmatch(status)[1])
}

// processorTime is what all members have used so far.
func (c *cluster) processorTime() (sum time.Duration) {
	for _, process := range c.processes {
		sum += processorTime(process.Process.Pid)
	}
	return sum
}

func processorTime(pid int) time.Duration {
	_, stat, _ := strings.Cut(string(must(os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid)))), ") ")
	fields := strings.Fields(stat)
	ticks := must(strconv.Atoi(fields[11])) + must(strconv.Atoi(fields[12]))
	return time.Duration(ticks) * 10 * time.Millisecond
}

func (c *cluster) kill() {
	for _, client := range c.clients {
		client.Close()
	}
	for _, process := range c.processes {
		process.Process.Kill()
		process.Wait()
	}
}

func freeAddresses(count int) (addresses []string) {
	for range count {
		listener := must(net.Listen("tcp", "127.0.0.1:0"))
		defer listener.Close()
		addresses = append(addresses, listener.Addr().String())
	}
	return addresses
}
