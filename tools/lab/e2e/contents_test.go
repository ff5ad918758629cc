package e2e

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/miruvor/miruvor/router/client"
)

// contents describes the records of a cluster, by quoted key.
type contents map[string]fingerprint

// fingerprint is everything that a client can see of a record.
type fingerprint struct {
	Value    string // the start of its SHA-256
	Version  uint64
	ExpiryMs int64 `json:",omitempty"`
}

// samplePrefix separates the keys of writeSamples from those of a running load.
const samplePrefix = "sample/"

// writeSamples sends every kind of write, to enough tags to reach all shards of
// a small cluster. Each round has keys of its own, and changes some shared ones.
func (c *cluster) writeSamples(round string) {
	c.t.Helper()
	kv, ctx := c.open(), c.t.Context()
	defer kv.Close()
	must := func(_ any, err error) {
		c.t.Helper()
		if err != nil {
			c.t.Fatalf("round %s: %v", round, err)
		}
	}
	distant := client.ExpireAt(time.Now().AddDate(90, 0, 0))
	for tag := range 8 {
		key := func(name string) []byte { return fmt.Appendf(nil, "%s%s/%s{%d}", samplePrefix, round, name, tag) }
		shared := func(name string) []byte { return fmt.Appendf(nil, "%s%s{%d}", samplePrefix, name, tag) }
		must(kv.Put(ctx, key("binary\x00\xff"), bytes.Repeat([]byte{0, 0xff, byte(tag)}, tag<<tag), client.IfAbsent()))
		must(kv.Put(ctx, key("expires"), []byte(round), distant))
		must(kv.Append(ctx, shared("appended"), []byte(round)))
		must(kv.Expire(ctx, shared("appended"), distant))
		must(kv.SetRange(ctx, shared("patched"), uint64(tag), []byte(round)))
		must(kv.Increment(ctx, shared("counter"), 1))
		must(kv.IncrementFloat(ctx, shared("float"), "0.25"))
		_, applied, err := kv.Atomically(ctx, client.PutOp(key("deleted"), nil), client.PutOp(key("range/"), nil))
		if err != nil || !applied {
			c.t.Fatalf("round %s: the batch was not applied: %v", round, err)
		}
		must(kv.Delete(ctx, key("deleted")))
	}
	// Each round edits a large string that an earlier round has left, perhaps in an earlier release.
	bitmap := []byte(samplePrefix + "bitmap")
	must(kv.SetRange(ctx, bitmap, 70_000, []byte(round)))
	must(kv.Append(ctx, bitmap, []byte(round)))
	c.deleteSamples(round + "/range/")
}

func (c *cluster) deleteSamples(prefix string) {
	c.t.Helper()
	kv := c.open()
	defer kv.Close()
	if n, err := kv.DeletePrefix(c.t.Context(), []byte(samplePrefix+prefix), nil); err != nil || n == 0 {
		c.t.Fatalf("deleted %d keys below %s: %v", n, prefix, err)
	}
}

// samples reads the records below samplePrefix from the current leaders.
func (c *cluster) samples() contents {
	c.t.Helper()
	kv := c.open()
	defer kv.Close()
	all := contents{}
	for r, err := range kv.Scan(c.t.Context(), client.Range{Prefix: []byte(samplePrefix), WithTypes: true}) {
		if err != nil {
			c.t.Fatal(err)
		}
		f := fingerprint{Value: fmt.Sprintf("%.8x", sha256.Sum256(c.withElements(kv, r).Value)), Version: r.Version}
		if !r.Expiry.IsZero() {
			f.ExpiryMs = r.Expiry.UnixMilli()
		}
		all[fmt.Sprintf("%q", r.Key)] = f
	}
	return all
}

