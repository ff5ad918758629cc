package etcd

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

// WithShortGrace shortens the waits for silent members.
func (c Config) WithShortGrace() Config {
	c.grace = 200 * time.Millisecond
	return c
}

// AwaitVersion waits as a join does before it adds its member. It asks the member that has this configuration.
func (c Config) AwaitVersion(ctx context.Context) error {
	c.Log = slog.New(slog.DiscardHandler)
	return c.awaitVersion(ctx, c.PeerAddr, 1)
}

// JoinWithoutStart acts as a member that dies between its addition and the start of its etcd.
func (c Config) JoinWithoutStart(ctx context.Context, running Config) error {
	c.Log = slog.New(slog.DiscardHandler)
	_, err := c.join(ctx, []string{running.ClientAddr}, c.PeerAddr)
	return err
}

// VoteFor acts as an entrant that votes for the winner, but never starts etcd.
func (c Config) VoteFor(t *testing.T, winner Config) (stop func() error) {
	listener, err := net.Listen("tcp", c.PeerAddr)
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b := &ballot{token: "z"} // above all random tokens
		b.vote.Store(c.askPeer(r.Context(), c.url(winner.PeerAddr)).token)
		b.ServeHTTP(w, r)
	})}
	go server.Serve(listener)
	return server.Close
}

// AwaitEtcd waits until the etcd of this configuration answers, with or without a quorum.
func (c Config) AwaitEtcd(t *testing.T) {
	waittest.UntilNil(t, "etcd answers", func() error { return c.askPeer(t.Context(), c.url(c.PeerAddr)).err })
}

// TakeLead makes this member etcd's leader.
func (s *Server) TakeLead(t *testing.T) {
	waittest.UntilNil(t, "the member leads", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		return s.etcd.Server.MoveLeader(ctx, s.etcd.Server.Lead(), uint64(s.etcd.Server.MemberID()))
	})
}

// PanicAsOutdated logs what Raft logs on an old directory. The end-to-end tests cause the real panic, after which the
// member cannot be closed.
func (s *Server) PanicAsOutdated() {
	go s.etcd.GetLogger().Panic("tocommit(48) is out of range [lastIndex(20)]")
}

// Versions returns etcd's cluster version and storage version, or empty strings while one is unknown.
func (s *Server) Versions() (cluster, storage string) {
	if c, st := s.etcd.Server.ClusterVersion(), s.etcd.Server.StorageVersion(); c != nil && st != nil {
		return c.String(), st.String()
	}
	return "", ""
}
