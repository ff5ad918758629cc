package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/adminview"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/miruchaos/disk"
)

// This file has the power failures after which one store does not return with the others. Every acknowledged write is on
// a majority of the disks, so the others must recover by themselves, without a loss and without a command.

// lostDisk cuts all power, and destroys the disk of the next store in turn. That store returns with an empty disk: every
// second time together with the others, and otherwise once they serve.
func lostDisk(ctx context.Context, c *cluster, r *rand.Rand) (string, error) {
	f := &partialReturn{cluster: c, absent: c.stores[c.lostDisks%len(c.stores)]}
	c.lostDisks++
	if err := f.cut(ctx, r); err != nil {
		return f.said, err
	}
	f.said += "; destroyed the disk of " + f.absent.name
	if err := f.absent.disk.PowerOn(disk.LoseDisk, 0); err != nil {
		return f.said, err
	}
	steps := []func(context.Context) error{f.awaitService, f.startAbsent, f.awaitNewID, f.awaitHealth}
	if c.lostDisks%2 == 0 {
		f.said += ", which booted at once"
		steps[0], steps[1] = steps[1], steps[0]
	}
	return f.run(ctx, steps...)
}

// slightlyLate is well within the time for which a recovery waits for a missing store (R22).
const slightlyLate = 2 * time.Second

// lateStore cuts all power, and boots the next store in turn only when the others serve. It then has entries beyond the
// bases of the recovered shards. They were never acknowledged, so it must not keep a copy for them (R64).
//
// Every second time the store is only slightly late. It then takes part in the recovery, and needs no snapshot.
func lateStore(ctx context.Context, c *cluster, r *rand.Rand) (string, error) {
	f := &partialReturn{cluster: c, absent: c.stores[c.lateStores%len(c.stores)]}
	c.lateStores++
	if err := f.cut(ctx, r); err != nil {
		return f.said, err
	}
	if c.lateStores%2 == 0 {
		f.said += fmt.Sprintf("; booted %s %v late", f.absent.name, slightlyLate)
		pauseFor(ctx, slightlyLate)
		return f.run(ctx, f.startAbsent, f.awaitService, f.awaitHealth, f.checkNoSnapshot)
	}
	f.said += "; booted " + f.absent.name + " after the recovery"
	return f.run(ctx, f.awaitService, f.startAbsent, f.awaitHealth)
}

// partialReturn is one power failure, after which all machines but one have booted.
type partialReturn struct {
	*cluster
	absent *process
	said   string
	before []*metapb.Shard
	booted time.Time // when the last of the other machines started
}

// cut usually lets the syncs of the other stores hang for a moment before the power fails. The absent store is then ahead
// of them, and its leaders have writes that no follower has synced. A wrong acknowledgement of those becomes a loss.
func (f *partialReturn) cut(ctx context.Context, r *rand.Rand) (err error) {
	if f.before, err = f.shards(ctx); err != nil {
		return err
	}
	if err := f.letAbsentLead(ctx); err != nil {
		return err
	}
	others := without(f.stores, f.absent)
	if r.IntN(4) > 0 {
		if err := troubleAll(others, disk.Trouble{Calls: disk.Syncs, Hang: true}); err != nil {
			return err
		}
		f.said = fmt.Sprintf("let the syncs of %s hang for %v, and ", names(others), sleepRandom(r, 50, 400))
	}
	said, off, err := f.failPower(r)
	f.said += said
	if err != nil {
		return err
	}
	f.absent.child = nil // so that its exit is no error
	if err := troubleAll(others, disk.Trouble{}); err != nil {
		return err
	}
	err = startLater(r, without(off, f.absent))
	f.booted = time.Now()
	return err
}

// letAbsentLead makes sure that the store leads a shard, because a missing follower would prove little.
func (f *partialReturn) letAbsentLead(ctx context.Context) error {
	pd := f.placement()
	defer pd.Close()
	id := f.absent.storeID
	return f.expect(ctx, f.absent.name+" gets no shard to lead", func(ctx context.Context) error {
		routes, err := f.routes(ctx)
		if err != nil || slices.ContainsFunc(routes, func(r *pdpb.Route) bool { return uint64(ident.PeerID(r.Leader).Store()) == id }) {
			return err
		}
		i := slices.IndexFunc(routes, func(r *pdpb.Route) bool {
			return slices.ContainsFunc(r.Peers, func(p *metapb.Peer) bool { return p.Store == id })
		})
		if i < 0 {
			return nil // a spare store has no replica
		}
		transfer := &pdpb.ChangeShardRequest{Shard: routes[i].Shard, Action: pdpb.ShardAction_SHARD_ACTION_TRANSFER_LEADER, To: id}
		_, err = pd.Placement().ChangeShard(ctx, transfer)
		return cmp.Or(err, errors.New("the transfer has not ended"))
	})
}

func (f *partialReturn) run(ctx context.Context, steps ...func(context.Context) error) (string, error) {
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return f.said, err
		}
	}
	return f.said, nil
}

// awaitService waits until every shard takes a write.
func (f *partialReturn) awaitService(ctx context.Context) error {
	var keys [][]byte
	for _, shard := range f.before {
		keys = append(keys, []byte(keyIn(&pdpb.Route{Range: shard.Range}, probePrefix+"recovered/")))
	}
	err := f.expect(ctx, "the other stores do not recover by themselves", func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, probeTimeout)
		defer cancel()
		_, err := f.kv.BatchWrite(ctx, puts(keys)...)
		return err
	})
	if err == nil {
		f.said += fmt.Sprintf("; all shards served after %v", time.Since(f.booted).Round(100*time.Millisecond))
	}
	return err
}

func (f *partialReturn) startAbsent(context.Context) error { return f.absent.start() }

// awaitNewID waits until the empty store has registered as the successor of the one at its address.
func (f *partialReturn) awaitNewID(ctx context.Context) error {
	pd := f.placement()
	defer pd.Close()
	addr := cmp.Or(f.absent.firewallAddr, f.absent.addr)
	return f.expect(ctx, "the empty store does not register", func(ctx context.Context) error {
		list, err := pd.ListStores(ctx)
		for _, s := range list.GetStores() {
			if s.Store.Addr == addr && s.Store.Id > f.absent.storeID {
				f.absent.storeID = s.Store.Id
				return nil
			}
		}
		return cmp.Or(err, errors.New("no new store has its address"))
	})
}

// awaitHealth waits until the cluster is whole and healthy. No recovery may have reported a loss, and no store may keep a copy.
func (f *partialReturn) awaitHealth(ctx context.Context) error {
	if err := f.awaitRecovery(ctx); err != nil {
		return err
	}
	after, err := f.shards(ctx)
	if err != nil {
		return err
	}
	if hasNewLoss(f.before, after) {
		return Found{"a recovery reports that it may have lost writes"}
	}
	return f.expectStatus(ctx, "the cluster does not heal by itself", func(s *pdpb.ClusterStatusResponse) error {
		for _, issue := range s.Details {
			if issue.Kind == pdpb.FindingKeptCopy {
				return launch.Fatal(fmt.Errorf("a store keeps a copy although nothing is lost: %s", issue.What))
			}
		}
		if !isHealthy(s) {
			return fmt.Errorf("health says %s: %q", adminview.HealthOf(s).Title(), s.Findings)
		}
		return nil
	})
}

func troubleAll(processes []*process, t disk.Trouble) (err error) {
	for _, p := range processes {
		err = errors.Join(err, p.disk.SetTrouble(t))
	}
	return err
}

func without(processes []*process, one *process) []*process {
	return slices.DeleteFunc(slices.Clone(processes), func(p *process) bool { return p == one })
}