// compare returns the differences. Records whose expiry has passed must be gone;
// within a minute of it they may be present or absent.
func (want contents) compare(got contents) error {
	var wrong []string
	for key, f := range want {
		if left := time.Until(time.UnixMilli(f.ExpiryMs)); f.ExpiryMs != 0 && left < time.Minute {
			if _, present := got[key]; present && left < -time.Minute {
				wrong = append(wrong, key+" has not expired")
			}
		} else if got[key] != f {
			wrong = append(wrong, fmt.Sprintf("%s is %+v, want %+v", key, got[key], f))
		}
	}
	for key := range got {
		if _, wanted := want[key]; !wanted {
			wrong = append(wrong, key+" must not exist")
		}
	}
	if len(wrong) == 0 {
		return nil
	}
	slices.Sort(wrong)
	return fmt.Errorf("safety violation: %d of %d records differ:\n%s", len(wrong), len(want), strings.Join(wrong[:min(len(wrong), 10)], "\n"))
}

func (c *cluster) expectSamples(want contents) {
	c.t.Helper()
	if err := want.compare(c.samples()); err != nil {
		c.t.Fatal(err)
	}
}

// expectOnEveryReplica lets each of the three replicas of all shards lead and answer.
func (c *cluster) expectOnEveryReplica(want contents) {
	c.t.Helper()
	for turn := range 3 {
		c.rotateLeaders(turn)
		c.expectSamples(want)
	}
}

// rotateLeaders spreads the leaders evenly, and differently in each of three turns.
func (c *cluster) rotateLeaders(turn int) {
	c.t.Helper()
	c.placeLeaders(func(shard uint64, voters []uint64) uint64 { return voters[(int(shard)+turn)%len(voters)] })
}

// placeLeaders waits until each shard has been seen with the chosen one of its
// three voters as leader.
func (c *cluster) placeLeaders(choose func(shard uint64, voters []uint64) uint64) {
	c.t.Helper()
	placed, asked := map[uint64]bool{}, map[uint64]time.Time{}
	eventuallyReady(c.t, 2*time.Minute, "leaders to move", func() (pending error) {
		var list struct{ Shards []shard }
		if err := c.queryJSON(&list, "shard", "ls"); err != nil {
			return err
		}
		for _, s := range list.Shards {
			voters := s.runningVoters()
			if len(voters) != 3 {
				return fmt.Errorf("shard %d has the replicas %+v", s.ID, s.Replicas)
			}
			target := choose(s.ID, voters)
			if placed[s.ID] = placed[s.ID] || s.LeaderStore == target; placed[s.ID] {
				continue
			}
			pending = errors.Join(pending, fmt.Errorf("store %d leads shard %d, not store %d", s.LeaderStore, s.ID, target))
			// A transfer is refused while another operation runs on the shard.
			if time.Since(asked[s.ID]) > time.Second {
				asked[s.ID] = time.Now()
				pending = errors.Join(pending, c.queryJSON(new(any), "shard", "transfer-leader", fmt.Sprint(s.ID), "--to", fmt.Sprint(target)))
			}
		}
		return pending
	})
}

func (s shard) runningVoters() (stores []uint64) {
	for _, r := range s.Replicas {
		if r.Role == "voter" && r.State == "running" {
			stores = append(stores, r.Store)
		}
	}
	slices.Sort(stores)
	return stores
}

// awaitReplicated waits until all processes are ready and all shards are fully replicated.
// Unlike awaitHealthy it accepts issues, such as a drained store.
func (c *cluster) awaitReplicated() {
	c.t.Helper()
	eventuallyReady(c.t, 2*time.Minute, "all shards to be fully replicated", func() error {
		for _, p := range c.all() {
			if how, ended := p.child.Ended(); ended {
				c.t.Fatalf("%s ended with %s", p.spec.Name, how)
			}
			if err := p.ready(); err != nil {
				return fmt.Errorf("%s: %w", p.spec.Name, err)
			}
		}
		s, err := c.status()
		if err == nil && (s.ShardsTotal == 0 || s.ShardsFullyReplicated < s.ShardsTotal || len(s.Routers) == 0) {
			err = fmt.Errorf("%+v", s)
		}
		return err
	})
}
