package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/router/client"
)

// Concurrent snapshots add up accounts under steady transfers, in one shard and over all.
func TestEndToEndEverySnapshotOfABankIsBalanced(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := startCluster(t, 3, 8, "--max-replicas=16")
	kv := c.open()
	defer kv.Close()
	for _, prefix := range []string{"{bank}/", "bank/"} {
		ctx, stop := context.WithCancel(t.Context())
		var writers, readers sync.WaitGroup
		var transfers atomic.Int64
		for range 4 {
			writers.Go(func() {
				for ctx.Err() == nil {
					if transferAtRandom(ctx, kv, prefix) == nil {
						transfers.Add(1)
					}
				}
			})
		}
		for range 3 {
			readers.Go(func() {
				for taken := 0; (taken < 30 || transfers.Load() < 200) && !t.Failed(); taken++ {
					if sum, err := sumOfSnapshot(t.Context(), kv, prefix); sum != 0 || err != nil {
						t.Errorf("the accounts under %s add up to %d: %v", prefix, sum, err)
					}
				}
			})
		}
		readers.Wait()
		sum := 0
		for line := range strings.Lines(c.ctl("kv", "scan", "--consistent", "--prefix", prefix)) {
			balance, _ := strconv.Atoi(strings.Fields(line)[1])
			sum += balance
		}
		stop()
		writers.Wait()
		if sum != 0 {
			t.Errorf("kv scan --consistent of %s adds up to %d", prefix, sum)
		}
	}
}

func transferAtRandom(ctx context.Context, kv *client.Client, prefix string) error {
	from := rand.IntN(100)
	return kv.Transact(ctx, func(tx *client.Tx) error {
		for i, amount := range []int{-1, 1} {
			key := fmt.Appendf(nil, "%s%d", prefix, (from+37*i)%100)
			record, _, err := tx.Get(key)
			if err != nil {
				return err
			}
			balance, _ := strconv.Atoi(string(record.Value))
			tx.Put(key, strconv.AppendInt(nil, int64(balance+amount), 10))
		}
		return nil
	})
}

// sumOfSnapshot also checks that gets agree with the scan.
func sumOfSnapshot(ctx context.Context, kv *client.Client, prefix string) (sum int, err error) {
	s, err := kv.Snapshot(ctx, client.Range{Prefix: []byte(prefix)})
	if err != nil {
		return 0, err
	}
	defer s.Close()
	var last client.Record
	for record, err := range s.Scan(ctx, client.Range{}) {
		if err != nil {
			return 0, err
		}
		balance, _ := strconv.Atoi(string(record.Value))
		sum, last = sum+balance, record
	}
	if last.Key == nil {
		return 0, nil
	}
	got, _, err := s.Get(ctx, last.Key)
	if err == nil && got.Version != last.Version {
		err = fmt.Errorf("the scan has %v, and the get %v", last, got)
	}
	return sum, err
}
