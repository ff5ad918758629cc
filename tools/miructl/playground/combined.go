package playground

import (
	"context"
	"net/http"
	"path/filepath"
	"slices"

	"github.com/miruvor/miruvor/tools/internal/launch"
)

// combine puts a router into each store's process. The first router uses the playground's usual router ports. The
// port numbers of each further router come right after those of its store.
func (p *plan) combine(c Config, ports *planner) {
	// Make the placement driver create a new cluster with a temporary random password. The real password can be set
	// only after the stores have joined. But the routers start together with the stores, and must not serve without a
	// password in between.
	if c.AdminPassword != "" {
		p.pd.spec.Args = append(p.pd.spec.Args, "--admin-password-file="+filepath.Join(p.dir, "run", "temporary-password"))
	}
	for i := range p.stores {
		store, router := &p.stores[i], p.router
		if i > 0 {
			router = p.routerNode(c, ports, storeOffset(i+1)+storePorts)
		}
		store.router = &router
		store.ports = slices.Concat(router.ports, store.ports)
	}
}

func (p plan) combined() bool { return len(p.stores) > 0 && p.stores[0].router != nil }

func (p *plan) embedRouters() error {
	if !p.combined() {
		return nil
	}
	for i, s := range p.stores {
		file := filepath.Join(p.dir, "run", filepath.Base(s.dataDir)+"-router.yaml")
		if err := launch.Embed(&p.stores[i].spec.Args, file, s.router.spec.Args); err != nil {
			return err
		}
	}
	return nil
}

// awaitEmbeddedRouters waits until the routers that run inside the stores' processes are ready for requests.
func (p *Playground) awaitEmbeddedRouters(ctx context.Context) error {
	return p.await(ctx, func() (bool, stage) {
		for _, s := range p.plan.stores {
			if s.router != nil && !s.router.isReady(ctx) {
				return false, stage{text: "the router of " + s.spec.Name + " is not ready"}
			}
		}
		return true, stage{}
	})
}

func (n node) isReady(ctx context.Context) bool {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.metrics()+"/readyz", nil)
	if err != nil {
		return false
	}
	response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	return response.StatusCode == http.StatusOK
}
