package backup

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/internal/clustertest"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// followed is a cluster with a continuous backup, whose deltas the test asks for one by one.
type followed struct {
	clustertest.Cluster
	t   *testing.T
	at  Location
	ids Identities
	// states are what the cluster held at each delta, by its number.
	states map[uint64]state
	random *rand.Rand
}

// state has a text for each key, which holds its type, expiry and elements.
type state map[string]string

func newFollowed(t *testing.T) *followed {
	return &followed{Cluster: clustertest.New(t), t: t, at: Directory(t.TempDir()), states: map[uint64]state{}, random: rand.New(rand.NewPCG(1, 2))}
}

// backup process returns one that does not wait for its turn.
func (x *followed) backupProcess(o FollowOptions) *backupProcess {
	o.Cluster = "c1"
	f := newBackupProcess(x.Client, x.at, o)
	f.mayHavePredecessor = false
	// Deltas must differ in their ages, even on a machine that writes two in a millisecond.
	uptime := f.clock.uptime
	f.clock.uptime = func() time.Duration { return uptime() + time.Duration(len(x.states))*time.Millisecond }
	x.t.Cleanup(f.maintenance.stop)
	return f
}

// step writes a delta, and waits for the base and the pruning that follow it.
func (x *followed) step(f *backupProcess) *Delta {
	x.t.Helper()
	if err := f.step(x.t.Context()); err != nil {
		x.t.Fatal(err)
	}
	if job := f.maintenance.job; job != nil {
		<-job.ended
	}
	if f.maintenance.collect(); f.maintenance.err != nil {
		x.t.Fatal(f.maintenance.err)
	}
	x.states[f.head.Number] = stateOf(x.t, x.Client)
	return f.head
}

// prune removes what the time of a delta does not need.
func (x *followed) prune(oldest *Delta) error {
	newest := x.chains()[0].Last
	keep := time.Duration(0)
	for later, n := newest, newest.Number-1; n >= oldest.Number; n-- {
		d, err := x.chains()[0].Delta(x.t.Context(), n)
		if err != nil {
			return err
		}
		if d.link.Epoch == later.link.Epoch {
			keep += later.uptime() - d.uptime()
		}
		later = d
	}
	base, err := oldestNeeded(x.t.Context(), x.at, keep, seenHolds{})
	if err == nil {
		_, err = pruneBefore(x.t.Context(), x.at, base, newest.link.Epoch)
	}
	return err
}

func stateOf(t *testing.T, kv *client.Client) state {
	t.Helper()
	all := state{}
	for r, err := range kv.Scan(t.Context(), client.Range{WithTypes: true}) {
		if err != nil {
			t.Fatal(err)
		}
		elements := []string{string(r.Value)}
		if r.Type != client.TypeString {
			for p, err := range kv.Dump(t.Context(), r.Key, client.Source{}) {
				if err != nil {
					t.Fatal(err)
				}
				for _, e := range p.Elements {
					elements = append(elements, fmt.Sprintf("%s", e))
				}
			}
		}
		all[string(r.Key)] = fmt.Sprint(r.Type, r.Expiry.UnixMilli(), strings.Join(elements, "\n"))
	}
	return all
}

func (want state) compare(t *testing.T, what string, kv *client.Client) {
	t.Helper()
	got := stateOf(t, kv)
	for _, key := range slices.Concat(slices.Sorted(maps.Keys(want)), slices.Sorted(maps.Keys(got))) {
		if got[key] != want[key] {
			t.Fatalf("%s: key %s has %d bytes, %.100q, and should have %d, %.100q", what, key, len(got[key]), got[key], len(want[key]), want[key])
		}
	}
}

func (x *followed) chains() []*Chain {
	x.t.Helper()
	chains, err := ReadChains(x.t.Context(), x.at, x.ids)
	if err != nil {
		x.t.Fatal(err)
	}
	return chains
}

// restore restores a time into a new cluster.
func (x *followed) restore(at time.Time) (clustertest.Cluster, *Delta, error) {
	to := clustertest.New(x.t)
	p, err := PointAt(x.t.Context(), x.chains(), at)
	if err != nil {
		return to, nil, err
	}
	defer p.Close()
	_, err = Restore(x.t.Context(), To(to.Client), p, RestoreOptions{}, new(bulk.Progress))
	return to, p.Last, err
}

