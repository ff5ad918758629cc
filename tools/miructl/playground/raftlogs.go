package playground

import (
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
)

// By default, a playground keeps its Raft logs under /dev/shm, apart from its data directory. The logs stay there
// even if the user deletes the data directory. Two small files, named below, therefore link the two directories to
// each other. A later run uses them to find and remove such leftover logs.

const (
	placeFile = "raft-logs" // placeFile is a file in the data directory. It holds the path of the Raft log directory.
	// ownerFile is a file in the Raft log directory, and holds the path of the playground's data directory. If that
	// data directory no longer exists, the logs can be removed.
	ownerFile = "owner"
)

// raftLogs returns the Raft log directory that belongs to a data directory, and creates it on first use. It is
// normally in /dev/shm. If onDisk is true, or /dev/shm has too little space, it is in the data directory instead,
// which is slower.
func raftLogs(dir string, needBytes uint64, onDisk bool) (string, error) {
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
	if onDisk || !roomy("/dev/shm", needBytes) {
		place = filepath.Join(dir, "raft-logs.d")
	}
	if err := os.MkdirAll(place, 0o700); err != nil {
		return "", fmt.Errorf("create the Raft log directory: %w", err)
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

// sweep removes orphaned Raft log directories. A log directory is orphaned if its data directory was deleted, or now
// refers to a different log directory. Whatever cannot be read is left alone.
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
