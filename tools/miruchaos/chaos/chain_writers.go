package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miruchaos/protocols"
	"github.com/miruvor/miruvor/tools/miruchaos/verdict"
)

const (
	// itemTTL is the TTL of the keys that the workload lets expire instead of deleting them.
	itemTTL = 700 * time.Millisecond
	// paddingElements is the initial number of elements in each collection. It makes the collections large enough
	// that an incremental backup stores only their changes. A small collection would be stored whole (B10).
	paddingElements = 1100
	// itemsPerRange is the number of keys that the workload removes with one range deletion.
	itemsPerRange = 10
)

// itemWriter creates and removes the items "key/1", "key/2" and so on. The items are either keys or elements of one
// collection. While the writer's goroutine runs, no other goroutine may use this struct.
type itemWriter struct {
	key string
	// create() builds the Redis command that adds item n, and remove() builds the one that deletes it. If "remove" is
	// nil, the writer deletes its oldest keys with range deletions instead.
	create, remove func(key string, n int) []any
	isCollection   bool

	items []verdict.Lifetime // item n is at index n-1
	live  []int              // the numbers of the items that exist and are not being removed
}

func newItemWriters() []*itemWriter {
	set := func(key string, n int) []any { return []any{"SET", itemName(key, n), n} }
	named := func(command string) func(string, int) []any {
		return func(key string, n int) []any { return []any{command, key, itemNumber(n)} }
	}
	return []*itemWriter{
		{key: "deleted", create: set, remove: func(key string, n int) []any { return []any{"DEL", itemName(key, n)} }},
		{key: "expired", create: set, remove: func(key string, n int) []any { return []any{"PEXPIRE", itemName(key, n), itemTTL.Milliseconds()} }},
		{key: "ranged", create: set},
		{key: "list", isCollection: true, create: named("RPUSH"), remove: func(key string, n int) []any { return []any{"LREM", key, 1, itemNumber(n)} }},
		{key: "set", isCollection: true, create: named("SADD"), remove: named("SREM")},
		{key: "hash", isCollection: true, create: func(key string, n int) []any { return []any{"HSET", key, itemNumber(n), n} }, remove: named("HDEL")},
		{key: "zset", isCollection: true, create: func(key string, n int) []any { return []any{"ZADD", key, n % 50, itemNumber(n)} }, remove: named("ZREM")},
		{key: "stream", isCollection: true, create: func(key string, n int) []any { return []any{"XADD", key, itemNumber(n), "n", n} }, remove: named("XDEL")},
	}
}

// itemNumber returns the number to use in the name of item n. The added offset gives all numbers eight digits.
// Without it, "key/10" would sort before "key/9".
func itemNumber(n int) int { return 10_000_000 + n }

func itemName(key string, n int) string { return fmt.Sprint(key, "/", itemNumber(n)) }

// pad fills the writer's collection with its initial elements, in one transaction. It does nothing for a writer of
// plain keys.
func (w *itemWriter) pad(ctx context.Context, to protocols.Items) error {
	if !w.isCollection {
		return nil
	}
	var commands [][]any
	for n := range paddingElements {
		commands = append(commands, w.create(w.key, n+1))
		w.items = append(w.items, verdict.Lifetime{Name: itemName(w.key, n+1), Creating: time.Now(), Created: time.Now()})
		w.live = append(w.live, n+1)
	}
	return to.Do(ctx, commands...)
}

// write makes one call that creates or removes items. It never retries, so after a failure those items may or may not
// exist.
func (w *itemWriter) write(ctx context.Context, to protocols.Items, kv *client.Client, r *rand.Rand) error {
	if len(w.live) < 2*itemsPerRange || r.IntN(2) == 0 {
		n := len(w.items) + 1
		w.items = append(w.items, verdict.Lifetime{Name: itemName(w.key, n), Creating: time.Now()})
		if err := to.Do(ctx, w.create(w.key, n)); err != nil {
			return err
		}
		w.items[n-1].Created, w.live = time.Now(), append(w.live, n)
		return nil
	}
	first, count := r.IntN(len(w.live)), 1
	if w.remove == nil {
		first, count = 0, itemsPerRange
	}
	numbers, began := slices.Clone(w.live[first:first+count]), time.Now()
	w.live = slices.Delete(w.live, first, first+count)
	var err error
	if w.remove == nil {
		_, err = kv.DeleteBetween(ctx, []byte(itemName(w.key, numbers[0])), []byte(itemName(w.key, numbers[count-1]+1)), nil)
	} else {
		err = to.Do(ctx, w.remove(w.key, numbers[0]))
	}
	for _, n := range numbers {
		w.items[n-1].Removing = began
		if err == nil {
			w.items[n-1].Removed = time.Now()
		}
	}
	return err
}

// doubt marks all keys and elements written so far as uncertain, because the cluster may have lost writes. A backup
// taken after the given time passes the check whether or not it contains them.
func (w *itemWriter) doubt(from time.Time) {
	for i := range w.items {
		if item := &w.items[i]; item.DoubtedFrom.IsZero() {
			item.DoubtedFrom = from
		}
	}
}

// startWriters starts the clients that create and remove keys and collection elements, and two clients that transfer
// money. They run until the returned function is called. Calling that function again is safe.
func (b *chainRun) startWriters(ctx context.Context, r *rand.Rand) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var writing sync.WaitGroup
	keepCalling := func(call func(context.Context, protocols.Items, *rand.Rand) error) {
		r := rand.New(rand.NewPCG(r.Uint64(), 0))
		router, _ := oneOf(r, b.cluster.routers)
		writing.Go(func() {
			to := protocols.OpenItems(router.entry)
			defer to.Close()
			for ctx.Err() == nil {
				calling, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
				if call(calling, to, r) == nil {
					b.acknowledged.Add(1)
				}
				cancel()
				sleepRandom(r, 10, 30)
			}
		})
	}
	for _, w := range b.writers {
		keepCalling(func(ctx context.Context, to protocols.Items, r *rand.Rand) error {
			return w.write(ctx, to, b.cluster.kv, r)
		})
	}
	for range 2 {
		keepCalling(func(ctx context.Context, to protocols.Items, r *rand.Rand) error {
			two, amount := r.Perm(len(transferAccounts)), drawAmount(r)
			return to.Do(ctx, []any{"DECRBY", transferAccounts[two[0]], amount}, []any{"INCRBY", transferAccounts[two[1]], amount})
		})
	}
	return func() {
		cancel()
		writing.Wait()
	}
}
