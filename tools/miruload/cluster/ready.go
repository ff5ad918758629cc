package cluster

import (
	"encoding/json"
	"fmt"
	"os"

	"github.com/miruvor/miruvor/tools/internal/usage"
)

// Ready is what the ready file of `miructl playground` says, as far as a load
// needs it.
type Ready struct {
	PD []struct {
		Addr string `json:"addr"`
		PID  int    `json:"pid"`
	} `json:"pd"`
	Stores  []ReadyStore `json:"stores"`
	Routers []struct {
		GRPC  string `json:"grpc"`
		Redis string `json:"redis"`
		HTTP  string `json:"http"`
		PID   int    `json:"pid"`
	} `json:"routers"`
}

// ReadyStore is a store, and the command that starts it again.
type ReadyStore struct {
	ID      uint64 `json:"id"`
	PID     int    `json:"pid"`
	DataDir string `json:"data_dir"`
	LogDir  string `json:"log_dir"`
	Command string `json:"command"`
}

// ReadReady reads the file.
func ReadReady(path string) (Ready, error) {
	var r Ready
	text, err := os.ReadFile(path)
	if err != nil {
		return r, err
	}
	if err := json.Unmarshal(text, &r); err != nil {
		return r, fmt.Errorf("%s: not a ready file of a playground: %w", path, err)
	}
	return r, nil
}

// Processes lists all servers.
func (r Ready) Processes() []usage.Process {
	var all []usage.Process
	for _, p := range r.PD {
		all = append(all, usage.Process{Kind: "pd", PID: p.PID})
	}
	for _, s := range r.Stores {
		all = append(all, usage.Process{Kind: "kvnode", PID: s.PID})
	}
	for _, r := range r.Routers {
		all = append(all, usage.Process{Kind: "router", PID: r.PID})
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
