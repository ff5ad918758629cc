package spread

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/admin"
)

// routers holds the job's client. It uses all routers until a call fails, and then one at a time. A router that is cut
// off from the placement driver can have old routes, and would otherwise fail some call of every round.
type routers struct {
	current   atomic.Pointer[client.Client]
	known     []string
	rotation  int
	releasing sync.WaitGroup
}

// kv may be called by any goroutine.
func (r *routers) kv() *client.Client { return r.current.Load() }

// useNextRouter keeps the present client if that router does not answer.
func (r *routers) useNextRouter(ctx context.Context, cluster *admin.Cluster) {
	if _, found, err := cluster.FindRouters(ctx); err == nil {
		r.known = slices.Sorted(slices.Values(found))
	}
	if len(r.known) == 0 {
		return
	}
	r.rotation++
	if kv, err := cluster.OpenKV(ctx, r.known[r.rotation%len(r.known)]); err == nil {
		r.disconnect()
		r.current.Store(kv)
	}
}

// release works in the background, because clients may be waiting. If it fails, the cut expires by itself.
func (r *routers) release(ctx context.Context, cut client.Cut) {
	r.releasing.Go(func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
		defer cancel()
		_ = r.kv().ReleaseCut(ctx, cut.Token)
	})
}

func (r *routers) disconnect() {
	r.releasing.Wait()
	_ = r.kv().Close()
}
