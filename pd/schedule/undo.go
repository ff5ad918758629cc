package schedule

import (
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/operation"
)

// WarnOfUndoing forecasts what the schedulers do after an administrator's operation, which is not among the running
// ones. It warns if one of them would undo it, or make up for it with another shard. Input.Controller is ignored.
func WarnOfUndoing(in Input, running []*operation.Operation, op *operation.Operation) []string {
	if !in.Survey.Settled || len(op.Steps) == 0 {
		return nil
	}
	c := changeOf(op)
	// A forecast cannot show this, because the scheduler first watches the traffic for some time.
	if c.transfer && !in.Paused(LocalityScheduler) && in.Locality.Holds(in.Survey.Shard(op.Shard), c.to, in.Survey.At) {
		return c.warning(LocalityScheduler, "is likely to undo this", fmt.Sprintf("store %v is nearer to the shard's traffic", c.from))
	}
	in.Requests = nil
	forecastAfter := func(finished []*operation.Operation) []*operation.Operation {
		ops, _, _ := forecast(calm(finish(in, finished)), 1+maxPreviewVisits/max(1, len(in.Survey.Shards)))
		return ops
	}
	ops := forecastAfter(append(slices.Clone(running), op))
	if i := slices.IndexFunc(ops, c.undoneBy); i >= 0 {
		return c.warning(ops[i].By, "is likely to undo this", "then "+ops[i].Why)
	}
	// Which shard a scheduler picks depends on the moment, so it may still be this one.
	if offsets := c.offsets(ops); len(offsets) > 0 && len(offsets) > len(c.offsets(forecastAfter(running))) {
		return c.warning(offsets[0].By, "is likely to undo this, or make up for it with another shard", "then "+offsets[0].Why)
	}
	return nil
}

// change is the effect of an operation: a leadership or a replica goes from one store to another. One of the stores is
// zero if a replica is only added or removed.
type change struct {
	shard    ident.ShardID
	transfer bool
	from, to ident.StoreID
}

func changeOf(op *operation.Operation) change {
	c := change{shard: op.Shard, from: onlyIn(op.From, op.To), to: onlyIn(op.To, op.From)}
	if c.from == 0 && c.to == 0 {
		c.transfer, c.from, c.to = true, op.From.Leader, op.To.Leader
	}
	return c
}

// onlyIn returns a voter of the first layout that is none in the second, or zero.
func onlyIn(a, b operation.Layout) ident.StoreID {
	for _, id := range a.Voters {
		if !slices.Contains(b.Voters, id) {
			return id
		}
	}
	return 0
}

func (c change) undoneBy(op *operation.Operation) bool {
	switch {
	case op.Shard != c.shard:
		return false
	case c.to == 0:
		return len(op.To.Voters) > len(op.From.Voters)
	case c.from == 0:
		return len(op.To.Voters) < len(op.From.Voters)
	}
	return c.offsetBy(op)
}

// offsetBy reports whether an operation on any shard takes from the change's target, or gives to its source.
func (c change) offsetBy(op *operation.Operation) bool {
	if c.from == 0 || c.to == 0 {
		return false
	}
	other := changeOf(op)
	return other.transfer == c.transfer && (other.from == c.to || other.to == c.from)
}

func (c change) offsets(ops []*operation.Operation) []*operation.Operation {
	return slices.DeleteFunc(ops, func(op *operation.Operation) bool { return !c.offsetBy(op) })
}

func (c change) warning(scheduler, what, why string) []string {
	remedy := fmt.Sprintf("`miructl scheduler pause %s --for 1h` prevents that for all shards", scheduler)
	switch {
	case c.transfer:
		remedy += fmt.Sprintf("; to keep leaders off store %v, run `miructl store weight %v --leaders 0 --for 1h`", c.from, c.from)
	case c.from == 0 || c.to == 0:
		remedy += "; to change the number of replicas, run `miructl config set placement.replicas N`"
	case scheduler == balanceScheduler:
		remedy += fmt.Sprintf("; to give store %v fewer replicas, run `miructl store weight %v WEIGHT`", c.from, c.from)
	}
	return []string{fmt.Sprintf("warning: the scheduler %s %s, because %s", scheduler, what, why), remedy}
}
