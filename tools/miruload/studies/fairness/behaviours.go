package fairness

import (
	"context"
	"fmt"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/tools/internal/workload"
)

// port is one tenant's client of one protocol. It is closed when the context of its creation ends.
type port interface {
	put(ctx context.Context, key, value string) error
	get(ctx context.Context, key string) error
	// putAll writes at most one batch of keys.
	putAll(ctx context.Context, keys []string, value string) error
	// list reads all keys with a prefix.
	list(ctx context.Context, prefix string) error
}

type protocol struct {
	name, target string
	etcd         bool
	connect      func(ctx context.Context, addr, user string) (port, error)
	behaviours   func(size) []behaviour
}

var protocols = []protocol{
	{name: "gRPC", target: "miruvor", connect: connectGRPC, behaviours: grpcBehaviours},
	{name: "Redis", target: "miruvor-redis", connect: connectRedis, behaviours: redisBehaviours},
	{name: "HTTP", target: "miruvor-http", connect: connectHTTP, behaviours: httpBehaviours},
	{name: "etcd", target: "etcd", etcd: true, connect: connectEtcd, behaviours: etcdBehaviours},
}

// behaviour is one way to be greedy. Its callers repeat their call as fast as they can.
type behaviour struct {
	name    string
	prepare func(context.Context, port) error // may be nil
	callers int
	call    func(ctx context.Context, c port, caller int) error
	once    bool // each caller calls only once
	endless bool // no call can succeed
}

// size scales the behaviours.
type size struct{ keys, clients int }

// few is the number of callers whose calls are large.
func (s size) few() int { return max(1, s.clients/16) }

func (s size) watches() int { return 16 * s.clients }

const (
	small = "a small value"
	// batch is within the limits of every protocol.
	batch = 125
	// deleters is how many large ranges are deleted at once.
	deleters = 3
	watched  = "watched/"
)

// text returns a value that compresses to a half.
func text(bytes int) string {
	value := make([]byte, bytes/2)
	workload.Filler(value, 1)
	return fmt.Sprintf("%x", value)
}

func commonBehaviours(s size) []behaviour {
	medium, large, listed := text(2<<10), text(1<<20), text(4<<10)
	own := func(caller int) string { return fmt.Sprint("own/", caller) }
	return []behaviour{
		{name: "puts of 2 KiB", callers: s.clients, call: func(ctx context.Context, c port, n int) error { return c.put(ctx, own(n), medium) }},
		{name: "batches", callers: s.clients / 2, call: func(ctx context.Context, c port, n int) error {
			return c.putAll(ctx, keysOf(own(n)+"/", 0, batch), small)
		}},
		{name: "puts of 1 MiB", callers: 2 * s.few(), call: func(ctx context.Context, c port, n int) error { return c.put(ctx, own(n), large) }},
		{
			name: "gets of 1 MiB", callers: 2 * s.few(),
			prepare: func(ctx context.Context, c port) error { return c.put(ctx, "large", large) },
			call:    func(ctx context.Context, c port, _ int) error { return c.get(ctx, "large") },
		},
		{
			name: "lists", callers: s.few(),
			prepare: func(ctx context.Context, c port) error { return fill(ctx, "listed/", s.keys/10, writer(c, listed)) },
			call:    func(ctx context.Context, c port, _ int) error { return c.list(ctx, "listed/") },
		},
	}
}

// deletions deletes several large ranges at once.
func deletions(s size, deletePrefix func(context.Context, port, string) error) behaviour {
	doomed := func(n int) string { return fmt.Sprint("doomed/", n, "/") }
	return behaviour{
		name: "range deletions", callers: deleters, once: true,
		prepare: func(ctx context.Context, c port) (err error) {
			for n := 0; n < deleters && err == nil; n++ {
				err = fill(ctx, doomed(n), s.keys, writer(c, small))
			}
			return err
		},
		call: func(ctx context.Context, c port, n int) error { return deletePrefix(ctx, c, doomed(n)) },
	}
}

// watches changes keys that many watches cover. "open" returns once its watch is running, and discards the events.
func watches(count int, open func(context.Context, port) error) behaviour {
	value := strings.Repeat("w", 1<<10)
	return behaviour{
		name: "watches", callers: 4,
		prepare: func(ctx context.Context, c port) (err error) {
			for n := 0; n < count && err == nil; n++ {
				err = open(ctx, c)
			}
			return err
		},
		call: func(ctx context.Context, c port, n int) error { return c.put(ctx, fmt.Sprint(watched, n), value) },
	}
}

func keysOf(prefix string, first, count int) []string {
	keys := make([]string, count)
	for i := range keys {
		keys[i] = fmt.Sprintf("%s%07d", prefix, first+i)
	}
	return keys
}

func writer(c port, value string) func(context.Context, []string) error {
	return func(ctx context.Context, keys []string) error { return c.putAll(ctx, keys, value) }
}

func fill(ctx context.Context, prefix string, keys int, write func(context.Context, []string) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(8)
	for first := 0; first < keys; first += batch {
		group.Go(func() error { return write(ctx, keysOf(prefix, first, min(batch, keys-first))) })
	}
	return group.Wait()
}
