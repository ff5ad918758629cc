package console

import (
	"context"
	"encoding/json"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/miruvor/miruvor/internal/adminview"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// eventList fetches and caches the cluster's events. All browsers share one fetch and its encoded result.
type eventList struct {
	fetching singleflight.Group
	latest   atomic.Pointer[listedEvents]
}

// listedEvents is the result of one fetch of the events. It is immutable.
type listedEvents struct {
	at      time.Time
	encoded compressible
	err     error
}

func (c *Console) events(call *call) *kvpb.ErrorDetail {
	list := &c.eventList
	fetched, _, _ := list.fetching.Do("", func() (any, error) {
		if last := list.latest.Load(); last != nil && c.config.Now().Sub(last.at) < stateLife {
			return last, nil
		}
		encoded, err := c.fetchEvents()
		next := &listedEvents{c.config.Now(), encoded, err}
		list.latest.Store(next)
		return next, nil
	})
	listed := fetched.(*listedEvents)
	if listed.err != nil {
		return kvpb.Detail(kvpb.Reason_REASON_NOT_READY, "new events are unknown while no leading placement driver responds")
	}
	return call.send(listed.encoded.negotiate(call.r))
}

func (c *Console) fetchEvents() (compressible, error) {
	if err := c.config.Driver.Trouble(); err != nil {
		return compressible{}, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), fetchTimeout)
	defer cancel()
	response, err := c.config.Driver.ListEvents(ctx)
	if err != nil {
		return compressible{}, err
	}
	encoded, err := json.Marshal(adminview.EventsOf(response))
	return compress(encoded), err
}
