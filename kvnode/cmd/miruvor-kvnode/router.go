package main

import (
	"github.com/miruvor/miruvor/internal/process/daemon"
	"github.com/miruvor/miruvor/router"
)

// embeddedRouter describes the router of --router-config. This is the only place where a store and a router meet.
func (o *options) embeddedRouter() *daemon.Embedded {
	var c router.Config
	return &daemon.Embedded{Daemon: router.Daemon(&c), ConfigFlag: "router-config"}
}
