// Command miruvor-router runs the stateless proxy between clients and stores. It learns from a placement driver where
// the shards are, and stores no data itself.
package main

import (
	"github.com/miruvor/miruvor/internal/process/daemon"
	"github.com/miruvor/miruvor/router"
)

func main() { daemon.Main(router.Daemon(&router.Config{})) }
