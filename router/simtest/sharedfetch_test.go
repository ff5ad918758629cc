package simtest

import (
	"math/rand/v2"
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/routertest"
)

// stringKeys are the keys outside the namespace that GET can read. Those of one tag stay in one shard after any split.
var stringKeys = slices.DeleteFunc(slices.Clone(spreadKeys), func(key string) bool { return kindOf(key) == list })

// sharesGets reports whether the clients send pipelines of GETs, and the routers join those into fetches. That is so
// in the seeds without a namespace, unless pipelines are ordered, which would turn the GETs into transactions.
func (w *world) sharesGets() bool {
	return w.seed%3 != 2 && w.pipelines() == resp.PipelinesConcurrent
}

// getsOf returns a function that draws a GET of each key in turn.
func getsOf(keys []string) func(*rand.Rand, string) *call {
	return func(_ *rand.Rand, token string) *call {
		c := single(access{key: keys[0]})
		c.token, keys = token, keys[1:]
		return c
	}
}

// countSharedFetch records how a request has ended, if it is a shared fetch. A lost one has no response.
func (w *world) countSharedFetch(r *kvpb.Request, response *kvpb.Response) {
	switch d := response.GetError(); {
	case !routertest.IsSharedFetch(r.GetFetch()):
	case response == nil:
		w.count("shared fetch: lost")
	case d == nil:
		w.count("shared fetch: answered")
	case d.Lock != nil:
		w.count("shared fetch: met a lock")
	case d.Reason == kvpb.Reason_REASON_EPOCH_STALE:
		w.count("shared fetch: met a split")
	default:
		w.count("shared fetch: refused")
	}
}
