package etcd

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"

	"github.com/miruvor/miruvor/internal/level"
)

// entry says how an etcd member with an empty data directory enters a cluster: by bootstrapping a new one, or by
// joining a running one.
type entry struct {
	members []member
	// token is set if the member starts as one of a new cluster's initial members. See [ballot].
	token string
}

// entrant decides whether an etcd member with an empty directory bootstraps a new cluster or joins one (R78).
//
// An empty directory can mean a new cluster or a lost disk, and the flags are the same in both cases. The entrant
// therefore writes nothing until its peers have given one of three answers:
//
//   - Their cluster lists a member at this address that has never started. This process becomes that member.
//   - They already run a cluster. This process joins with a new ID, and replaces any dead member of the same name.
//   - A majority of the members have empty directories, and have found no cluster. They bootstrap a new one.
//
// Peers with empty directories face the same decision, so the entrant answers their questions while it waits.
type entrant struct {
	config Config
	listed []member
	ballot *ballot
}

// enter decides whether a member with an empty directory bootstraps a cluster or joins one. It waits until the member
// can start, or ctx ends.
func (c Config) enter(ctx context.Context, listed []member) (entry, error) {
	if len(c.Join) > 0 {
		members, err := c.join(ctx, c.Join, c.advertised(c.PeerAddr))
		return entry{members: members}, err
	}
	if c.bootstrapsAlone(listed) {
		return entry{listed, rand.Text()}, nil
	}
	e := &entrant{config: c, listed: listed, ballot: newBallot()}
	stop, err := e.answerPeers()
	if err != nil {
		return entry{}, fmt.Errorf("listen on --etcd-peer-addr: %w", err)
	}
	defer stop()
	var found entry
	err = c.await(ctx, func() (err error) {
		found, err = e.try(ctx)
		return err
	})
	return found, err
}

// bootstrapsAlone reports whether this member asks no peer if its directory is empty.
func (c Config) bootstrapsAlone(listed []member) bool {
	return len(c.Join) == 0 && (len(listed) == 1 || c.Alone)
}

// await retries the callback while this member waits for the other etcd members. It returns when the callback
// succeeds, when ctx ends, or on an error that only an administrator can fix.
func (c Config) await(ctx context.Context, try func() error) error {
	nextLog := time.Now().Add(quorumExpectedAfter)
	for pause := firstEntryPause; ; pause = min(pause+firstEntryPause, maxEntryPause) {
		err := try()
		if err == nil || errors.Is(err, ErrTaken) || errors.Is(err, errNotListed) || errors.Is(err, level.ErrBelowFloor) {
			return err
		}
		if c.Waiting != nil {
			c.Waiting(err)
		}
		if time.Now().After(nextLog) {
			c.Log.Warn("this placement driver waits for the others", "cause", err)
			nextLog = time.Now().Add(entryLogInterval)
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return errors.Join(ctx.Err(), err)
		}
	}
}

// answerPeers serves the ballot at this member's peer address. Call the returned function to free the address for etcd.
func (e *entrant) answerPeers() (stop func(), err error) {
	secure, err := e.config.TLS.ServerConfig()
	if err != nil {
		return nil, err
	}
	listener, err := net.Listen("tcp", e.config.PeerAddr)
	if err != nil {
		return nil, err
	}
	if secure != nil {
		listener = tls.NewListener(listener, secure)
	}
	server := &http.Server{
		ReadTimeout: askTimeout,
		ErrorLog:    slog.NewLogLogger(e.config.Log.Handler(), slog.LevelDebug),
		Handler:     e.ballot,
	}
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		// The error is ignored. If serving fails, the other members log that this address does not answer.
		_ = server.Serve(listener)
	}()
	return func() {
		_ = server.Close()
		<-stopped
	}, nil
}

// try asks the other etcd members for their state once, and decides whether this member bootstraps a cluster or joins
// one. If it cannot decide yet, the error says why.
func (e *entrant) try(ctx context.Context) (entry, error) {
	c := e.config
	answers := c.askPeers(ctx, e.listed)
	known := slices.DeleteFunc(slices.Clone(answers), func(a peerAnswer) bool { return a.err != nil })
	if len(known) == 0 {
		return entry{e.listed, e.ballot.token}, e.ballot.count(answers, time.Now(), c.grace)
	}
	e.ballot.abstain()
	if err := checkOneCluster(known); err != nil {
		return entry{}, err
	}
	if !slices.ContainsFunc(known, func(a peerAnswer) bool { return !slices.ContainsFunc(a.members, e.isVacant) }) {
		return e.takeVacancy(ctx, known[0])
	}
	endpoints, err := c.findServing(ctx, known)
	if err != nil {
		return entry{}, err
	}
	if err := e.checkListed(ctx); err != nil {
		return entry{}, err
	}
	members, err := c.join(ctx, endpoints, c.listedAddr(e.listed))
	return entry{members: members}, err
}

// isVacant reports whether the etcd member m is reserved for this process, and has never started. That happens in two
// cases:
//   - The other members bootstrapped the cluster before this process started.
//   - This process added itself earlier, but crashed before starting etcd.
func (e *entrant) isVacant(m *membership.Member) bool {
	return len(m.ClientURLs) == 0 && e.config.hasPlaceOf(m, e.listed)
}

// hasPlaceOf reports whether the etcd member m matches this driver's configuration. It must have the same address,
// and either the same name or no name yet.
func (c Config) hasPlaceOf(m *membership.Member, listed []member) bool {
	return cmp.Or(m.Name, c.Name) == c.Name && slices.Contains(m.PeerURLs, c.url(c.listedAddr(listed)))
}

func (e *entrant) takeVacancy(ctx context.Context, a peerAnswer) (entry, error) {
	urls := types.URLsMap{}
	for _, m := range e.listed {
		urls[m.name] = e.config.urls(m.addr)
	}
	vacant := a.members[slices.IndexFunc(a.members, e.isVacant)]
	if token := e.ballot.tokenOf(a.cluster, vacant.ID, urls); token != "" {
		return entry{e.listed, token}, nil
	}
	var found entry
	for _, m := range a.members {
		name := m.ID.String() // Any name will do for the other members, because etcd matches them by their addresses.
		if m == vacant {
			name = e.config.Name
		}
		found.members = append(found.members, member{name, firstAddr(m.PeerURLs)})
	}
	return found, e.config.checkVersion(ctx, a.addr)
}

var errNotListed = errors.New("--initial-cluster lists this placement driver at another address")

// checkListed checks that the address given for this driver in --initial-cluster really leads to this process. If
// not, the flag is outdated or was copied from another cluster. Joining would then be dangerous, because it could
// evict an unrelated driver that has the same name.
func (e *entrant) checkListed(ctx context.Context) error {
	c := e.config
	at, own := c.listedAddr(e.listed), c.advertised(c.PeerAddr)
	if at == own {
		return nil
	}
	// The address in --initial-cluster is not our own, but may lead here through DNS or NAT. Test it with a request.
	if c.askPeer(ctx, c.url(at)).token == e.ballot.token {
		return nil
	}
	return fmt.Errorf("%w, %s: change its entry to %s=%s", errNotListed, at, c.Name, own)
}

// listedAddr returns this member's peer address according to --initial-cluster. The argument is the parsed value of
// that flag.
func (c Config) listedAddr(listed []member) string {
	return listed[slices.IndexFunc(listed, func(m member) bool { return m.name == c.Name })].addr
}
