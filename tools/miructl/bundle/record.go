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
	// dataOwnerFile records to which cluster and host the data belongs. The file lies beside the data, so it survives
	// a move of the disk or a new installation of the operating system.
	dataOwnerFile = dataDir + "/bundle.json"
)

// record is what a machine remembers of its last bundle.
type record struct {
	Cluster   string    `json:"cluster"`
	Host      string    `json:"host"`
	Revisions Revisions `json:"revisions,omitempty"`
	Retired   bool      `json:"retired,omitempty"`
	// Mode is the mode that the plan has given to the machine.
	Mode Mode `json:"mode,omitempty"`
	// Switching is true during a change of the Mode. It is set before miruvor.yaml changes, and cleared once the
	// restarted services have stayed up.
	Switching bool `json:"switching,omitempty"`
	// Drivers lists the plan's placement drivers, as entries of the setting initial-cluster.
	Drivers []string `json:"drivers,omitempty"`
	// Recipient is the public key of the backup in the plan.
	Recipient string `json:"recipient,omitempty"`
	// Delivered maps the path of each editable file to the SHA-256 of the file's text in the bundle.
	Delivered map[string]string `json:"delivered,omitempty"`
	// Bases maps the path of each file that can be merged to the file's text in the bundle. That text is the base of
	// the next three-way merge. Records of release 0.5 lack this field.
	Bases map[string]string `json:"bases,omitempty"`
	// Started lists the units that an installation has started successfully. If such a unit is found stopped later,
	// an administrator is assumed to have stopped it.
	Started []string `json:"started,omitempty"`
	// Outdated lists the systemd units that need a restart, because they may still run with old settings.
	Outdated []string `json:"outdated,omitempty"`
}

func (r record) isFor(b *Bundle) bool {
	return r.Cluster == b.Plan.ID && b.Plan.leadsTo(r.Host, b.Host) && (!r.Retired || b.Retired)
}

// readRecord returns a zero record if the file is missing.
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
