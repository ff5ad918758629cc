package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// An epoch is the period in which one backup process writes to a location. Each epoch has its own directory (B11). The
// directory holds bases and deltas. The directory's name begins with "term":
//
//	term-000002-k3j2m5qa.claim
//	term-000002-k3j2m5qa/delta-000000042.json    the manifest, written last (delta.go)
//	term-000002-k3j2m5qa/delta-000000042-w7xk2ppd-1.part-000001
//	term-000002-k3j2m5qa/base-000000042/         a full backup from the same cut as delta 42
//
// No file is ever written twice or by two processes, so S3 needs no conditional write. A backup process first writes
// a .claim file with a higher number than any that it sees, and then looks for the delta to continue from. After each
// delta it looks for a .claim file with a higher number, and stops if there is one. So the old process writes at most
// one delta that the new process does not see. No later delta links to it, so readers skip it.
var (
	epochName     = regexp.MustCompile(`^term-(\d{6})-[a-z2-7]+$`)
	deltaManifest = regexp.MustCompile(`^delta-(\d{9,18})\.json$`)
	// baseDirectory matches the directory of a full backup. S3 lists a directory's name with a trailing slash.
	baseDirectory = regexp.MustCompile(`^base-(\d{9,18})/?$`)
	anyDeltaFile  = regexp.MustCompile(`^delta-(\d{9,18})[-.]`)
)

const (
	claimSuffix = ".claim"
	maxEpoch    = 999_999
)

func baseName(number uint64) string { return fmt.Sprintf("base-%09d", number) }

func randomLetters() string { return strings.ToLower(rand.Text()[:8]) }

// listEpochs returns the names of a location's epochs, the oldest first.
func listEpochs(ctx context.Context, at Location) ([]string, error) {
	entries, err := at.List(ctx, isEpochEntry)
	return epochsIn(entries), err
}

func isEpochEntry(name string) bool { return epochName.MatchString(epochOf(name)) }

func epochsIn(entries map[string]int64) []string {
	epochs := map[string]bool{}
	for name := range entries {
		epochs[epochOf(name)] = true
	}
	return slices.Sorted(maps.Keys(epochs))
}

// epochOf returns the name of an epoch, which is the directory of one backup process. The argument comes from a
// listing, and names either that directory or the .claim file that reserves it. Both are accepted, so that a backup
// copied without its .claim files can still be restored.
func epochOf(entry string) string {
	return strings.TrimSuffix(strings.TrimSuffix(entry, "/"), claimSuffix)
}

// errSuperseded says that another backup process has taken over the location, so this process must stop writing.
var errSuperseded = errors.New("another follower has taken over")

// claimEpoch takes over a location for this backup process, and returns the name of the process's new directory (its
// epoch). It reserves the name by writing a .claim file with a higher number than all existing ones. Any earlier
// process stops when it sees this file.
func claimEpoch(ctx context.Context, at Location) (string, error) {
	epochs, err := listEpochs(ctx, at)
	if err != nil {
		return "", err
	}
	number := uint64(1)
	if len(epochs) > 0 {
		number += numberIn(epochName, epochs[len(epochs)-1])
	}
	if number > maxEpoch {
		return "", fmt.Errorf("%s has had %d followers: choose another location", at, maxEpoch)
	}
	epoch := fmt.Sprintf("term-%06d-%s", number, randomLetters())
	if err := at.WriteFile(ctx, epoch+claimSuffix, []byte("This file makes the followers of earlier terms stop.\n")); err != nil {
		return "", err
	}
	return epoch, mustBeNewest(ctx, at, epoch)
}

// mustBeNewest checks that the location has no newer epoch than the given one. A newer epoch means that another process
// has taken over, and the error is then errSuperseded.
func mustBeNewest(ctx context.Context, at Location, epoch string) error {
	epochs, err := listEpochs(ctx, at)
	if err == nil && (len(epochs) == 0 || epochs[len(epochs)-1] != epoch) {
		return errSuperseded
	}
	return err
}

// mustOwn is mustBeNewest for the process that writes the epoch. It also needs its claim, without which the location may
// have become that of another backup.
func mustOwn(ctx context.Context, at Location, epoch string) error {
	entries, err := at.List(ctx, isEpochEntry)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(epochsIn(entries), func(other string) bool { return other > epoch }) {
		return errSuperseded
	}
	if _, found := entries[epoch+claimSuffix]; !found {
		return disturbed(at, epoch+claimSuffix, "is missing")
	}
	return nil
}

// numberIn returns the number that the pattern's first group captures in a name, or zero if the pattern does not
// match.
func numberIn(pattern *regexp.Regexp, name string) uint64 {
	found := pattern.FindStringSubmatch(name)
	if found == nil {
		return 0
	}
	// Parsing cannot fail. All patterns capture only digits, and too few of them to overflow.
	n, _ := strconv.ParseUint(found[1], 10, 64)
	return n
}
