package e2e

import (
	"context"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/router/client"
)

// watchedCounters increments keys in rounds while a watch follows them. Each step runs before a
// round. It returns how often the watch has sent the state.
func watchedCounters(t *testing.T, c *cluster, steps ...func()) (resets int) {
	kv := c.open()
	defer kv.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	const keys, increments = 16, 5
	want := map[string]string{}
	for i := range keys {
		want[fmt.Sprint("n/", i)] = fmt.Sprint(increments * len(steps))
	}
	ready, ended := make(chan struct{}, len(steps)+1), make(chan error, 1)
	go func() {
		ended <- followCounters(ctx, kv, want, ready, &resets)
		close(ready)
	}()
	<-ready
	for _, step := range steps {
		step()
		for i := range keys * increments {
			if _, err := kv.Increment(ctx, fmt.Append(nil, "n/", i%keys), 1); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := <-ended; err != nil {
		t.Fatal(err)
	}
	return resets
}

// followCounters fails unless each change after the state adds one. It returns at the wanted values.
func followCounters(ctx context.Context, kv *client.Client, want map[string]string, ready chan<- struct{}, resets *int) error {
	got, complete := map[string]string{}, false
	for e, err := range kv.Watch(ctx, client.Watch{Prefix: []byte("n/"), WithState: true}) {
		switch {
		case err != nil:
			return fmt.Errorf("at %v: %w", got, err)
		case e.Kind == client.EventReset:
			clear(got)
			complete = false
			*resets++
		case e.Kind == client.EventReady:
			complete = true
			ready <- struct{}{}
		case e.Kind == client.EventPut:
			last, _ := strconv.Atoi(got[string(e.Key)])
			if complete && string(e.Value) != strconv.Itoa(last+1) {
				return fmt.Errorf("%s is %s after %d", e.Key, e.Value, last)
			}
			got[string(e.Key)] = string(e.Value)
		}
		if maps.Equal(got, want) {
			break
		}
	}
	return nil
}

func TestEndToEndAWatchOutlastsItsLeaderAndItsRouter(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, 4, fewReplicas)
	killLeader := func() { killAll(c.stores[c.leadsMost().ID-1]) }
	killRouter := func() {
		killAll(c.router)
		c.router.start()
	}
	if resets := watchedCounters(t, c, func() {}, killLeader, killRouter); resets != 1 {
		t.Errorf("the watch has sent the state %d times", resets)
	}
	if got := c.ctl("kv", "watch", "n/1", "--with-state", "--limit", "1"); !strings.HasPrefix(got, "reset\nput\tn/1\t15\n") {
		t.Errorf("miructl prints %q", got)
	}
}

func TestEndToEndAWatchSendsTheStateOnceAcrossASplit(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, 1, fewReplicas)
	split := func() { c.ctl("shard", "split", "1", "--yes", "--wait") }
	if resets := watchedCounters(t, c, func() {}, split, func() {}); resets != 1 {
		t.Errorf("the watch has sent the state %d times", resets)
	}
}
