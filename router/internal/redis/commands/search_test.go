package commands_test

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

func TestAGeoSearchWaitsInNoQueue(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		blocked, open := make(chan struct{}), make(chan struct{})
		_, addr := resptest.Serve(t, resptest.Intercept(resptest.NewStore(), func(r *kvpb.Request) *kvpb.Response {
			if string(r.GetGet().GetKey()) == "{t}gate" {
				close(blocked)
				<-open
			}
			return nil
		}), nil)
		defer close(open)
		c := redistest.Dial(t, addr)
		const search = "geosearch {t}g frommember a byradius 200 km desc withdist count 1"
		resptest.Exchange(t, c, "geoadd {t}g 13.361389 38.115556 a 15.087269 37.502669 b; "+search, ":2 *1 *2 b 166.2742")
		redistest.Dial(t, addr).Send(resptest.Commands("eval return(1) 1 {t}gate"))
		<-blocked
		resptest.Exchange(t, c, search+"; "+search, "*1 *2 b 166.2742 *1 *2 b 166.2742")
	})
}

func TestALimitOrAFilterSavesReads(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		store := resptest.NewStore()
		var received atomic.Int64
		c := resptest.Dial(t, resptest.Intercept(store, func(r *kvpb.Request) *kvpb.Response {
			response := store.Do(r)
			received.Add(int64(response.SizeVT()))
			return response
		}), nil)
		members := resptest.Numbered("some-member-", 3000)
		resptest.Run(c, "sadd s "+members+"; rpush l "+members+"; zadd z "+resptest.Numbered("1 some-member-", 3000))
		resptest.Run(c, "hset h a 1 b "+strings.Repeat("v", 1<<20))
		for command, want := range map[string]string{
			"sintercard 2 s s limit 1": ":1", "zintercard 2 z s limit 1": ":1", "sort l by nosort limit 5 1": "*1 some-member-5",
			"hscan h 0 novalues": "*2 0 *2 a b", "hscan h 0 match a*": "*2 0 *2 a 1",
		} {
			received.Store(0)
			resptest.Exchange(t, c, command, want)
			if n := received.Load(); n > 16<<10 {
				t.Errorf("%s has read %d bytes", command, n)
			}
		}
		resptest.Run(c, "sadd t some-member-7 some-member-2999 "+resptest.Numbered("other", 3000))
		resptest.Exchange(t, c, "sintercard 2 s t limit 3; zintercard 2 z t limit 3", ":2 :2")
	})
}

func TestZScanTakesNoScores(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), nil)
	resptest.Exchange(t, c, "zadd z 1 a 2 b; zscan z 0 NOSCORES; zscan z 0 noscores match b; scan 0 noscores", ":2 *2 0 *2 a b *2 0 *1 b -ERR")
}
