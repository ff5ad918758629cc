package bundle

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
)

const (
	recordFile = configDir + "/bundle.json"
	// dataOwnerFile names the cluster and the host that own this machine's data. The file is in the data directory,
	// so it survives a move of the disk or a reinstalled operating system.
	dataOwnerFile = dataDir + "/bundle.json"
)

// record describes the last run of `cluster install` on a machine. The machine stores it in recordFile.
type record struct {
	Cluster   string    `json:"cluster"`
	Host      string    `json:"host"`
	Revisions Revisions `json:"revisions,omitempty"`
	Retired   bool      `json:"retired,omitempty"`
	// Mode says where the last installation asked the router to run.
	Mode Mode `json:"mode,omitempty"`
	// Switching is true while the router is being moved into or out of the store's process. It is set before
	// miruvor.yaml changes, and cleared once the restarted services have stayed up.
	Switching bool `json:"switching,omitempty"`
	// Drivers lists the cluster's placement drivers as NAME=ADDRESS, the form that the setting initial-cluster uses.
	Drivers []string `json:"drivers,omitempty"`
	// Etcd is the last bundle's Plan.Etcd.
	Etcd string `json:"etcd,omitempty"`
	// Recipient is the public key for which the cluster's backup is encrypted.
	Recipient string `json:"recipient,omitempty"`
	// Delivered maps the path of each editable file to the SHA-256 of the text that miructl last generated for it. If
	// the installed file has another hash, an administrator has edited it.
	Delivered map[string]string `json:"delivered,omitempty"`
	// Bases maps a file's path to the text that miructl last generated for it. The next installation uses that text
	// as the base of a three-way merge, to keep an administrator's edits. Files that cannot be merged have no entry.
	// Release 0.5 does not write this field.
	Bases map[string]string `json:"bases,omitempty"`
	// Started holds the systemd units that an installation has started successfully. Later installations leave these
	// units alone, because an administrator may have stopped one on purpose. The exception is a unit that is also in
	// Outdated, and so needs a restart.
	Started []string `json:"started,omitempty"`
	// Outdated lists the systemd units that need a restart, because they may still run with old settings.
	Outdated []string `json:"outdated,omitempty"`
}

func (r record) isFor(b *Bundle) bool {
	return r.Cluster == b.Plan.ID && b.Plan.LeadsTo(r.Host, b.Host) && (!r.Retired || b.Retired)
}

// readRecord reads a file that describes the last run of `cluster install` on this machine. It returns a zero record
// if the file is missing.
func (t *Target) readRecord(path string) (r record, err error) {
	text, err := os.ReadFile(t.Root + path)
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &r)
	}
	if err != nil {
		return r, fmt.Errorf("read %s: %w; restore the file, or remove it", path, err)
	}
	return r, nil
}

func (in *installation) saveRecord() error {
	return in.write(file{path: recordFile, text: string(jsonOf(in.record)), mode: 0o600})
}

func (in *installation) saveDataOwner() error {
	owner := record{Cluster: in.bundle.Plan.ID, Host: in.bundle.Host, Retired: in.bundle.Retired}
	return in.write(file{path: dataOwnerFile, text: string(jsonOf(owner)), mode: 0o644})
}
