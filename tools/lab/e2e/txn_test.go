package e2e

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/router/client"
)

// Each transfer moves 1 between two accounts. They must cancel out at every moment, and count every
// acknowledged transfer once.
func TestEndToEndTransfersSurviveTheLossOfEachStore(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, 1, fewReplicas)
	kv := c.open()
	defer kv.Close()
	var acknowledged, unknown atomic.Int64
	var callers sync.WaitGroup
	running, stop := context.WithCancel(t.Context())
	defer callers.Wait()
	defer stop()
	for range 4 {
		callers.Go(func() {
			for running.Err() == nil {
				if err := kv.Transact(t.Context(), transferOne); err == nil {
					acknowledged.Add(1)
				} else if !errors.Is(err, client.ErrRefused) {
					unknown.Add(1)
				}
			}
		})
	}
	awaitTransfers := func(n int64) (total int64) {
		eventually(t, time.Minute, "transfers", func() (err error) {
			if total, err = transferred(t, kv); err == nil && total < n {
				err = fmt.Errorf("%d of %d", total, n)
			}
			return err
		})
		return total
	}
	for _, s := range c.stores {
		awaitTransfers(acknowledged.Load() + 20)
		killAll(s)
		awaitTransfers(acknowledged.Load() + 20)
		s.start()
		c.awaitReplicated()
	}
	stop()
	callers.Wait()
	if total := awaitTransfers(0); total < acknowledged.Load() || total > acknowledged.Load()+unknown.Load() {
		t.Errorf("safety violation: %d transfers, of %d acknowledged and %d unknown", total, acknowledged.Load(), unknown.Load())
	}

	claim := []string{"kv", "txn", "if-absent", "{job}owner", "put", "{job}owner", "ann", "del", "{job}queued", "else", "get", "{job}owner"}
	c.ctl(claim...)
	if got := miructl(t, "", c.pd.addr, claim...); got.code != 6 || got.out != "{job}owner\tann\n" {
		t.Errorf("the second claim: %+v", got)
	}
}

func transferOne(tx *client.Tx) error {
	for key, delta := range map[string]int64{"{bank}from": -1, "{bank}to": 1} {
		account, _, err := tx.Get([]byte(key))
		if err != nil {
			return err
		}
		tx.Put([]byte(key), strconv.AppendInt(nil, balanceOf(account)+delta, 10))
	}
	return nil
}

func balanceOf(account client.Record) int64 {
	n, _ := strconv.ParseInt(string(account.Value), 10, 64) // a missing account has 0
	return n
}

func transferred(t *testing.T, kv *client.Client) (int64, error) {
	got, err := kv.Txn(t.Context(), client.Txn{Then: []client.Op{client.GetOp([]byte("{bank}from")), client.GetOp([]byte("{bank}to"))}})
	if err != nil {
		return 0, err
	}
	from, to := balanceOf(got.Outcomes[0].Record), balanceOf(got.Outcomes[1].Record)
	if from+to != 0 {
		t.Fatalf("safety violation: the accounts hold %d and %d", from, to)
	}
	return to, nil
}

// writeLaterSamples sends the kinds of write that the oldest stored clusters lack.
func (c *cluster) writeLaterSamples(round string) {
	c.t.Helper()
	kv, conn := c.open(), redistest.Dial(c.t, c.router.redis)
	defer kv.Close()
	defer conn.Close()
	for tag := range 8 {
		prefix := fmt.Sprintf("%s%s/{%d}", samplePrefix, round, tag)
		conn.Send("setbit " + prefix + "bits 77 1\r\n")
		expectText(c.t, conn.Answer(), ":0")
		text, counter := []byte(prefix+"text"), []byte(prefix+"counter")
		txn := client.Txn{
			If:   []client.Comparison{client.Compare(text, client.IfAbsent())},
			Then: []client.Op{client.PutOp(text, []byte(round), client.ExpireAt(time.Now().AddDate(90, 0, 0))), client.GetOp(text)},
			Else: []client.Op{client.AppendOp(text, []byte("!")), client.IncrementOp(counter, 1, client.IfAbsent())},
		}
		for run := range 3 { // then, else, and else rolled back
			if got, err := kv.Txn(c.t.Context(), txn); (err == nil) != (run < 2) || got.Succeeded != (run == 0) || got.Applied != (run < 2) {
				c.t.Fatalf("round %s, transaction %d: %+v, %v", round, run, got, err)
			}
		}
	}
	c.writeOverShards(kv, round)
	c.writeCollections(round)
	c.writeBitmaps(round)
}

// writeOverShards takes both branches of a transaction over enough tags to reach several shards.
func (c *cluster) writeOverShards(kv *client.Client, round string) {
	c.t.Helper()
	var txn client.Txn
	for tag := range 8 {
		key := fmt.Appendf(nil, "%s%s/{%d}over shards", samplePrefix, round, tag)
		txn.If = append(txn.If, client.Compare(key, client.IfAbsent()))
		txn.Then = append(txn.Then, client.PutOp(key, []byte(round)))
		txn.Else = append(txn.Else, client.AppendOp(key, []byte("!")), client.GetOp(key))
	}
	for run := range 2 {
		if got, err := kv.Txn(c.t.Context(), txn); err != nil || got.Succeeded != (run == 0) || !got.Applied {
			c.t.Fatalf("round %s, transaction %d over shards: %+v, %v", round, run, got, err)
		}
	}
}
