package main

import (
	"log/slog"
	"syscall"

	"github.com/miruvor/miruvor/internal/process/daemon"
	"github.com/miruvor/miruvor/router"
)

// embeddedRouter describes the router that --router-config runs in the store's process. No other code connects the
// packages of a store and a router.
func (o *options) embeddedRouter() *daemon.Embedded {
	var c router.Config
	d := router.Daemon(&c)
	start := d.Start
	d.Start = func(common daemon.Common) (daemon.Runner, error) {
		c.LocalStore = o.node
		leaveFilesToStore(&c, common.Log)
		return start(common)
	}
	return &daemon.Embedded{Daemon: d, ConfigFlag: "router-config"}
}

// leaveFilesToStore limits the embedded router's clients to a third of the process's file descriptors, because a
// store that cannot open a file must stop. RocksDB's tables take half, and the rest is for logs, snapshots and peers.
func leaveFilesToStore(c *router.Config, log *slog.Logger) {
	const divisor = 3
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return
	}
	most := int(limit.Cur / divisor)
	if wanted := c.FitConnections(most); wanted > most {
		log.Warn("accepting fewer connections, so that the store can open its files", "connections", most, "open_files", limit.Cur,
			"needed", wanted*divisor, "remedy", "raise the limit of open files (LimitNOFILE, ulimit -n)")
	}
}
