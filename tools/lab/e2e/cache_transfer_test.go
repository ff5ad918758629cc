package e2e

import (
	"fmt"
	"testing"
	"time"
)

// The hot keys have the oldest writes, so a leader that knows no uses evicts them first.
func TestEndToEndATransferOfLeadershipKeepsTheHotKeysOfACache(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for some 30 rounds of eviction")
	}
	const capacity, hot, batch, tag = 1000, 50, 100, "{__ns:pages__}"
	c := console{startCluster(t, 3, 1), t.TempDir()}
	c.run("namespace create pages", "user add pages --role readwrite --no-password --namespace pages",
		fmt.Sprint("quota set --namespace pages --evict allkeys-lru --keys ", capacity))
	l := newCacheLoad(t, 0, c.save("pages", "token create pages app"), c.router.redis)
	read := func(from, count int) (hits int) {
		keys := make([]string, count)
		for i := range keys {
			keys[i] = fmt.Sprint("page:", from+i)
		}
		hits, err := l.readThrough(t.Context(), l.servers[0], keys)
		if err != nil {
			t.Fatal(err)
		}
		return hits
	}
	next := hot
	addPages := func() {
		read(next, batch)
		next += batch
		eventually(t, time.Minute, "the cache is within its quota", func() error {
			if size := l.size(); size > capacity {
				return fmt.Errorf("it has %d keys", size)
			}
			return nil
		})
	}
	for _, transfer := range []struct {
		cause string
		do    func()
	}{
		{"transfer-leader", func() { c.ctl("shard", "transfer-leader", "1", "--wait") }},
		{"a stop", func() { c.awaitLeaderOf(tag).stop() }},
	} {
		for range 2 * capacity / batch {
			addPages()
			read(0, hot)
		}
		transfer.do()
		addPages()
		addPages()
		if hits := read(0, hot); hits != hot {
			t.Errorf("%d of %d hot keys are left after %s", hits, hot, transfer.cause)
		}
	}
}
