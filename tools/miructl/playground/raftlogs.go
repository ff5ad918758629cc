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

// By default, Raft logs are kept below /dev/shm, where they stay after the process has ended. These two files make
// the data directory and its log directory refer to each other, so that logs without a data directory can be found
// and removed.

const (
	placeFile = "raft-logs" // this file in the data directory names the log directory
	ownerFile = "owner"     // this file in the log directory names the data directory
)

// raftLogs returns the Raft log directory that belongs to a data directory. A new log directory is put in /dev/shm.
// If /dev/shm lacks space or disk logs are configured, the log directory is put beside the data instead, which works
// too but is slower.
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
