package cluster

import (
	"slices"

	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/internal/usage"
)

// Ready lists the processes and addresses of a local cluster. `miructl playground` writes it to its --ready-file once
// the cluster runs.
type Ready launch.Ready

// ReadyStore describes a store that `miructl playground` has started, including the command that restarts it.
type ReadyStore = launch.ReadyStore

// ReadReady reads the file in which `miructl playground` lists its cluster's processes and addresses (--ready-file).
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

// PDs lists the addresses of the placement drivers.
func (r Ready) PDs() []string {
	var addrs []string
	for _, p := range r.PD {
		addrs = append(addrs, p.Addr)
	}
	return addrs
}

// Endpoints lists the routers' addresses for a kind of client. The kinds "miruvor-redis", "miruvor-http" and
// "etcd" have ports of their own, and all other kinds use the gRPC port.
func (r Ready) Endpoints(target string) []string {
	var addrs []string
	for _, r := range r.Routers {
		addr := r.GRPC
		switch target {
		case "miruvor-redis":
			addr = r.Redis
		case "miruvor-http":
			addr = r.HTTP
		case "etcd":
			addr = r.Etcd
		}
		if addr != "" {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}
