// Command miruvor-pd runs a placement driver: it registers stores, places
// shards on them and tells routers where they are.
package main

import (
	"github.com/spf13/pflag"

	"github.com/miruvor/miruvor/internal/net/address"
	"github.com/miruvor/miruvor/internal/process/daemon"
	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/internal/version"
	"github.com/miruvor/miruvor/pd"
	"github.com/miruvor/miruvor/pd/meta"
)

func main() {
	var c pd.Config
	daemon.Main(daemon.Daemon{
		Name: "miruvor-pd", Short: "Run a placement driver",
		Formats: []version.Format{{Name: "etcd records", Version: meta.Format}},
		Flags:   func(f *pflag.FlagSet) { flags(f, &c) },
		Essential: []string{
			"name", "data-dir", "addr", "advertise-addr", "metrics-addr", "initial-cluster", "join",
			"initial-stores", "shards", "raft-log", "admin-password-file",
		},
		Addresses: daemon.Addresses{
			Listen:   []string{"addr", "etcd-client-addr", "etcd-peer-addr", "metrics-addr"},
			Internal: []string{"addr", "etcd-client-addr", "etcd-peer-addr"},
			Dial: map[string]address.Form{
				"advertise-addr": address.Dial, "initial-cluster": address.Members, "join": address.Etcd, "etcd-endpoints": address.Etcd,
			},
		},
		Memory: daemon.Memory{Min: memory.MinDriver, Divide: memory.GoOnly},
		Check:  func(common daemon.Common) error { return with(common, c).Check() },
		Start:  func(common daemon.Common) (daemon.Runner, error) { return pd.New(with(common, c)) },
	})
}

func with(common daemon.Common, c pd.Config) pd.Config {
	c.Log = common.Log
	c.TLS = common.TLS
	c.MetricsReach = common.MetricsReach
	c.Insecure = common.Insecure
	return c
}
