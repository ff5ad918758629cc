package e2e

import (
	"context"
	"fmt"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/router/client"
)

const (
	tallyPrefix = "tally/"
	tallyKeys   = 16
	// tallyEnd is the value with which each counter ends.
	tallyEnd = "end"
)

// tallyToken returns a token from before the first write.
func tallyToken(ctx context.Context, t *testing.T, kv *client.Client) []byte {
	for e, err := range kv.Watch(ctx, client.Watch{Prefix: []byte(tallyPrefix)}) {
		if err != nil {
			t.Fatal(err)
		}
		if e.ResumeToken != nil {
			return e.ResumeToken
		}
	}
	t.Fatal("the watch has ended without a token")
	return nil
}

// writeTallies increments each counter in rounds until stop is closed, and returns their number.
func writeTallies(ctx context.Context, kv *client.Client, stop <-chan struct{}) (rounds int, err error) {
	for last := false; !last; rounds++ {
		select {
		case <-stop:
			last = true
		default:
		}
		for i := range tallyKeys {
			if _, err := kv.Increment(ctx, fmt.Append(nil, tallyPrefix, i), 1); err != nil {
				return 0, err
			}
		}
	}
	for i := range tallyKeys {
		if _, err := kv.Put(ctx, fmt.Append(nil, tallyPrefix, i), []byte(tallyEnd)); err != nil {
			return 0, err
		}
	}
	return rounds, nil
}

// followTallies counts the increments after a token. It fails unless each adds one to its counter.
func followTallies(ctx context.Context, kv *client.Client, token []byte) (increments int, err error) {
	values, ended := map[string]int{}, 0
	for e, err := range kv.Watch(ctx, client.Watch{Prefix: []byte(tallyPrefix), ResumeToken: token}) {
		switch key := string(e.Key); {
		case err != nil:
			return 0, fmt.Errorf("at %v: %w", values, err)
		case e.Kind == client.EventReset:
			return 0, fmt.Errorf("at %v the watch has started over", values)
		case e.Kind != client.EventPut:
		case string(e.Value) == tallyEnd:
			ended++
		case string(e.Value) != strconv.Itoa(values[key]+1):
			return 0, fmt.Errorf("%s is %s after %d", key, e.Value, values[key])
		default:
			values[key]++
			increments++
		}
		if ended == tallyKeys {
			break
		}
	}
	return increments, nil
}

func TestEndToEndAWatchFollowsTwoSplitsUnderWrites(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, 1, fewReplicas)
	kv := c.open()
	defer kv.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	token := tallyToken(ctx, t, kv)

	var rounds, live int
	var running errgroup.Group
	stop := make(chan struct{})
	running.Go(func() (err error) {
		rounds, err = writeTallies(ctx, kv, stop)
		return err
	})
	running.Go(func() (err error) {
		live, err = followTallies(ctx, kv, token)
		return err
	})
	c.ctl("shard", "split", "1", "--yes", "--wait")
	c.ctl("shard", "split", "2", "--yes", "--wait")
	close(stop)
	if err := running.Wait(); err != nil || live != rounds*tallyKeys {
		t.Fatalf("the watch has seen %d of %d increments: %v", live, rounds*tallyKeys, err)
	}

	// The first token again, at a router that never knew the parents, and with other leaders.
	killAll(c.stores[c.leadsMost().ID-1], c.router)
	c.router.start()
	if replayed, err := followTallies(ctx, kv, token); err != nil || replayed != live {
		t.Fatalf("the first token gives %d of %d increments: %v", replayed, live, err)
	}
}