func (x *followed) mustRestore(d *Delta) {
	x.t.Helper()
	to, reached, err := x.restore(d.Time)
	if err != nil || reached.link != d.link {
		x.t.Fatalf("a restore to delta %d reached %+v: %v", d.Number, reached, err)
	}
	x.states[d.Number].compare(x.t, fmt.Sprint("restored to delta ", d.Number), to.Client)
}

// do runs commands. Refusals are left to the comparison of states.
func (x *followed) do(commands ...[]any) {
	x.t.Helper()
	results, _ := x.Redis.Pipelined(x.t.Context(), func(p redis.Pipeliner) error {
		for _, c := range commands {
			p.Do(x.t.Context(), c...)
		}
		return nil
	})
	for _, r := range results {
		if err := r.Err(); err != nil &&
			(strings.Contains(err.Error(), "syntax") || strings.Contains(err.Error(), "unknown") || strings.Contains(err.Error(), "wrong number")) {
			x.t.Fatalf("%v: %v", r.Args(), err)
		}
	}
}

func words(w ...any) []any { return w }

// fill makes a collection of each type, with several pieces if n is above 2,048.
func (x *followed) fill(n int) {
	list, set, hash, zset := words("RPUSH", "list"), words("SADD", "set"), words("HSET", "hash"), words("ZADD", "zset")
	var entries [][]any
	for i := range n {
		name := fmt.Sprint("element-", i)
		list, set, hash, zset = append(list, name), append(set, name), append(hash, name, i), append(zset, i%100, name)
		entries = append(entries, words("XADD", "stream", fmt.Sprint(i+1, "-0"), "field", name))
	}
	x.do(append(entries, list, set, hash, zset, words("XGROUP", "CREATE", "stream", "group", "0"))...)
}

// churn runs random commands on strings, on small collections and on those of fill.
func (x *followed) churn(n int) {
	var commands [][]any
	for range n {
		i := x.random.IntN(3000)
		name, key, id := fmt.Sprint("element-", i), fmt.Sprint("key-", i%40), fmt.Sprint(i%300, "-0")
		choices := [][]any{
			{"SET", key, i},
			{"SET", key, strings.Repeat("v", i), "EX", 3600 + i},
			{"DEL", key},
			{"RPUSH", key, i},
			{"PERSIST", key},
			{"GETEX", key, "EX", 3600 + i},
			{"MSET", key, i, name, i},
			{"PFADD", "counted", i},
			{"PFCOUNT", "counted"},
			{"SMOVE", "set", "small", name},
			{"RPUSH", "list", name, strings.Repeat("v", i%400)},
			{"LPUSH", "list", name},
			{"LPOP", "list", 3},
			{"RPOP", "list"},
			{"LSET", "list", i / 2, i},
			{"LINSERT", "list", "AFTER", name, i},
			{"LREM", "list", 0, name},
			{"LTRIM", "list", 2, -2},
			{"EXPIRE", "list", 3600 + i},
			{"SADD", "set", name, i},
			{"SREM", "set", name},
			{"SPOP", "set", 2},
			{"HSET", "hash", name, -i, i, i},
			{"HDEL", "hash", name},
			{"HINCRBY", "hash", name, 1},
			{"ZADD", "zset", i%150 - 25, name, -i, i},
			{"ZREM", "zset", name},
			{"ZPOPMIN", "zset", 2},
			{"ZREMRANGEBYRANK", "zset", i, i + 5},
			{"XADD", "stream", "*", "field", i},
			{"XDEL", "stream", id},
			{"XTRIM", "stream", "MINID", i % 20},
			{"XACK", "stream", "group", id},
			{"XREADGROUP", "GROUP", "group", i % 3, "COUNT", 5, "STREAMS", "stream", ">"},
			{"XCLAIM", "stream", "group", i % 3, 0, id},
			{"XGROUP", "CREATE", "stream", "other", "0"},
			{"XREADGROUP", "GROUP", "other", "c", "COUNT", 5, "STREAMS", "stream", ">"},
			{"XGROUP", "DESTROY", "stream", "other"},
			{"XGROUP", "DELCONSUMER", "stream", "group", i % 9},
			{"XSETID", "stream", fmt.Sprint(time.Now().UnixMilli(), "-", i)},
		}
		commands = append(commands, choices[x.random.IntN(len(choices))])
	}
	x.do(commands...)
}
