package e2e

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/router/client"
)

// steadily runs a call in some goroutines until the result is called.
func steadily(ctx context.Context, callers int, call func(caller int)) (stop func()) {
	running, cancel := context.WithCancel(ctx)
	var all sync.WaitGroup
	for i := range callers {
		all.Go(func() {
			for running.Err() == nil {
				call(i)
			}
		})
	}
	return func() {
		cancel()
		all.Wait()
	}
}

// takeSeat adds a key whose value is the number of keys before it.
func takeSeat(tx *client.Tx, prefix, name string) error {
	taken := 0
	for _, err := range tx.Scan(client.Range{Prefix: []byte(prefix)}) {
		if err != nil {
			return err
		}
		taken++
	}
	tx.Put([]byte(prefix+name), fmt.Append(nil, taken))
	return nil
}

func TestEndToEndRangesHoldAgainstRivalsAndStarveNoWriter(t *testing.T) {
	t.Parallel()
	const rivals, rounds = 4, 10
	c := startCluster(t, 3, 1, fewReplicas)
	kv := c.open()
	defer kv.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	defer steadily(ctx, 2, func(i int) { _, _ = kv.Put(ctx, fmt.Append(nil, "other", i), nil) })()

	for _, prefix := range []string{"seats/", "{seats}"} {
		began := time.Now()
		var all sync.WaitGroup
		for rival := range rivals {
			all.Go(func() {
				for round := range rounds {
					if err := kv.Transact(ctx, func(tx *client.Tx) error { return takeSeat(tx, prefix, fmt.Sprint(rival, "-", round)) }); err != nil {
						t.Error(err)
					}
				}
			})
		}
		all.Wait()
		t.Logf("%d seats in %s took %v", rivals*rounds, prefix, time.Since(began))
		seats := map[string]bool{}
		for record, err := range kv.Scan(ctx, client.Range{Prefix: []byte(prefix)}) {
			if err != nil {
				t.Fatal(err)
			}
			seats[string(record.Value)] = true
		}
		if len(seats) != rivals*rounds {
			t.Errorf("safety violation: %d callers have %d different seats in %s", rivals*rounds, len(seats), prefix)
		}
	}

	read := client.Txn{If: []client.Comparison{client.CompareRange(client.Range{Prefix: []byte("read/")}, nil)}}
	stop, began := steadily(ctx, 8, func(int) { _, _ = kv.Txn(ctx, read) }), time.Now()
	defer stop()
	for round := range rounds {
		var spread client.Txn
		for i := range 4 {
			spread.Then = append(spread.Then, client.PutOp(fmt.Append(nil, "read/", round, i), nil))
		}
		if _, err := kv.Put(ctx, fmt.Append(nil, "read/", round), nil); err != nil {
			t.Fatalf("a put among readers of its range: %v", err)
		}
		if _, err := kv.Txn(ctx, spread); err != nil {
			t.Fatalf("a transaction among readers of its range: %v", err)
		}
	}
	stop()
	t.Logf("%d puts and transactions among readers took %v", rounds, time.Since(began))

	c.ctl("kv", "txn", "if-prefix", "dir/", "put", "dir/a", "1")
	if got := miructl(t, "", c.pd.addr, "kv", "txn", "if-range", "dir/", "dir0", "put", "dir/b", "1"); got.code != 6 {
		t.Errorf("in a range that is not empty: %+v", got)
	}
}
