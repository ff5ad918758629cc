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

// By default, a playground keeps its Raft logs under /dev/shm. So the logs are left behind if the user deletes the
// data directory. To let a later run remove such logs, each of the two directories has a file with the path of the
// other.

const (
	placeFile = "raft-logs" // placeFile is a file in the data directory. It holds the path of the Raft log directory.
	// ownerFile is a file in the Raft log directory, and holds the path of the playground's data directory. If that
	// data directory no longer exists, the logs can be removed.
	ownerFile = "owner"
)

// raftLogs returns the Raft log directory for the data directory "dir", and creates it on first use. The logs
// normally go to /dev/shm, which is faster than a disk. They go into the data directory if onDisk is true, or if
// /dev/shm has too little space.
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

// sweep removes the Raft log directories that no playground uses any more. Each log directory names its playground's
// data directory. The logs are removed if that data directory is gone, or has switched to other logs. After a read
// error, the logs are kept.
func sweep(memory string) {
	places, _ := filepath.Glob(filepath.Join(memory, "playground-*"))
	for _, place := range places {
		owner, err := os.ReadFile(filepath.Join(place, ownerFile))
		if err != nil {
			continue
		}
		named, err := os.ReadFile(filepath.Join(strings.TrimSpace(string(owner)), placeFile))
		if os.IsNotExist(err) || (err == nil && strings.TrimSpace(string(named)) != place) {
			_ = os.RemoveAll(place)
		}
	}
}

func randomName() string {
	var b [6]byte
	_, _ = rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}
