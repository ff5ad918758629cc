package etcd

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
	"go.etcd.io/etcd/server/v3/storage/datadir"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.uber.org/zap"

	"github.com/miruvor/miruvor/internal/disk/durable"
)

// An [entrant] sends its token and its vote in these HTTP headers. Releases that bootstrap with a constant token
// expect another header, so they never count this process towards their majority.
const (
	tokenHeader = "X-Miruvor-Bootstrap-Token"
	voteHeader  = "X-Miruvor-Bootstrap-Vote"
)

// ballot chooses the token of a new etcd cluster (R88).
//
// etcd derives the IDs of a cluster and its first members from their addresses and a token, and exchanges Raft
// messages with any process that has the same IDs. A token must therefore never be used twice: a survivor of the
// first cluster would mix its log with that of the second.
//
//  1. Each [entrant] draws a random token. While it finds no cluster, it votes for the lowest token of the voters.
//  2. The entrant whose token has enough votes starts etcd.
//  3. The others find that cluster, recognise its token by the cluster's ID, and start with it too.
//
// The votes only make it likely that there is one winner. Raft ensures that at most one cluster serves, because each
// needs a majority of the same list. A member whose cluster elects no leader starts over.
type ballot struct {
	token string
	// vote is a string, which is empty while this process does not vote. The HTTP handler reads it.
	vote atomic.Value
	// tokens holds the latest token of each peer, by address.
	tokens map[string]string
	// majoritySince is when this process's token gained a majority, or zero while it has none.
	majoritySince time.Time
}

func newBallot() *ballot {
	b := &ballot{token: rand.Text(), tokens: map[string]string{}}
	b.abstain()
	return b
}

func (b *ballot) abstain() {
	b.vote.Store("")
	b.majoritySince = time.Time{}
}

// ServeHTTP answers the other entrants.
func (b *ballot) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set(tokenHeader, b.token)
	w.Header().Set(voteHeader, b.vote.Load().(string))
	http.Error(w, "this placement driver is not a member yet", http.StatusServiceUnavailable)
}

// count votes, and fails unless this process has won. That takes all votes, or a majority that lasts for the grace
// period: a silent peer may be restarting with a cluster that the others should join.
func (b *ballot) count(answers []peerAnswer, now time.Time, grace time.Duration) error {
	lowest, votes := b.token, 1
	var silent []string
	for _, a := range answers {
		if a.vote == "" {
			silent = append(silent, fmt.Sprintf("%s (%v)", a.addr, a.err))
			continue
		}
		b.tokens[a.addr] = a.token
		lowest = min(lowest, a.token)
		if a.vote == b.token {
			votes++
		}
	}
	b.vote.Store(lowest)
	switch listed := len(answers) + 1; {
	case lowest != b.token || 2*votes <= listed:
		b.majoritySince = time.Time{}
	case votes == listed:
		return nil
	case b.majoritySince.IsZero():
		b.majoritySince = now
	case now.Sub(b.majoritySince) >= grace:
		return nil
	}
	if len(silent) == 0 {
		return errors.New("the placement drivers are choosing the one that creates their cluster: if this lasts, check that each can reach the others")
	}
	return fmt.Errorf("no quorum of placement drivers answers: start those at %s with this release, or correct --initial-cluster", strings.Join(silent, " and "))
}

// tokenOf returns the token from which etcd derives the given IDs, or "" if no peer has shown it.
func (b *ballot) tokenOf(cluster string, member types.ID, urls types.URLsMap) string {
	for _, token := range b.tokens {
		initial, err := membership.NewClusterFromURLsMap(zap.NewNop(), token, urls)
		if err == nil && initial.ID().String() == cluster && initial.Member(member) != nil {
			return token
		}
	}
	return ""
}

// awaitFirstLeader reports whether a new cluster elects a leader in time. It cannot if the other voters have crashed
// and forgotten its token.
func awaitFirstLeader(ctx context.Context, e *embed.Etcd) bool {
	select {
	case <-e.Server.ReadyNotify():
		return true
	case <-time.After(firstElectionTimeout):
	case <-ctx.Done():
	}
	return e.Server.Leader() != 0
}

// discardUnused empties the directory if its member has never taken part in an election. Such a member has neither
// data nor a vote to remember, and the others may have bootstrapped with another token since.
func (c Config) discardUnused() error {
	trash := filepath.Join(c.Dir, "member.unused")
	if err := os.RemoveAll(trash); err != nil || !c.isUnused() {
		return err
	}
	// Rename first, so that a crash leaves no log without its database.
	if err := os.Rename(datadir.ToMemberDir(c.Dir), trash); err != nil {
		return err
	}
	return errors.Join(durable.MkdirAll(datadir.ToSnapDir(c.Dir), 0o700), os.RemoveAll(trash))
}

func (c Config) isUnused() bool {
	if self, _, err := readMembers(c.Dir); self != nil || err != nil {
		return false
	}
	if keys, err := readKeys(c.Dir); len(keys) > 0 || err != nil {
		return false
	}
	// A bootstrap writes the list of members in term 1, so the first election has term 2.
	state, err := wal.Verify(zap.NewNop(), datadir.ToWALDir(c.Dir), &walpb.Snapshot{})
	return err == nil && state.GetTerm() <= 1
}
