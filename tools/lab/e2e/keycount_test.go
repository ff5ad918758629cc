package e2e

import (
	"fmt"
	"testing"
	"time"

	"github.com/miruvor/miruvor/router/client"
)

// Overwrites, the expiry index and shard metadata do not count as keys.
func TestEndToEndEveryViewCountsKeys(t *testing.T) {
	t.Parallel()
	const want = 3
	c := startCluster(t, 1, 2)
	kv := c.open()
	defer kv.Close()
	for i := range 3 * want {
		if _, err := kv.Put(t.Context(), fmt.Append(nil, "key", i%want), []byte("value"), client.TTL(time.Hour)); err != nil {
			t.Fatal(err)
		}
	}
	c.ctl("kv", "del", "absent")
	store := c.stores[0]
	counted := func() error {
		var list struct{ Shards []struct{ Keys int } }
		if err := c.queryJSON(&list, "shard", "ls"); err != nil {
			return err
		}
		listed := 0
		for _, s := range list.Shards {
			listed += s.Keys
		}
		if metric := store.metric(t, "miruvor_rocksdb_keys", ""); listed != want || metric != want {
			return fmt.Errorf("shard ls has %d keys and the metric %v, want %d", listed, metric, want)
		}
		return nil
	}
	eventually(t, time.Minute, "the keys are counted", counted)
	store.kill()
	store.start()
	eventually(t, time.Minute, "the store is ready", store.ready)
	eventually(t, time.Minute, "the keys are counted after a restart", counted)
}
