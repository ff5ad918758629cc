package daemons

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/keys"
)

func TestALongStringMeetsAPowerFailureASplitAndBackupsBetweenItsPieces(t *testing.T) {
	slowtest.Skip(t)
	t.Setenv("MIRUVOR_PROFILE", os.DevNull)
	waittest.InVirtualTime(t, func(t *testing.T) {
		time.Sleep(30 * 365 * 24 * time.Hour)         // a bubble begins in 2000, before the epoch of versions
		t.Cleanup(func() { time.Sleep(time.Minute) }) // in virtual time, until the last timeouts have ended
		site, chain := NewSite(io.Discard), t.TempDir()
		c := startCluster(t, site, layout{stores: 3, shards: 1})
		c.begin("backup follow --every 1s", chain)
		var split <-chan error
		var value string
		for round, midway := range []func(){
			func() {},
			c.losePower,
			c.losePower,
			func() { split = c.begin("shard split 1 --yes --wait") },
		} {
			c.awaitHealth()
			former := value
			value = strings.Repeat(fmt.Sprint("round ", round), command.MaxValue/6)
			write := redistest.Encode("set", "long", value)
			if round == 2 { // It overwrites every byte.
				write = redistest.Encode("setrange", "long", "0", value)
			}
			c.redis.Send(write)
			c.await(latency, func() error {
				return c.findRow("a draft", keys.Pieces, func(key, _ []byte) bool { return keys.IsDraftKey(key) })
			})
			midway()
			c.await(time.Millisecond, func() error {
				answer := c.redis.Answer()
				if answer == "+OK\r\n" || answer == fmt.Sprintf(":%d\r\n", len(value)) {
					return nil
				}
				c.awaitLongString(former, value)
				c.redis.Send(write)
				return errors.New(answer)
			})
			c.awaitLongString(value)
		}
		c.must(<-split)
		c.awaitHealth()
		c.must(c.miructl(t.Context(), "cluster verify"))

		standby := startCluster(t, site, layout{stores: 1, shards: 2, raftLog: "disk"})
		standby.begin("standby follow", chain)
		standby.awaitLongString(value)

		c.redis.Do("del", "long")
		c.await(time.Second, func() error {
			for _, kind := range []keys.Prefix{keys.Nodes, keys.Pieces} {
				if c.findRow("it", kind, func(_, _ []byte) bool { return true }) == nil {
					return fmt.Errorf("a record of the kind %c is left", kind)
				}
			}
			return nil
		})
	})
}

// awaitLongString waits until the key "long" has one of the values.
func (c *cluster) awaitLongString(values ...string) {
	c.t.Helper()
	c.await(time.Second, func() error {
		got := c.redis.Do("mget", "long")
		for _, value := range values {
			if got == redistest.Encode(value) {
				return nil
			}
		}
		return fmt.Errorf("got %d bytes: %.100q", len(got), got)
	})
}
