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

// A term is the time for which one follower writes a location, and the directory of its files (B11):
//
//	term-000002-k3j2m5qa.claim
//	term-000002-k3j2m5qa/delta-000000042.json                      written last (delta.go)
//	term-000002-k3j2m5qa/delta-000000042-w7xk2ppd-1.part-000001
//	term-000002-k3j2m5qa/base-000000042/                           a full backup of the same cut
//
// No file is ever written twice, or by two followers, so S3 needs no conditional write. A follower first
// writes a claim above all that it sees, and then looks for the delta to go on from. After each delta it
// looks for a higher claim, and stops if there is one. So only the last delta of a term can be one that its
// successor has missed, and the successor's first delta says whether it has.
var (
	termName      = regexp.MustCompile(`^term-(\d{6})-[a-z2-7]+$`)
	deltaManifest = regexp.MustCompile(`^delta-(\d{9,18})\.json$`)
	// baseDirectory ends with a slash in S3.
	baseDirectory = regexp.MustCompile(`^base-(\d{9,18})/?$`)
	anyDeltaFile  = regexp.MustCompile(`^delta-(\d{9,18})[-.]`)
)

const (
	claimSuffix = ".claim"
	maxTerm     = 999_999
)

func baseName(number uint64) string { return fmt.Sprintf("base-%09d", number) }

func randomLetters() string { return strings.ToLower(rand.Text()[:8]) }

// listTerms returns the terms of a location, the oldest first.
func listTerms(ctx context.Context, at Location) ([]string, error) {
	entries, err := at.List(ctx, func(name string) bool { return termName.MatchString(termOf(name)) })
	terms := map[string]bool{}
	for name := range entries {
		terms[termOf(name)] = true
	}
	return slices.Sorted(maps.Keys(terms)), err
}

// termOf returns the term of a claim or a directory. A copy that lacks the claims thus still restores.
func termOf(entry string) string {
	return strings.TrimSuffix(strings.TrimSuffix(entry, "/"), claimSuffix)
}

// errSuperseded says that another follower has a higher term.
var errSuperseded = errors.New("another follower has taken over")

// claimTerm begins a term above all that it sees.
func claimTerm(ctx context.Context, at Location) (string, error) {
	terms, err := listTerms(ctx, at)
	if err != nil {
		return "", err
	}
	number := uint64(1)
	if len(terms) > 0 {
		number += numberIn(termName, terms[len(terms)-1])
	}
	if number > maxTerm {
		return "", fmt.Errorf("%s has had %d followers: choose another location", at, maxTerm)
	}
	term := fmt.Sprintf("term-%06d-%s", number, randomLetters())
	if err := at.WriteFile(ctx, term+claimSuffix, []byte("This file makes the followers of earlier terms stop.\n")); err != nil {
		return "", err
	}
	return term, mustBeNewest(ctx, at, term)
}

func mustBeNewest(ctx context.Context, at Location, term string) error {
	terms, err := listTerms(ctx, at)
	if err == nil && (len(terms) == 0 || terms[len(terms)-1] != term) {
		return errSuperseded
	}
	return err
}

// numberIn returns the number in a name, or zero if the pattern does not match.
func numberIn(pattern *regexp.Regexp, name string) uint64 {
	found := pattern.FindStringSubmatch(name)
	if found == nil {
		return 0
	}
	n, _ := strconv.ParseUint(found[1], 10, 64) // the patterns bound the digits
	return n
}
