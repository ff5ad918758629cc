// Command miruvor-router runs the stateless proxy between clients and stores.
// It needs a placement driver to learn where the shards are, and keeps nothing.
package main

import (
	"github.com/miruvor/miruvor/internal/process/daemon"
	"github.com/miruvor/miruvor/router"
)

func main() { daemon.Main(router.Daemon(&router.Config{})) }
