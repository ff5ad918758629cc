// Command miruvor-kvnode runs a storage node: it keeps replicas of shards in
// RocksDB and agrees with its peers on every write. With --router-config it runs a router too.
package main

import (
	"os"

	"github.com/miruvor/miruvor/internal/net/address"
	"github.com/miruvor/miruvor/internal/process/daemon"
	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/internal/version"
	"github.com/miruvor/miruvor/kvnode"
	"github.com/miruvor/miruvor/kvnode/rocks"
)

func main() {
	if len(os.Args) > 1 && os.Args[1] == readStoppedVerb {
		os.Exit(readStopped(os.Args[2:]))
	}
	var o options
	o.config.OpenEngine, o.config.OwnsProcess = o.openEngine, true
	daemon.Main(daemon.Daemon{
		Name: "miruvor-kvnode", Short: "Run a storage node",
		Formats:   append(kvnode.Formats(), version.Format{Name: "database", Version: rocks.Format}),
		Linked:    rocks.Version(),
		Flags:     o.flags,
		Essential: []string{"data-dir", "pd", "addr", "advertise-addr", "metrics-addr", "label", "raft-log-dir", "router-config"},
		Addresses: daemon.Addresses{
			Listen:   []string{"addr", "metrics-addr"},
			Internal: []string{"addr"},
			Dial:     map[string]address.Form{"advertise-addr": address.Dial, "pd": address.GRPC},
		},
		Memory:   daemon.Memory{Min: memory.MinStore, Divide: o.divide},
		Required: []string{"data-dir"},
		Check:    o.check,
		Embedded: o.embeddedRouter(),
		Start:    o.start,
	})
}
