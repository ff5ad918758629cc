package e2e

import (
	"crypto/rand"
	"fmt"
	"testing"
	"time"
)

func TestEndToEndHealthSuggestsSpreadingANamespace(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := startCluster(t, 1, 4, fewReplicas)
	ctl := console{c, t.TempDir()}
	ctl.run("namespace create shop", "namespace create chat", "config set split.auto off", "config set split.window 1s")
	kv, value := c.open(), make([]byte, 2<<20)
	defer kv.Close()
	rand.Read(value)
	if _, err := kv.Put(t.Context(), []byte("{__ns:shop__}0:large"), value); err != nil {
		t.Fatal(err)
	}
	eventually(t, 2*time.Minute, "a note on the size", func() error {
		var largest uint64
		for _, s := range c.shardList() {
			largest = max(largest, s.Bytes)
		}
		c.ctl("config", "set", "split.bytes", fmt.Sprint(max(1<<20, largest*5/4)))
		return lacksText(c.healthText(), "if it will grow further, spread it over all shards with `miructl namespace spread shop`")
	})

	ctl.run("config set split.spread-rate 1")
	defer c.keepIncrementing(kv, "{__ns:chat__}0:count")()
	eventually(t, 2*time.Minute, "a note on the load", func() error { return lacksText(c.healthText(), "`miructl namespace spread chat`") })
	t.Log(c.healthText())
}

func (c *cluster) healthText() string { return miructl(c.t, "", c.pd.addr, "cluster", "health").out }
