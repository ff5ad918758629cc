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

// An epoch is the time in which one backup process writes a location. Each epoch has a directory of its own (B11),
// whose stored name begins with "term":
//
//	term-000002-k3j2m5qa.claim
//	term-000002-k3j2m5qa/delta-000000042.json                      written last (delta.go)
//	term-000002-k3j2m5qa/delta-000000042-w7xk2ppd-1.part-000001
//	term-000002-k3j2m5qa/base-000000042/                           a full backup of the same cut
//
// No file is ever written twice or by two processes, so S3 needs no conditional write. A backup process first writes
// a claim with a higher number than any that it sees, and then looks for the delta to continue from. After each delta
// it looks for a higher claim, and stops if there is one. A successor can therefore miss only the last delta of an
// epoch, and the link in the successor's first delta shows whether it has.
var (
	epochName     = regexp.MustCompile(`^term-(\d{6})-[a-z2-7]+$`)
	deltaManifest = regexp.MustCompile(`^delta-(\d{9,18})\.json$`)
	// baseDirectory matches the directory of a base, whose listed name ends with a slash in S3.
	baseDirectory = regexp.MustCompile(`^base-(\d{9,18})/?$`)
	anyDeltaFile  = regexp.MustCompile(`^delta-(\d{9,18})[-.]`)
)

const (
	claimSuffix = ".claim"
	maxEpoch    = 999_999
)

func baseName(number uint64) string { return fmt.Sprintf("base-%09d", number) }

func randomLetters() string { return strings.ToLower(rand.Text()[:8]) }

// listEpochs returns the names of a location's epochs, the oldest first. An epoch is the time in which one backup
// process writes there.
func listEpochs(ctx context.Context, at Location) ([]string, error) {
	entries, err := at.List(ctx, func(name string) bool { return epochName.MatchString(epochOf(name)) })
	epochs := map[string]bool{}
	for name := range entries {
		epochs[epochOf(name)] = true
	}
	return slices.Sorted(maps.Keys(epochs)), err
}

// epochOf returns the name of the backup epoch to which a listed .claim file or directory belongs. Directories count
// too, so that a copy of the location without the .claim files can still be restored.
func epochOf(entry string) string {
	return strings.TrimSuffix(strings.TrimSuffix(entry, "/"), claimSuffix)
}

// errSuperseded says that another backup process has taken over the location, with a higher epoch number.
var errSuperseded = errors.New("another follower has taken over")

// claimEpoch takes a location over for this backup process. It writes the .claim file of a new epoch, whose number is
// higher than that of any listed epoch, and returns the epoch's name.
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

// mustBeNewest fails with errSuperseded unless the epoch is the location's newest.
func mustBeNewest(ctx context.Context, at Location, epoch string) error {
	epochs, err := listEpochs(ctx, at)
	if err == nil && (len(epochs) == 0 || epochs[len(epochs)-1] != epoch) {
		return errSuperseded
	}
	return err
}

// numberIn returns the number that the pattern's first group captures in a name, or zero if the pattern does not
// match.
func numberIn(pattern *regexp.Regexp, name string) uint64 {
	found := pattern.FindStringSubmatch(name)
	if found == nil {
		return 0
	}
	n, _ := strconv.ParseUint(found[1], 10, 64) // the patterns bound the digits
	return n
}
