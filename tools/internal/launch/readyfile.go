package launch

import (
	"encoding/json"
	"fmt"
	"os"
)

// Ready lists the processes of a local cluster. `miructl playground --ready-file` writes it as JSON once the cluster
// is ready. Programs that start a playground depend on its format.
type Ready struct {
	PD      []ReadyPD     `json:"pd"`
	Stores  []ReadyStore  `json:"stores"`
	Routers []ReadyRouter `json:"routers"`
}

// ReadyPD describes a placement driver of a local cluster. Command is the shell command that restarts the process
// after it was killed. ReadyStore and ReadyRouter have the same field.
type ReadyPD struct {
	Addr    string `json:"addr"`
	PID     int    `json:"pid"`
	Command string `json:"command"`
}

// ReadyStore describes a storage node. The field LogDir is the directory of its Raft log.
type ReadyStore struct {
	ID      uint64 `json:"id"`
	Addr    string `json:"addr"`
	PID     int    `json:"pid"`
	DataDir string `json:"data_dir"`
	LogDir  string `json:"log_dir"`
	Command string `json:"command"`
}

// ReadyRouter describes a router. If the routers run inside the stores' processes, router n has the PID and Command
// of store n.
type ReadyRouter struct {
	GRPC  string `json:"grpc"`
	Redis string `json:"redis,omitempty"`
	HTTP  string `json:"http,omitempty"`
	PID   int    `json:"pid"`

	Sentinel string `json:"sentinel,omitempty"`
	Etcd     string `json:"etcd,omitempty"`
	Command  string `json:"command"`
}

// Write puts the whole file in place at once: a reader sees all of it or none.
func (r Ready) Write(path string) error {
	text, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	if err := os.WriteFile(path+".new", append(text, '\n'), 0o644); err != nil {
		return fmt.Errorf("write --ready-file: %w", err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		return fmt.Errorf("write --ready-file: %w", err)
	}
	return nil
}

// ReadReady reads the file that `miructl playground --ready-file` has written.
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
