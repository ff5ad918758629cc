package pairs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

const (
	tenantName = "shop"
	// The load changes only the first tenantHotKeys of the tenant's keys.
	tenantKeys, tenantHotKeys = 12, 4
)

// tenant is the workload in the namespace that is spread. Each write appends a word of its own, so a read shows which
// writes are lost or doubled. It is safe for concurrent use.
type tenant struct {
	ctx context.Context

	mu       sync.Mutex
	words    int
	keys     [tenantKeys]tenantKey
	refused  []string
	lost     []string
	violated error
}

// tenantKey is what every later read of a key must show.
type tenantKey struct {
	words   []string
	version uint64
}

func tenantKeyName(i int) []byte { return fmt.Appendf(nil, "key-%d", i) }

// step writes one key, or two in a transaction, and reads one.
func (n *tenant) step(kv *client.Client) error {
	first := rand.IntN(tenantHotKeys)
	keys := []int{first, (first + 1) % tenantHotKeys}
	return errors.Join(n.write(kv, keys[:1+rand.IntN(2)]...), n.read(kv, rand.IntN(tenantKeys)), n.read(kv, first))
}

func (n *tenant) write(kv *client.Client, keys ...int) error {
	word := n.nextWord()
	var ops []client.Op
	for _, i := range keys {
		ops = append(ops, client.AppendOp(tenantKeyName(i), []byte(word+" ")))
	}
	_, _, err := kv.Atomically(n.ctx, ops...)
	n.note(word, keys, err)
	return err
}

// repeatable returns writes that count as first sent now. Each call is an attempt of them (G9). A transaction alone
// would prove little, because its home may be the namespace's former shard.
func (n *tenant) repeatable(a *application) func() error {
	writes := []func() error{n.repeatableWrite(a, upTo(tenantHotKeys)...)}
	for i := range tenantKeys / 2 {
		writes = append(writes, n.repeatableWrite(a, i))
	}
	return func() error { return inOrder(writes...) }
}

func (n *tenant) repeatableWrite(a *application, keys ...int) func() error {
	word := n.nextWord()
	batch := &kvpb.BatchWriteRequest{Atomic: true}
	for _, i := range keys {
		batch.Writes = append(batch.Writes, &kvpb.Write{Is: &kvpb.Write_Append{Append: &kvpb.AppendRequest{Key: tenantKeyName(i), Value: []byte(word + " ")}}})
	}
	session := &kvpb.Session{Client: rand.Uint64(), Sequence: 1, FirstSentMs: uint64(time.Now().UnixMilli())}
	return func() error {
		ctx, cancel := context.WithTimeout(metadata.AppendToOutgoingContext(a.ctx, "miruvor-namespace", tenantName), routerTimeout)
		defer cancel()
		calls, err := a.kv.Stream(ctx)
		if err != nil {
			return err
		}
		_ = calls.Send(&kvpb.Requests{Requests: []*kvpb.Request{{Id: 1, Session: session, Call: &kvpb.Request_BatchWrite{BatchWrite: batch}}}})
		got, err := calls.Recv() // It also returns the cause of a failed Send.
		if len(got.GetResponses()) == 0 || !got.Responses[0].GetBatchWrite().GetApplied() {
			return cmp.Or(err, fmt.Errorf("a repeated write gets %v", got))
		}
		n.note(word, keys, nil)
		return nil
	}
}

func (n *tenant) nextWord() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.words++
	return fmt.Sprint("w", n.words)
}

func (n *tenant) note(word string, keys []int, outcome error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case outcome == nil:
		for _, i := range keys {
			n.keys[i].words = append(n.keys[i].words, word)
		}
	case errors.Is(outcome, client.ErrRefused):
		n.refused = append(n.refused, word)
	}
}

// read records what is wrong with a key. A stale read counts as a loss.
func (n *tenant) read(kv *client.Client, i int) error {
	n.mu.Lock()
	want := n.keys[i]
	n.mu.Unlock()
	record, found, err := kv.Get(n.ctx, tenantKeyName(i))
	if err != nil {
		return err
	}
	got := strings.Fields(string(record.Value))
	missing := without(want.words, got)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lost = append(n.lost, without(missing, n.lost)...)
	n.keys[i].version = max(n.keys[i].version, record.Version)
	var wrong string
	switch {
	case !found:
		wrong = "is gone" // No fault excuses that, because the key is older than the volumes' snapshots.
	case len(slices.Compact(slices.Sorted(slices.Values(got)))) < len(got):
		wrong = "has a write twice"
	case len(without(got, n.refused)) < len(got):
		wrong = "has a write that was refused"
	case record.Version < want.version && len(n.lost) == 0:
		n.lost = append(n.lost, fmt.Sprint("version ", want.version))
	}
	if wrong != "" && n.violated == nil {
		n.violated = Violation(fmt.Sprintf("at %s, %s of the namespace %s: %s", time.Now().Format("15:04:05.000"), tenantKeyName(i), wrong, record.Value))
	}
	return nil
}

// audit fails unless the namespace serves. It returns the acknowledged writes that any read has missed.
func (n *tenant) audit(kv *client.Client) (lost []string, err error) {
	err = n.write(kv, upTo(tenantHotKeys)...)
	for i := 0; i < tenantKeys && err == nil; i++ {
		err = n.read(kv, i)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.lost), cmp.Or(n.violated, err)
}

func upTo(n int) []int {
	all := make([]int, n)
	for i := range all {
		all[i] = i
	}
	return all
}
