package daemons

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router/client"
)

const (
	rivals = 4
	// longestPut is below the time after which a waiting write would abort the holder of a lock (X7).
	longestPut = 400 * time.Millisecond
)

// The range of the seats spans all shards.
var seats = client.Range{Prefix: []byte("seat/")}

func TestRivalsForARangeOfAllShardsFinishAndStarveNoWriter(t *testing.T) {
	t.Setenv("MIRUVOR_PROFILE", os.DevNull)
	waittest.InVirtualTime(t, func(t *testing.T) {
		time.Sleep(30 * 365 * 24 * time.Hour)         // a bubble begins in 2000, before the epoch of versions
		t.Cleanup(func() { time.Sleep(time.Minute) }) // in virtual time, until the last timeouts have ended
		c := startCluster(t, NewSite(io.Discard), layout{stores: 3, shards: 4})
		time.Sleep(time.Minute)                 // in virtual time, until the leaders are balanced
		for n, kv := 0, c.open(); n < 32; n++ { // the router finds them
			_, err := kv.Put(t.Context(), fmt.Append(nil, "warm/", n), nil)
			c.must(err)
		}

		const each = 5
		failures := c.contend("elsewhere/", 10*time.Millisecond, each, 10*time.Second)
		if len(failures) > 0 {
			t.Errorf("beside writers of other keys: %v", failures)
		}
		taken := map[string]bool{}
		for seat, err := range c.open().Scan(t.Context(), seats) {
			c.must(err)
			taken[string(seat.Value)] = true
		}
		if len(taken) != rivals*each {
			t.Errorf("%d transactions have counted these numbers of seats: %v", rivals*each, taken)
		}

		if failures = c.contend("seat/", 300*time.Millisecond, each, 10*time.Second); len(failures) > 0 {
			t.Errorf("beside a few writes to the range: %v", failures)
		}

		failures = c.contend("seat/", 0, 1, time.Second)
		if len(failures) == 0 {
			t.Error("the writers have not disturbed any transaction")
		}
		for _, err := range failures {
			if !strings.Contains(err.Error(), `other writers changed the range ["seat/", "seat0")`) {
				t.Errorf("beside constant writes to the range: %v", err)
			}
		}

		defer c.keepLocking()()
		for n, kv := 0, c.open(); n < 4 && !t.Failed(); n++ {
			c.putPromptly(kv, fmt.Sprint("seat/alone-", n))
		}
		if failures = c.contend("seat/", 300*time.Millisecond, 1, 10*time.Second); len(failures) > 0 {
			t.Errorf("beside constant locks of the range: %v", failures)
		}
	})
}

func (c *cluster) open() *client.Client {
	kv, err := client.Open(dial.NewContext(c.t.Context(), c.site.Dial()), c.router.Addr(), client.Options{})
	c.must(err)
	c.t.Cleanup(func() { kv.Close() })
	return kv
}

func (c *cluster) putPromptly(kv *client.Client, key string) {
	ctx, cancel := context.WithTimeout(c.t.Context(), longestPut)
	defer cancel()
	if _, err := kv.Put(ctx, []byte(key), nil); err != nil {
		c.t.Errorf("the put of %s has not ended within %v: %v", key, longestPut, err)
	}
}

// keepLocking compares the range of the seats in so many clients that their shared locks overlap.
func (c *cluster) keepLocking() (stop func()) {
	var readers sync.WaitGroup
	ctx, cancel := context.WithCancel(c.t.Context())
	for range 6 {
		kv := c.open()
		readers.Go(func() {
			for ctx.Err() == nil {
				_, _ = kv.Txn(ctx, client.Txn{If: []client.Comparison{client.CompareRange(seats, nil)}}) // it locks whether or not it holds
			}
		})
		time.Sleep(latency + time.Millisecond) // in virtual time, so that they are out of step
	}
	return func() {
		cancel()
		readers.Wait()
	}
}

// contend lets each rival take some seats, while two writers put keys under a prefix, with a pause between their
// puts. It returns the errors of the rivals.
func (c *cluster) contend(prefix string, pause time.Duration, each int, timeout time.Duration) (failures []error) {
	var writers, contenders sync.WaitGroup
	writing, stop := context.WithCancel(c.t.Context())
	for w := range 2 {
		kv := c.open()
		writers.Go(func() {
			for n := 0; writing.Err() == nil; n++ {
				c.putPromptly(kv, fmt.Sprint(prefix, "written-", w, "-", n%8))
				time.Sleep(pause) // in virtual time
			}
		})
	}
	ended, began := make(chan error, rivals*each), time.Now()
	for r := range rivals {
		kv := c.open()
		contenders.Go(func() {
			for n := range each {
				ctx, cancel := context.WithTimeout(c.t.Context(), timeout)
				ended <- kv.Transact(ctx, func(tx *client.Tx) error { return takeSeat(tx, fmt.Sprint(r, "-", n)) })
				cancel()
			}
		})
	}
	contenders.Wait()
	stop()
	writers.Wait()
	for range rivals * each {
		if err := <-ended; err != nil {
			failures = append(failures, err)
		}
	}
	c.t.Logf("beside puts under %s every %v, %d transactions took %v, and these failed: %v", prefix, pause, rivals*each, time.Since(began), failures)
	return failures
}

// takeSeat puts a seat whose value is the number of the seats before it.
func takeSeat(tx *client.Tx, name string) error {
	count := 0
	for _, err := range tx.Scan(seats) {
		if err != nil {
			return err
		}
		count++
	}
	tx.Put(fmt.Append(nil, "seat/", name), fmt.Append(nil, count))
	return nil
}
