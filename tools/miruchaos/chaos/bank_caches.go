package chaos

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"sync"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miruchaos/verdict"
)

// cache holds a branch of the bank (bank_branches.go). It begins with a snapshot, and applies the whole commits that
// follow. If the watch cannot go on, as after a spreading or a loss of writes, it begins again.
type cache struct {
	group  *clerkGroup
	kv     *client.Client
	prefix string
	// inOneShard says that each transaction is one commit, so that the sum must be right after each batch.
	inOneShard bool

	mu       sync.Mutex
	accounts verdict.Branch
	failure  error // why it has last begun again
}

func (x *cache) work(ctx context.Context, r *rand.Rand) {
	for ctx.Err() == nil {
		err := x.follow(ctx)
		x.mu.Lock()
		x.accounts, x.failure = nil, err
		x.mu.Unlock()
		sleepRandom(r, 20, 20)
	}
}

func (x *cache) follow(ctx context.Context) error {
	call, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	s, watch, err := x.kv.SnapshotForWatch(call, client.Range{Prefix: []byte(x.prefix)})
	if err != nil {
		return err
	}
	accounts, err := x.group.readAndClose(call, s, x.prefix)
	if err != nil {
		return err
	}
	x.mu.Lock()
	x.accounts = accounts
	x.mu.Unlock()
	batches, err := x.kv.WatchCommits(ctx, watch)
	if err != nil {
		return err
	}
	for batch, err := range batches {
		if err != nil {
			return err
		}
		x.group.judge("the cache", x.prefix, x.apply(batch.Events))
	}
	return nil
}

func (x *cache) apply(events []client.Event) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, e := range events {
		account, malformed := accountOf(e.Record)
		if err := cmp.Or(malformed, x.accounts.Apply(string(e.Key), account, e.Kind != client.EventPut)); err != nil {
			return err
		}
	}
	if !x.inOneShard || len(events) == 0 {
		return nil
	}
	x.group.counts.batches.Add(1)
	return x.accounts.CheckSum(capital)
}

// checkCaughtUp fails unless the cache equals a new snapshot.
func (x *cache) checkCaughtUp(ctx context.Context) error {
	shown, err := x.group.readSnapshot(ctx, x.kv, x.prefix)
	if err != nil {
		return err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if err := x.accounts.CheckEqual(shown); err != nil {
		return fmt.Errorf("of %s, %w; its last watch ended with: %s", x.prefix, err, fmt.Sprint(x.failure))
	}
	return nil
}
