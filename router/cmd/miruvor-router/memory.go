package main

import (
	"cmp"

	"github.com/miruvor/miruvor/internal/process/daemon"
	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/router"
)

func memoryOf(c *router.Config) daemon.Memory {
	return daemon.Memory{Min: memory.MinRouter, Divide: func(total memory.Size) memory.Plan { return divide(total, c) }}
}

// divide sets the budgets and connection limits that no flag has set.
func divide(total memory.Size, c *router.Config) memory.Plan {
	r := memory.Router{
		Requests: memory.Size(c.MaxInflightBytes), Responses: memory.Size(c.MaxHeldBytes),
		Redis: memory.Size(c.RedisMaxHeldBytes), ScanWindow: memory.Size(c.ScanWindowBytes),
	}
	plan := r.Divide(total)
	c.MaxInflightBytes, c.MaxHeldBytes = int64(r.Requests), int64(r.Responses)
	c.RedisMaxHeldBytes, c.HTTPMaxBodyBytes, c.ScanWindowBytes = int64(r.Redis), int64(r.HTTP), int(r.ScanWindow)
	c.WatchRingBytes = int(r.WatchRing)
	c.MaxWatches = cmp.Or(c.MaxWatches, memory.RouterWatches(total))
	for _, limit := range []*int{&c.MaxClients, &c.RedisMaxClients, &c.HTTPMaxClients} {
		*limit = cmp.Or(*limit, memory.RouterClients(total))
	}
	return plan
}
