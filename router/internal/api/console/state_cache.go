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

	"github.com/miruvor/miruvor/internal/adminview"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

const (
	// stateLife is how long the cluster's state is cached after it was fetched. A browser polls once a second.
	// This value is slightly shorter, so that each poll gets a newer state.
	stateLife = 900 * time.Millisecond
	// fetchTimeout bounds one fetch from the placement driver. If the first driver does not respond, this timeout
	// still leaves time to ask a second driver.
	fetchTimeout = 3 * time.Second
	// rateWindow is the period over which the request rates of shards are averaged. It spans several seconds, because
	// stores report only once a second, and not all at the same moment.
	rateWindow    = 6 * time.Second
	minRateWindow = 2 * time.Second
	// pastOperations is how many finished operations the console lists.
	pastOperations = 20
)

// stateCache caches the state of the cluster for the web console. It fetches the state only when a browser asks for it
// and the cached state is too old. All browsers share one fetch and its encoded result, so more browsers add no load
// on the placement driver.
type stateCache struct {
	driver  Driver
	traffic *traffic
	now     func() time.Time

	fetching singleflight.Group
	latest   atomic.Pointer[cachedState]
	// counters holds samples of the shards' request counts over the last rateWindow, oldest first. Each fetch of the
	// cluster's state adds one sample. Only the goroutine that is fetching may use this field.
	counters []countersAt
}

// cachedState is the result of one fetch of the cluster's state. It is immutable.
type cachedState struct {
	at      time.Time
	state   *state // the last state that was fetched successfully, or nil
	encoded compressible
}

type countersAt struct {
	at     time.Time
	served adminview.Served
}

// document is the JSON response to GET /console/api/cluster: the cluster's state, and this router's recent traffic.
type document struct {
	NowMs int64 `json:"now_ms"`
	// NoDriver is set if the fetch from the placement driver failed. The field State then has the last known state,
	// if any.
	NoDriver *adminview.Explanation `json:"no_driver,omitempty"`
	State    *state                 `json:"state,omitempty"`
	Traffic  []sample               `json:"traffic"`
}

func (c *Console) cluster(call *call) *kvpb.ErrorDetail {
	s, d := c.stateCache.get()
	if d != nil {
		return d
	}
	return call.send(s.encoded.negotiate(call.r))
}

func (s *stateCache) get() (*cachedState, *kvpb.ErrorDetail) {
	fetched, err, _ := s.fetching.Do("", func() (any, error) {
		if last := s.latest.Load(); last != nil && s.now().Sub(last.at) < stateLife {
			return last, nil
		}
		return s.refresh()
	})
	if err != nil {
		return nil, kvpb.Detail(kvpb.Reason_REASON_FAULT, "%v", err)
	}
	return fetched.(*cachedState), nil
}

func (s *stateCache) refresh() (*cachedState, error) {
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
	next := &cachedState{at: now, state: doc.State, encoded: compress(encoded)}
	s.latest.Store(next)
	return next, nil
}

// answers bundles four responses of the placement driver. The web console builds its overview of the cluster from
// them.
type answers struct {
	status     *pdpb.ClusterStatusResponse
	stores     *pdpb.ListStoresResponse
	shards     *pdpb.ListShardsResponse
	operations *pdpb.ListOperatorsResponse
}

// fetch asks the placement driver for the state of the cluster. Several HTTP requests may share the result. So fetch
// uses its own context, and one canceled request cannot make the others fail.
func (s *stateCache) fetch() (answers, error) {
	ctx, cancel := context.WithTimeout(context.Background(), fetchTimeout)
	defer cancel()
	var a answers
	err := s.driver.Trouble()
	if err != nil {
		// Fail at once, because the driver is already known to be unreachable. The calls below would only time out,
		// and log the outage again.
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
		return err
	})
	err = calls.Wait()
	return a, err
}

// rates returns the shards' request rates. It saves the current request counts as a sample, and compares them with
// the oldest sample within rateWindow. It returns nil if the two samples are less than minRateWindow apart.
func (s *stateCache) rates(shards []*pdpb.ShardStatus, now time.Time) *adminview.Hot {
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
