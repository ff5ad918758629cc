package cluster

import (
	"slices"

	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/internal/usage"
)

// Ready is the content of the ready file of `miructl playground`.
type Ready launch.Ready

// ReadyStore is a store, and the command that starts it again.
type ReadyStore = launch.ReadyStore

// ReadReady reads the file.
func ReadReady(path string) (Ready, error) {
	r, err := launch.ReadReady(path)
	return Ready(r), err
}

// Processes lists all servers. A router in a store's process counts as part of that store.
func (r Ready) Processes() []usage.Process {
	var all []usage.Process
	for _, p := range r.PD {
		all = append(all, usage.Process{Kind: "pd", PID: p.PID})
	}
	for _, s := range r.Stores {
		all = append(all, usage.Process{Kind: "kvnode", PID: s.PID})
	}
	for _, r := range r.Routers {
		if !slices.ContainsFunc(all, func(p usage.Process) bool { return p.PID == r.PID }) {
			all = append(all, usage.Process{Kind: "router", PID: r.PID})
		}
	}
	return all
}

// PDs lists the placement drivers.
func (r Ready) PDs() []string {
	var addrs []string
	for _, p := range r.PD {
		addrs = append(addrs, p.Addr)
	}
	return addrs
}

// Endpoints lists where the clients of a target connect: the protocols that
// routers speak besides gRPC have ports of their own.
func (r Ready) Endpoints(target string) []string {
	var addrs []string
	for _, r := range r.Routers {
		addr := r.GRPC
		switch target {
		case "miruvor-redis":
			addr = r.Redis
		case "miruvor-http":
			addr = r.HTTP
		}
		if addr != "" {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}
