package playground

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/internal/text/plural"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/internal/proc"
)

// startCluster starts all processes, waits until every shard has a leader, and creates the sample keys and the sample
// namespace. Finally it writes Config.ReadyFile.
func (p *Playground) startCluster(ctx context.Context) error {
	pd, err := pdclient.Open([]string{p.plan.pd.addr}, pdclient.Options{})
	if err != nil {
		return err
	}
	defer pd.Close()
	// Mark the following requests to the placement driver as internal requests of the cluster, which need no
	// password. This matters if an earlier run of the playground has enabled authentication.
	ctx = pdclient.OnBehalfOf(ctx, tlsconfig.NodeName, "playground")

	routers := "a router"
	if p.plan.combined() {
		routers = "a router in each store"
	}
	p.say("Starting a placement driver, %s and %s; logs in %s", stores(len(p.plan.stores)), routers, p.plan.logDir())
	if n := p.config.replicasPerStore(); n > slowReplicas && !p.reused {
		p.say("Each store must create %d replicas, which can take minutes. Half as many --shards start four times as fast.", n)
	}
	ctx, stop := p.followProgress(ctx)
	defer stop()
	p.rotateLogs()
	if err := p.startAll(ctx, pd); err != nil {
		return err
	}
	if err := p.await(ctx, func() (bool, stage) { return everyShardLed(ctx, pd) }); err != nil {
		return err
	}
	if err := p.awaitFirstKeys(p.asAdministrator(ctx)); err != nil {
		return err
	}
	if err := p.awaitEmbeddedRouters(ctx); err != nil {
		return err
	}
	if err := p.prepareDemo(ctx, pd); err != nil {
		p.say("There is no namespace %s: %v", demoName, err)
	}
	err = p.await(ctx, func() (bool, stage) {
		list, err := pd.ListStores(ctx)
		if err != nil {
			return false, stage{text: err.Error()}
		}
		p.ready = p.readiness(list.Stores)
		return true, stage{}
	})
	if err != nil {
		return err
	}
	return p.publish()
}

// startAll starts every process. After starting a new store, it waits until that store has registered, so that the
// nth store gets the ID n.
func (p *Playground) startAll(ctx context.Context, pd *pdclient.Client) error {
	if err := p.start(p.plan.pd); err != nil {
		return err
	}
	if err := p.protectBeforeStores(ctx, pd); err != nil {
		return err
	}
	for _, s := range p.plan.stores {
		_, err := os.Stat(s.dataDir)
		isNew := os.IsNotExist(err)
		if err := p.start(s); err != nil {
			return err
		}
		if !isNew {
			continue
		}
		if err := p.await(ctx, func() (bool, stage) { return registered(ctx, pd, s) }); err != nil {
			return err
		}
	}
	if err := p.protect(ctx, pd); err != nil {
		return err
	}
	if p.plan.combined() {
		return nil
	}
	return p.start(p.plan.router)
}

// await polls the callback until it returns true. It fails if ctx ends, which happens when the startup stalls. It
// also fails as soon as a daemon exits, because waiting longer would not help.
func (p *Playground) await(ctx context.Context, holds func() (bool, stage)) error {
	look := time.NewTicker(launch.PollInterval)
	defer look.Stop()
	for {
		if err := p.exitError(); err != nil {
			return err
		}
		ok, reached := holds()
		if ok {
			return nil
		}
		p.stage.Store(&reached)
		select {
		case <-look.C:
		case <-ctx.Done():
			return p.tooLate(ctx, reached.text)
		}
	}
}

func registered(ctx context.Context, pd *pdclient.Client, n node) (bool, stage) {
	if err := launch.CheckRegistered(ctx, pd, n.spec.Name, n.addr); err != nil {
		return false, stage{text: err.Error()}
	}
	return true, stage{}
}

func everyShardLed(ctx context.Context, pd *pdclient.Client) (bool, stage) {
	s, err := pd.ClusterStatus(ctx)
	if err != nil {
		return false, stage{text: err.Error()}
	}
	text := fmt.Sprintf("%s; %d of %s up, %d of %s with a leader",
		s.Phase, s.StoresUp, plural.Of(s.StoresTotal, "store"), s.ShardsWithLeader, plural.Of(s.ShardsTotal, "shard"))
	return s.ShardsTotal > 0 && s.ShardsWithLeader == s.ShardsTotal, stage{text, s.ShardsWithLeader, s.ShardsTotal}
}

func (p *Playground) tooLate(ctx context.Context, progress string) error {
	if !errors.Is(context.Cause(ctx), errStalled) {
		return ctx.Err()
	}
	return fmt.Errorf("not ready after %v without progress: %s. The logs in %s say more", p.config.StartTimeout, progress, p.plan.logDir())
}

// exitError returns an error if one of the started daemons has exited. The error includes the end of that daemon's
// log.
func (p *Playground) exitError() error {
	for _, n := range p.plan.nodes() {
		child, started := p.children[n.spec.Name]
		if !started {
			continue
		}
		if how, ended := child.Ended(); ended {
			return fmt.Errorf("%s ended (%s) while the cluster was starting. Its last lines, from %s:\n\n%s",
				n.spec.Name, how, n.spec.Log, proc.Tail(n.spec.Log, 10))
		}
	}
	return nil
}

func (p *Playground) readiness(known []*pdpb.StoreStatus) launch.Ready {
	ids := make(map[string]uint64)
	for _, s := range known {
		ids[s.GetStore().GetAddr()] = s.GetStore().GetId()
	}
	r := launch.Ready{
		PD: []launch.ReadyPD{{Addr: p.plan.pd.addr, PID: p.pid(p.plan.pd), Command: p.plan.pd.spec.Command()}},
	}
	if !p.plan.combined() {
		r.Routers = append(r.Routers, p.readyRouter(p.plan.router, p.plan.router))
	}
	for _, s := range p.plan.stores {
		r.Stores = append(r.Stores, launch.ReadyStore{
			ID: ids[s.addr], Addr: s.addr, PID: p.pid(s),
			DataDir: s.dataDir, LogDir: s.raftLogDir, Command: s.spec.Command(),
		})
		if s.router != nil {
			r.Routers = append(r.Routers, p.readyRouter(*s.router, s))
		}
	}
	return r
}

func (p *Playground) readyRouter(router, process node) launch.ReadyRouter {
	return launch.ReadyRouter{
		GRPC: router.addr, Redis: router.redis(), HTTP: router.http(), Sentinel: router.sentinel(), Etcd: router.etcd(),
		PID: p.pid(process), Command: process.spec.Command(),
	}
}

func (p *Playground) pid(n node) int { return p.children[n.spec.Name].Pid() }

func (p *Playground) publish() error {
	if p.config.ReadyFile == "" {
		return nil
	}
	return p.ready.Write(p.config.ReadyFile)
}
