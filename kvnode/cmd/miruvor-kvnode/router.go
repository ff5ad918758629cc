package main

import (
	"log/slog"
	"syscall"

	"github.com/miruvor/miruvor/internal/process/daemon"
	"github.com/miruvor/miruvor/router"
)

// embeddedRouter sets up the router that --router-config runs inside the store's process. This is the only place that
// connects the store's packages to the router's.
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

// leaveFilesToStore limits the embedded router's connections to a third of the process's file descriptors. Otherwise
// clients could use up all descriptors, which would stop the store when it next opens a file. RocksDB's SST files may
// take half of the descriptors. The remaining sixth is for logs, snapshots and peers.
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
