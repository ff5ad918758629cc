package bundle

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/disk/durable"
	"github.com/miruvor/miruvor/internal/process/flagconfig"
	"github.com/miruvor/miruvor/tools/miructl/yamledit"
)

// Handover is what a machine takes over from the running cluster when it first gets a daemon or the backup. It never
// changes a configuration that the machine already has.
//
// It is observed, not planned, so it has a file of its own and adds no revision. A release that does not know it can
// still read the directory and the bundles.
type Handover struct {
	// Settings holds what most daemons of each kind run with, by their section of miruvor.yaml.
	Settings map[string]flagconfig.Settings `json:"settings,omitempty"`
	// BackupFlags are those of handedOverFlags that the backup process has, each as --NAME=VALUE.
	BackupFlags []string `json:"backup_flags,omitempty"`
	// ExistingBackup is a directory in which a machine must find a backup before it starts the backup process.
	ExistingBackup string `json:"existing_backup,omitempty"`
}

// handedOverFlags lacks --keep, because the retention belongs to the backup's location, and the flags that name a
// file, which another machine may not have.
var handedOverFlags = []string{"--every", "--base-every", "--rate", "--exclude-namespace"}

// UpdateHandover changes the [Handover] for the bundles that are written afterwards.
func (d Dir) UpdateHandover(change func(*Handover)) error {
	held, err := lock(string(d))
	if err != nil {
		return err
	}
	defer held.Close()
	h, err := d.handover()
	if err != nil {
		return err
	}
	if h.Settings == nil {
		h.Settings = map[string]flagconfig.Settings{}
	}
	change(&h)
	if err := h.validate(); err != nil {
		return err
	}
	return durable.WriteFile(d.handoverFile(), jsonOf(h), 0o600)
}

func (d Dir) handover() (h Handover, err error) {
	text, err := os.ReadFile(d.handoverFile())
	if errors.Is(err, fs.ErrNotExist) {
		return h, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &h)
	}
	if err := cmp.Or(err, h.validate()); err != nil {
		return h, fmt.Errorf("%s: %w; remove the file, which the next change of the machines writes again", d.handoverFile(), err)
	}
	return h, nil
}

func (d Dir) handoverFile() string { return d.path("handover.json") }

func (h *Handover) validate() error {
	for _, settings := range h.Settings {
		for name, value := range settings {
			if !flagconfig.CanCopy(name, value) {
				return fmt.Errorf("the setting %q cannot be copied to another machine", name)
			}
		}
	}
	for _, flag := range h.BackupFlags {
		if !isHandedOver(flag) {
			return fmt.Errorf("the backup's flag %q cannot be copied to another machine", flag)
		}
	}
	return nil
}

func isHandedOver(flag string) bool {
	return slices.Contains(handedOverFlags, nameOf(flag)) && !systemdSyntax.MatchString(flag)
}

// backupFlags returns this machine's value for Handover.BackupFlags, or nil if it has no backup.env.
func (t *Target) backupFlags() []string {
	text, _ := t.read(backupEnvFile)
	if text == "" {
		return nil
	}
	flags := []string{}
	for _, written := range parseBackupEnv(text).otherFlags {
		name, value, _ := strings.Cut(strings.Replace(written, " ", "=", 1), "=")
		if flag := name + "=" + unquote(value); isHandedOver(flag) {
			flags = append(flags, flag)
		}
	}
	return flags
}

// withBackupFlags adds the flags to a generated backup.env. Later installations keep them as an administrator's edit.
func (h *Handover) withBackupFlags(generated string) string {
	command, variables, _ := strings.Cut(generated, "\n")
	return strings.Join(append([]string{command}, h.BackupFlags...), " ") + "\n" + variables
}

// copySettings writes the settings of the daemons' peers into newly generated sections of miruvor.yaml.
func (in *installation) copySettings(config *yamledit.File, daemons ...string) {
	for _, daemon := range daemons {
		section, settings := config.Section(daemon), in.bundle.Handover.Settings[daemon]
		if len(section.Keys()) == 0 {
			continue
		}
		for _, name := range slices.Sorted(maps.Keys(settings)) {
			value, generated := settings[name], cmp.Or(section.Text(name), config.Text(name))
			if flagconfig.IsPort(name) {
				generated = cmp.Or(generated, "off")
				if port, own := strings.CutPrefix(value, ":"); own {
					value = net.JoinHostPort(in.listenAddress(), port)
				}
			}
			if value != generated && !in.bundle.Plan.overrules(name, value) {
				section.Set(name, value)
				in.result.Copied = append(in.result.Copied, daemon+"."+name)
			}
		}
	}
}
