package console

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/singleflight"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/adminview"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

const (
	// snapshotLife is how long the cluster's state is cached, counted from the end of a fetch. A console page polls
	// one second after its last response, so it never gets the same state twice.
	snapshotLife = 900 * time.Millisecond
	// fetchTimeout bounds one fetch from the placement driver. It leaves time for an attempt at a driver that hangs,
	// and for a second attempt at another driver.
	fetchTimeout = 3 * time.Second
	// rateWindow is the period over which the request rates of shards are averaged. It spans several seconds, because
	// stores report only once a second, and not all at the same moment.
	rateWindow    = 6 * time.Second
	minRateWindow = 2 * time.Second
	// pastOperations is how many finished operations the page lists.
	pastOperations = 20
)

// snapshots fetches the state of the cluster when a console page asks for it and the cached state is too old. All
// pages share one fetch and its encoded bytes, so the placement driver's load does not depend on their number. While
// no page is open, nothing is fetched.
type snapshots struct {
	driver  Driver
	traffic *traffic
	now     func() time.Time

	fetching singleflight.Group
	latest   atomic.Pointer[snapshot]
	counters []countersAt // the samples within rateWindow, oldest first; owned by the running fetch
}

// snapshot is the result of one fetch of the cluster's state. It is immutable.
type snapshot struct {
	at      time.Time
	state   *state // the last state that was fetched successfully, or nil
	encoded compressible
}

type countersAt struct {
	at     time.Time
	served adminview.Served
}

// document is the response to GET cluster.
type document struct {
	NowMs int64 `json:"now_ms"`
	// NoDriver is set if the fetch from the placement driver failed. The field State then has the last known state,
	// if any.
	NoDriver *adminview.Explanation `json:"no_driver,omitempty"`
	State    *state                 `json:"state,omitempty"`
	Traffic  []sample               `json:"traffic"`
}

func (c *Console) cluster(call *call) *kvpb.ErrorDetail {
	s, d := c.snapshots.get()
	if d != nil {
		return d
	}
	return call.send(s.encoded.negotiate(call.r))
}

func (s *snapshots) get() (*snapshot, *kvpb.ErrorDetail) {
	fetched, err, _ := s.fetching.Do("", func() (any, error) {
		if last := s.latest.Load(); last != nil && s.now().Sub(last.at) < snapshotLife {
			return last, nil
		}
		return s.refresh()
	})
	if err != nil {
		return nil, kvpb.Detail(kvpb.Reason_REASON_FAULT, "%v", err)
	}
	return fetched.(*snapshot), nil
}

func (s *snapshots) refresh() (*snapshot, error) {
	var doc document
	answers, err := s.fetch()
	now := s.now()
	if err == nil {
		doc.State = stateOf(answers, s.rates(answers.shards.Shards, now), now)
	} else {
		doc.NoDriver = noDriver(err)
		if last := s.latest.Load(); last != nil {
			doc.State = last.state
		}
	}
	doc.NowMs = now.UnixMilli()
	doc.Traffic = s.traffic.recent()
	encoded, err := json.Marshal(doc)
	if err != nil {
		return nil, fmt.Errorf("encode the state of the cluster: %w", err)
	}
	next := &snapshot{at: now, state: doc.State, encoded: compress(encoded)}
	s.latest.Store(next)
	return next, nil
}

// answers are the placement driver's responses to one fetch.
type answers struct {
	status     *pdpb.ClusterStatusResponse
	stores     *pdpb.ListStoresResponse
	shards     *pdpb.ListShardsResponse
	operations *pdpb.ListOperatorsResponse
}

// fetch asks the placement driver for the state of the cluster. It does not use the context of any one request,
// because several requests may wait for the result.
func (s *snapshots) fetch() (answers, error) {
	ctx, cancel := context.WithTimeout(context.Background(), fetchTimeout)
	defer cancel()
	var a answers
	err := s.driver.Trouble()
	if err != nil {
		// The driver is known to be unreachable. Calls would only wait for their timeout, and log the outage again.
		return a, err
	}
	if a.status, err = s.driver.ClusterStatus(ctx); err != nil {
		return a, err
	}
	var calls errgroup.Group
	calls.Go(func() (err error) {
		a.stores, err = s.driver.ListStores(ctx)
		return err
	})
	calls.Go(func() (err error) {
		a.shards, err = s.driver.ListShards(ctx)
		return err
	})
	calls.Go(func() (err error) {
		a.operations, err = s.driver.ListOperators(ctx, pastOperations)
		if status.Code(err) == codes.Unimplemented { // an old driver, during an upgrade
			a.operations, err = &pdpb.ListOperatorsResponse{}, nil
		}
		return err
	})
	err = calls.Wait()
	return a, err
}

// rates returns the request rates since the oldest fetch within rateWindow. It returns nil if that fetch is less than
// minRateWindow ago.
func (s *snapshots) rates(shards []*pdpb.ShardStatus, now time.Time) *adminview.Hot {
	s.counters = slices.DeleteFunc(s.counters, func(c countersAt) bool { return now.Sub(c.at) > rateWindow })
	served := adminview.ServedOf(shards)
	s.counters = append(s.counters, countersAt{now, served})
	oldest := s.counters[0]
	if now.Sub(oldest.at) < minRateWindow {
		return nil
	}
	hot := adminview.HotOf(oldest.served, served, now.Sub(oldest.at))
	return &hot
}

func noDriver(err error) *adminview.Explanation {
	return &adminview.Explanation{
		Issue: adminview.Issue{
			What: "no leading placement driver responds to this router",
			Todo: "start the placement drivers, or restore the connection to them; a majority of them must run",
		},
		Cause:   err.Error(),
		Clients: "Reads and writes continue with the routes and users that routers have. Nothing is repaired or moved meanwhile.",
	}
}
