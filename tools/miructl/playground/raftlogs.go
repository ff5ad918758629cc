package playground

import (
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/miruvor/miruvor/internal/diskspace"
)

// The stores keep their Raft logs in memory that outlives a process, below
// /dev/shm. A data directory names its place there, and the place names the
// data directory, so that what belongs to a directory that is gone can be
// swept away.

const (
	placeFile = "raft-logs" // in the data directory: where the logs lie
	ownerFile = "owner"     // beside the logs: whose they are
)

// raftLogs returns where the stores of a data directory keep their logs. It
// chooses a place for a new one: in memory if there is room and no disk is asked
// for, else beside the data, which is slower and as good for everything but speed.
func raftLogs(dir string, stores int, onDisk bool) (string, error) {
	known, err := os.ReadFile(filepath.Join(dir, placeFile))
	if err == nil {
		return strings.TrimSpace(string(known)), nil
	}
	if !os.IsNotExist(err) {
		return "", err
	}
	memory := filepath.Join("/dev/shm", fmt.Sprintf("miruvor-%d", os.Getuid()))
	sweep(memory)
	place := filepath.Join(memory, "playground-"+randomName())
	if onDisk || !roomy("/dev/shm", uint64(stores)*logStartBytes) {
		place = filepath.Join(dir, "raft-logs.d")
	}
	if err := os.MkdirAll(place, 0o700); err != nil {
		return "", fmt.Errorf("make a place for the Raft logs: %w", err)
	}
	if err := os.WriteFile(filepath.Join(place, ownerFile), []byte(dir+"\n"), 0o600); err != nil {
		return "", err
	}
	return place, os.WriteFile(filepath.Join(dir, placeFile), []byte(place+"\n"), 0o644)
}

func roomy(mount string, need uint64) bool {
	space, err := diskspace.Of(mount)
	return err == nil && !space.Below(need)
}

// sweep removes the logs of data directories that were deleted or that name
// another place by now. Whatever cannot be read is left alone.
func sweep(memory string) {
	places, _ := filepath.Glob(filepath.Join(memory, "playground-*"))
	for _, place := range places {
		owner, err := os.ReadFile(filepath.Join(place, ownerFile))
		if err != nil {
			continue
		}
		named, err := os.ReadFile(filepath.Join(strings.TrimSpace(string(owner)), placeFile))
		if os.IsNotExist(err) || err == nil && strings.TrimSpace(string(named)) != place {
			_ = os.RemoveAll(place)
		}
	}
}

func randomName() string {
	var b [6]byte
	_, _ = rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}
