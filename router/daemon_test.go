package router_test

import (
	"testing"

	"github.com/spf13/pflag"

	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/router"
)

func TestConnectionLimitsFollowTheMemoryUnlessSet(t *testing.T) {
	for total, want := range map[memory.Size]int{256 * memory.MiB: 1024, 4096 * memory.MiB: 10_000} {
		var c router.Config
		f := pflag.NewFlagSet("", pflag.ContinueOnError)
		router.Daemon(&c).Flags(f)
		if err := f.Parse([]string{"--http-max-clients=20000"}); err != nil {
			t.Fatal(err)
		}
		c.DivideMemory(total)
		if c.MaxClients != want || c.RedisMaxClients != want || c.HTTPMaxClients != 20_000 {
			t.Errorf("%v allow %d, %d and %d connections", total, c.MaxClients, c.RedisMaxClients, c.HTTPMaxClients)
		}
	}
}

func TestConnectionLimitsShrinkToFitTheOpenFiles(t *testing.T) {
	for most, want := range map[int][2]int{1000: {200, 100}, 200: {100, 50}} {
		c := router.Config{MaxClients: 200, RedisMaxClients: 100, SentinelAddr: ":7404", HTTPMaxClients: 900, HTTPAddr: router.Off}
		if wanted := c.FitConnections(most); wanted != 400 || [2]int{c.MaxClients, c.RedisMaxClients} != want {
			t.Errorf("%d of %d connections leave %d and %d", most, wanted, c.MaxClients, c.RedisMaxClients)
		}
	}
}
