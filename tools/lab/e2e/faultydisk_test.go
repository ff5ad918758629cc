package e2e

import (
	"errors"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/miruvor/miruvor/tools/miruchaos/disk"
)

// mountDisk mounts an empty disk on a directory until the test ends. The miruchaos in bin serves it.
func mountDisk(t *testing.T, bin, dir string) *disk.Disk {
	t.Helper()
	d, err := disk.Mount(dir, exec.Command(filepath.Join(bin, "miruchaos"), "serve-disk", dir))
	if errors.Is(err, disk.ErrNoFUSE) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return d
}

// mountFaultyDisk puts the data directory of a store that has not started on a disk of its own.
func (p *process) mountFaultyDisk() *disk.Disk {
	p.t.Helper()
	dir := p.t.TempDir()
	p.dataDir = filepath.Join(dir, "data")
	p.replaceFlag("--data-dir", p.dataDir)
	return mountDisk(p.t, built(p.t, ""), dir)
}

var hungSyncs = disk.Trouble{Calls: disk.Syncs, Hang: true}

// setTrouble replaces the trouble of disks. It ends before the test kills its processes, because one that hangs cannot die.
func setTrouble(t *testing.T, trouble disk.Trouble, disks ...*disk.Disk) {
	t.Helper()
	for _, d := range disks {
		if err := d.SetTrouble(trouble); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { d.SetTrouble(disk.Trouble{}) })
	}
}
