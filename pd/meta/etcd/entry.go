package etcd

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
	"go.uber.org/zap"
)

// willingHeader is the HTTP header with which a starting driver tells the other drivers whether it is ready to
// bootstrap a new etcd cluster. Its value is "true" or "false".
const willingHeader = "X-Miruvor-Bootstrap"

// entry says how an etcd member with an empty data directory enters a cluster: by bootstrapping a new one, or by
// joining a running one.
type entry struct {
	members []member
	// existing is set if the member joins a running cluster, instead of starting as one of the initial members. It
	// corresponds to etcd's --initial-cluster-state=existing.
	existing bool
}

// entrant decides whether an etcd member with an empty directory bootstraps a new cluster or joins one (R78).
//
// An empty directory can mean a new cluster or a lost disk, and the flags are the same in both cases. Bootstrapping
// after the loss of a disk cannot be undone. It derives the member's ID from its address. The process would thus
// either reuse an ID whose votes it has forgotten, or never find the other members. The entrant therefore writes
// nothing until its peers have given one of three answers:
//
//   - Their cluster lists a member at this address that has never started. This process becomes that member.
//   - They already run a cluster. This process joins with a new ID, and replaces any dead member of the same name.
//   - A majority of the members have empty directories, and have found no cluster. This process bootstraps a new one.
//
// Peers with empty directories face the same decision, so the entrant answers their questions while it waits.
type entrant struct {
	config Config
	listed []member
	// willing is set while this process tells its peers that it is ready to bootstrap a cluster.
	willing atomic.Bool
	// majoritySince is when the peers that are ready to bootstrap became a majority. It is zero while they are not a
	// majority.
	majoritySince time.Time
}

// enter decides whether a member with an empty directory bootstraps a cluster or joins one. It waits until the member
// can start, or ctx ends.
func (c Config) enter(ctx context.Context, listed []member) (entry, error) {
	if len(c.Join) > 0 {
		members, err := c.join(ctx, c.Join, c.advertised(c.PeerAddr))
		return entry{members, true}, err
	}
	if len(listed) == 1 || c.Alone {
		return entry{members: listed}, nil
	}
	e := &entrant{config: c, listed: listed}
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

// await retries the callback while this member waits for the other etcd members. It returns when the callback
// succeeds, when ctx ends, or on an error that only an administrator can fix.
func (c Config) await(ctx context.Context, try func() error) error {
	nextLog := time.Now().Add(quorumExpectedAfter)
	for pause := firstEntryPause; ; pause = min(pause+firstEntryPause, maxEntryPause) {
		err := try()
		if err == nil || errors.Is(err, ErrTaken) || errors.Is(err, errNotListed) {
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

// answerPeers listens on this member's peer address, and tells the other members whether this one is ready to
// bootstrap a cluster. Call the returned function to free the address for etcd.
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
		Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set(willingHeader, strconv.FormatBool(e.willing.Load()))
			http.Error(w, "this placement driver is not a member yet", http.StatusServiceUnavailable)
		}),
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
	e.willing.Store(len(known) == 0)
	if len(known) == 0 {
		return entry{members: e.listed}, e.checkMajority(answers, time.Now())
	}
	e.majoritySince = time.Time{}
	if !slices.ContainsFunc(known, func(a peerAnswer) bool { return !slices.ContainsFunc(a.members, e.isVacant) }) {
		return e.takeVacancy(known[0]), nil
	}
	endpoints, err := c.findServing(ctx, known)
	if err != nil {
		return entry{}, err
	}
	if err := c.checkListed(ctx, e.listed); err != nil {
		return entry{}, err
	}
	members, err := c.join(ctx, endpoints, c.listedAddr(e.listed))
	return entry{members, true}, err
}

// checkMajority fails unless enough peers are ready to bootstrap a new etcd cluster. If a majority is ready but some
// peer is silent, it first gives that peer time to answer. The silent peer may already run a cluster, and the others
// should then join it instead.
func (e *entrant) checkMajority(answers []peerAnswer, now time.Time) error {
	var missing []string
	for _, a := range answers {
		if !a.willing {
			missing = append(missing, fmt.Sprintf("%s (%v)", a.addr, a.err))
		}
	}
	switch {
	case len(missing) == 0:
		return nil
	case 2*len(missing) >= len(e.listed):
		e.majoritySince = time.Time{}
	case e.majoritySince.IsZero():
		e.majoritySince = now
	case now.Sub(e.majoritySince) >= e.config.grace:
		return nil
	}
	return fmt.Errorf("no quorum of placement drivers answers: start those at %s, or correct --initial-cluster", strings.Join(missing, " and "))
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

func (e *entrant) takeVacancy(a peerAnswer) entry {
	urls := types.URLsMap{}
	for _, m := range e.listed {
		urls[m.name] = e.config.urls(m.addr)
	}
	vacant := a.members[slices.IndexFunc(a.members, e.isVacant)]
	initial, err := membership.NewClusterFromURLsMap(zap.NewNop(), clusterToken, urls)
	if err == nil && initial.ID().String() == a.cluster && initial.Member(vacant.ID) != nil {
		return entry{members: e.listed}
	}
	found := entry{existing: true}
	for _, m := range a.members {
		name := m.ID.String() // Any name will do for the other members, because etcd matches them by their addresses.
		if m == vacant {
			name = e.config.Name
		}
		found.members = append(found.members, member{name, firstAddr(m.PeerURLs)})
	}
	return found
}

var errNotListed = errors.New("--initial-cluster lists this placement driver at another address")

// checkListed checks that the address given for this driver in --initial-cluster really leads to this process. If
// not, the flag is outdated or was copied from another cluster. Joining would then be dangerous, because it could
// evict an unrelated driver that has the same name.
func (c Config) checkListed(ctx context.Context, listed []member) error {
	at, own := c.listedAddr(listed), c.advertised(c.PeerAddr)
	if at == own {
		return nil
	}
	// The address in --initial-cluster is not our own, but may lead here through DNS or NAT. Test it with a request.
	// Accept it if the answer has willingHeader, because only a starting driver sends that header.
	if header, _, _ := c.get(ctx, c.url(at)); header.Get(willingHeader) != "" {
		return nil
	}
	return fmt.Errorf("%w, %s: change its entry to %s=%s", errNotListed, at, c.Name, own)
}

// listedAddr returns this member's peer address according to --initial-cluster. The argument is the parsed value of
// that flag.
func (c Config) listedAddr(listed []member) string {
	return listed[slices.IndexFunc(listed, func(m member) bool { return m.name == c.Name })].addr
}
