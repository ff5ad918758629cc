package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/tools/internal/launch"
)

// answer is the output and exit code of a command.
type answer struct {
	out, err string
	code     int
}

// refusedForTheBalancer reports whether a change of a shard was refused because the scheduler of
// leaders was moving its leader, which it may do at any moment.
func (a answer) refusedForTheBalancer() bool {
	return a.code != 0 && strings.Contains(a.err, " of leaders is running for shard ")
}

// miructl runs one command line to its end. If it must wait for the scheduler of leaders, it runs
// the line again, as the refusal advises.
func miructl(t *testing.T, input, endpoint string, args ...string) (got answer) {
	t.Helper()
	// After the timeout, the caller judges the last refusal.
	_ = launch.Await(context.Background(), time.Minute, func(context.Context) error {
		if got = miructlOnce(t, input, endpoint, args...); got.refusedForTheBalancer() {
			return errors.New(got.err)
		}
		return nil
	})
	return got
}

func miructlOnce(t *testing.T, input, endpoint string, args ...string) answer {
	t.Helper()
	cmd := exec.Command(built(t, "miructl"), append(args, "--endpoints", endpoint)...)
	var out, errOut bytes.Buffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(input), &out, &errOut
	err := cmd.Run()
	var ended *exec.ExitError
	if err != nil && !errors.As(err, &ended) {
		t.Fatal(err)
	}
	return answer{out.String(), errOut.String(), cmd.ProcessState.ExitCode()}
}

// ctl runs a miructl command that must succeed.
func (c *cluster) ctl(args ...string) string {
	c.t.Helper()
	if slices.Contains(args, "--password-file") || os.Getenv("MIRUVOR_PROFILE") != "" {
		// The router and the driver each hash a new password, which takes seconds on starved cores.
		args = append([]string{"--timeout=30s"}, args...)
	}
	got := miructl(c.t, "", c.router.addr, args...)
	if got.code != 0 {
		c.t.Fatalf("miructl %s: exit code %d\n%s%s", strings.Join(args, " "), got.code, got.out, got.err)
	}
	return got.out
}

// status is the part of miructl cluster status -o json that tests use.
type status struct {
	Phase                 string   `json:"phase"`
	StoresUp              int      `json:"stores_up"`
	StoresTotal           int      `json:"stores_total"`
	ShardsTotal           int      `json:"shards_total"`
	ShardsWithLeader      int      `json:"shards_with_leader"`
	ShardsFullyReplicated int      `json:"shards_fully_replicated"`
	Findings              []string `json:"findings"`
	Routers               []struct{}
}

type store struct {
	ID       uint64 `json:"id"`
	State    string `json:"state"`
	Boot     uint64 `json:"boot"`
	Replicas int    `json:"replicas"`
	Leaders  int    `json:"leaders"`
}

type shard struct {
	ID          uint64    `json:"id"`
	RangeFirst  string    `json:"range_first"`
	RangeLast   string    `json:"range_last"`
	Generation  uint32    `json:"generation"`
	Bytes       uint64    `json:"bytes"`
	Outage      string    `json:"outage"`
	LeaderStore uint64    `json:"leader_store"`
	Replicas    []replica `json:"replicas"`
}

type replica struct {
	Store   uint64 `json:"store"`
	Peer    string `json:"peer"`
	Role    string `json:"role"`
	State   string `json:"state"`
	Leads   bool   `json:"leads"`
	Applied uint64 `json:"applied"`

	Connected bool `json:"connected"`
}

// queryJSON runs a command line with -o json against the placement driver.
func (c *cluster) queryJSON(into any, args ...string) error {
	got := miructl(c.t, "", c.pd.addr, append(args, "-o", "json")...)
	if got.code != 0 {
		return errors.New(got.err)
	}
	return json.Unmarshal([]byte(got.out), into)
}

func (c *cluster) status() (s status, err error) {
	err = c.queryJSON(&s, "cluster", "status")
	return s, err
}

func (c *cluster) storeList() []store {
	c.t.Helper()
	var list struct{ Stores []store }
	if err := c.queryJSON(&list, "store", "ls"); err != nil {
		c.t.Fatal(err)
	}
	return list.Stores
}

func (c *cluster) shardList() []shard {
	c.t.Helper()
	var list struct{ Shards []shard }
	if err := c.queryJSON(&list, "shard", "ls"); err != nil {
		c.t.Fatal(err)
	}
	return list.Shards
}

func (c *cluster) registered(n int) error {
	s, err := c.status()
	if err == nil && s.StoresTotal < n {
		err = fmt.Errorf("%d stores are known", s.StoresTotal)
	}
	return err
}

// awaitHealthy waits until all stores are up, all shards have a leader and all replicas, the
// router is registered, and no action is required.
func (c *cluster) awaitHealthy() {
	c.t.Helper()
	eventuallyReady(c.t, time.Minute, "the cluster to be whole", func() error {
		s, err := c.status()
		if err != nil {
			return err
		}
		// This issue lasts a day, also in a cluster that is whole again.
		s.Findings = slices.DeleteFunc(s.Findings, func(f string) bool { return strings.Contains(f, "may have expired early") })
		whole := s.StoresUp == s.StoresTotal && s.ShardsTotal > 0 && s.ShardsFullyReplicated == s.ShardsTotal && len(s.Routers) > 0 && len(s.Findings) == 0
		if !whole {
			return fmt.Errorf("%+v", s)
		}
		return c.router.ready()
	})
}

// leadsMost returns the store that leads most shards.
func (c *cluster) leadsMost() (most store) {
	c.t.Helper()
	for _, s := range c.storeList() {
		if s.Leaders > most.Leaders {
			most = s
		}
	}
	return most
}

// peersOf returns a store's replica IDs by shard.
func (c *cluster) peersOf(store uint64) map[uint64]string {
	c.t.Helper()
	names := map[uint64]string{}
	for _, s := range c.shardList() {
		for _, r := range s.Replicas {
			if r.Store == store {
				names[s.ID] = r.Peer
			}
		}
	}
	return names
}
