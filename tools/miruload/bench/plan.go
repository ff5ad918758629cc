package bench

import (
	"context"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
)

// These are the names under which reports list the measured systems.
const (
	MiruvorStream = "Miruvor, Go client"
	MiruvorUnary  = "Miruvor, unary gRPC"
	MiruvorRedis  = "Miruvor, Redis protocol"
	MiruvorHTTP   = "Miruvor, HTTP"
	MiruvorDisk   = "Miruvor, log on disk"
	MiruvorLease  = "Miruvor, reads under leases"
	Etcd          = "etcd"
	EtcdLeader    = "etcd, leader alone"
	RedisEverysec = "Redis SET+WAIT 1, everysec"
	RedisAlways   = "Redis SET+WAIT 1, always"
	Oxia          = "Oxia, batches of 5 ms"
	OxiaUnbatched = "Oxia, no batches"
	BaseStream    = "Base, Go client"
	BaseUnary     = "Base, unary gRPC"
)

// These are the names of the workloads.
const (
	Put = "put"
	Get = "get"
)

// Few is the number of concurrent clients for a light load. Many is the number for a heavy load.
const (
	Few  = 64
	Many = 256
)

// contender is a system under test: a way to start its cluster, and the client configurations to measure.
type contender struct {
	name  string
	start func(context.Context) (*cluster.Cluster, error)
	ways  []variant
	// The field "loads" lists the measurements that the caller has requested. Entries for other systems are ignored.
	// An empty list selects the default measurements.
	loads []Load
}

// variant is one way for the benchmark's clients to use a system under test, such as through the Go client or over
// the Redis protocol.
type variant struct {
	system      string
	target      string
	connections int
	wait        int  // the number of replicas that a Redis write waits for
	first       bool // connect only to the first endpoint
	works       []string
}

// grpcConnections is how many connections a benchmark's goroutines share when they send unary gRPC calls. The number
// is the same for Miruvor and etcd.
const grpcConnections = 4

func contenders(c Config) []contender {
	redis := func(fsync string) func(context.Context) (*cluster.Cluster, error) {
		return func(ctx context.Context) (*cluster.Cluster, error) { return cluster.Redis(ctx, c.Redis, fsync) }
	}
	settings := []string{"--raft-log=disk"}
	if len(c.Loads) == 0 || slices.ContainsFunc(c.Loads, func(l Load) bool { return l.System == MiruvorLease }) {
		settings = append(settings, "--reads-lease")
	}
	all := []contender{
		build("miruvor", c.BinDir, MiruvorStream, MiruvorUnary,
			variant{system: MiruvorRedis, target: "miruvor-redis", connections: 1, works: []string{Put, Get}},
			variant{system: MiruvorHTTP, target: "miruvor-http", connections: 1, works: []string{Put, Get}}),
		{
			name: "miruvor-settings",
			start: func(ctx context.Context) (*cluster.Cluster, error) {
				return cluster.Miruvor(ctx, c.BinDir, settings...)
			},
			ways: []variant{
				{system: MiruvorDisk, target: "miruvor", connections: 1, works: []string{Put}},
				{system: MiruvorLease, target: "miruvor", connections: 1, works: []string{Get}},
			},
		},
		{
			name:  "etcd",
			start: func(ctx context.Context) (*cluster.Cluster, error) { return cluster.Etcd(ctx, c.Etcd) },
			ways: []variant{
				{system: Etcd, target: "etcd", connections: grpcConnections, works: []string{Put, Get}},
				{system: EtcdLeader, target: "etcd", connections: grpcConnections, first: true, works: []string{Put, Get}},
			},
		},
		{
			name:  "redis-everysec",
			start: redis("everysec"),
			ways:  []variant{{system: RedisEverysec, target: "redis", connections: 1, wait: 1, works: []string{Put, Get}}},
		},
		{
			name:  "redis-always",
			start: redis("always"),
			ways:  []variant{{system: RedisAlways, target: "redis", connections: 1, wait: 1, works: []string{Put}}},
		},
	}
	if c.Oxia != "" {
		all = append(all, contender{
			name:  "oxia",
			start: func(ctx context.Context) (*cluster.Cluster, error) { return cluster.Oxia(ctx, c.Oxia) },
			ways: []variant{
				{system: Oxia, target: "oxia", connections: 1, works: []string{Put, Get}},
				{system: OxiaUnbatched, target: "oxia-unbatched", connections: 1, works: []string{Put, Get}},
			},
		})
	}
	if c.Beside != "" {
		all = append(all, build("base", c.Beside, BaseStream, BaseUnary))
	}
	return all
}

// build returns the benchmark setup for one build of Miruvor, whose binaries are in binDir. The arguments "stream"
// and "unary" are the report's labels for the streaming client and the unary gRPC client.
func build(name, binDir, stream, unary string, more ...variant) contender {
	return contender{
		name:  name,
		start: func(ctx context.Context) (*cluster.Cluster, error) { return cluster.Miruvor(ctx, binDir) },
		ways: append([]variant{
			{system: stream, target: "miruvor", connections: 1, works: []string{Put, Get}},
			{system: unary, target: "miruvor-unary", connections: grpcConnections, works: []string{Put, Get}},
		}, more...),
	}
}

// ContenderNames lists the names that Config.Only accepts.
func ContenderNames() []string {
	var names []string
	for _, c := range contenders(Config{Beside: "any"}) {
		names = append(names, c.name)
	}
	return names
}

// job is one measurement of the benchmark: a client configuration, a workload and a number of concurrent clients.
type job struct {
	variant
	work    string
	callers int
}

func (j job) String() string {
	return fmt.Sprintf("%s, %s, %s", j.system, j.work, plural.Of(j.callers, "caller"))
}

// endpoints returns the addresses that the clients connect to in this measurement.
func (j job) endpoints(on *cluster.Cluster) []string {
	all := on.Endpoints(j.target)
	if j.first && len(all) > 0 {
		return all[:1]
	}
	return all
}

func (j job) key() Load { return Load{j.system, j.work, j.callers} }

// Load identifies one measurement by the system under test, the workload and the number of concurrent clients.
type Load struct {
	System, Work string
	Callers      int
}

// jobs lists the measurements to make on this system, in order.
func (c contender) jobs() []job {
	var all []job
	if len(c.loads) > 0 {
		for _, l := range c.loads {
			if i := slices.IndexFunc(c.ways, func(w variant) bool { return w.system == l.System }); i >= 0 {
				all = append(all, job{c.ways[i], l.Work, l.Callers})
			}
		}
		return all
	}
	for _, w := range c.ways {
		for _, work := range w.works {
			for _, callers := range []int{Few, Many} {
				all = append(all, job{w, work, callers})
			}
		}
	}
	return all
}
