package pd

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// updateSteering changes the steering record, in etcd and in memory.
func (k *coordinator) updateSteering(ctx context.Context, change func(*pdpb.Steering) error) error {
	next := proto.CloneOf(k.placing.steering.Steering)
	if err := change(next); err != nil {
		return err
	}
	steered, err := k.won.Steer(ctx, k.placing.steering, next)
	if err != nil {
		k.stale = true // its outcome may be unknown
		return err
	}
	k.steer(steered)
	k.updatePicture(time.Now())
	return nil
}

// noteDrains remembers how much each drained store had when that was first seen.
func (k *coordinator) noteDrains(now time.Time) {
	for i := range k.placing.picture.Stores {
		s := &k.placing.picture.Stores[i]
		if _, known := k.placing.drains[s.ID]; known == s.Draining {
			continue
		}
		if delete(k.placing.drains, s.ID); s.Draining {
			k.placing.drains[s.ID] = drain{began: now, bytes: float64(k.drainProgress(s.ID).BytesLeft)}
		}
	}
}

// drainProgress returns what a draining store still holds.
func (k *coordinator) drainProgress(store ident.StoreID) *pdpb.Drain {
	d := &pdpb.Drain{Store: uint64(store), Empty: true}
	for i := range k.placing.picture.Shards {
		sh := &k.placing.picture.Shards[i]
		if sh.Peer(store) != nil {
			d.ReplicasLeft++
			d.BytesLeft += sh.Bytes
		}
		// An allowed store still counts in a recovery of the shard.
		for _, host := range sh.Hosts {
			d.Empty = d.Empty && host != store
		}
	}
	if began, ok := k.placing.drains[store]; ok && float64(d.BytesLeft) < began.bytes {
		took := k.placing.picture.At.Sub(began.began)
		rate := (began.bytes - float64(d.BytesLeft)) / max(1, took.Seconds())
		d.LeftMs = uint64(1000 * float64(d.BytesLeft) / rate)
	}
	return d
}

func (k *coordinator) drained() []*pdpb.Drain {
	var all []*pdpb.Drain
	for i := range k.placing.picture.Stores {
		if s := &k.placing.picture.Stores[i]; s.Draining {
			all = append(all, k.drainProgress(s.ID))
		}
	}
	return all
}

func (k *coordinator) drainFindings() []cluster.Finding {
	var found []cluster.Finding
	for _, d := range k.drained() {
		if d.Empty {
			found = append(found, cluster.Finding{
				What: fmt.Sprintf("store %d is drained and empty", d.Store),
				Todo: fmt.Sprintf("switch it off, then `miructl store remove %d`", d.Store),
			})
		}
	}
	return found
}

// steeringFindings reports paused schedulers.
func (k *coordinator) steeringFindings(now time.Time) []cluster.Finding {
	var found []cluster.Finding
	pauses := k.placing.steering.GetPaused()
	for _, name := range slices.Sorted(maps.Keys(pauses)) {
		if !k.paused(name) {
			continue
		}
		what, remedy := "the scheduler "+name+" is paused", "miructl scheduler resume "+name
		if name == everything {
			what, remedy = "all schedulers are halted", "miructl unhalt"
		}
		if until := pauses[name]; until > 0 {
			what += " for another " + time.UnixMilli(until).Sub(now).Round(time.Second).String()
		}
		found = append(found, cluster.Finding{What: what, Todo: "resume scheduling with `" + remedy + "`"})
	}
	return found
}
