package sim

import (
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
)

// After a split, a consumer continues from its position in both children, as a watch does (S21). Each child must
// serve the parent's remaining changes to the child's own keys, and may not answer HISTORY_GONE.

// followSplits moves the consumer to the first child if its shard has split, and starts another consumer for the
// second child.
func (c *consumer) followSplits() {
	w := c.world
	for split := w.pd.records[c.shard-1].GetSplit(); split.Ended(); split = w.pd.records[c.shard-1].GetSplit() {
		sibling := *c
		sibling.narrowTo(split.Children[1])
		w.consumers = append(w.consumers, &sibling)
		w.after(0, sibling.next)
		c.narrowTo(split.Children[0])
	}
}

// narrowTo forgets the keys that a child does not have.
func (c *consumer) narrowTo(child *metapb.SplitChild) {
	c.shard, c.store = ident.ShardID(child.Shard), nil
	c.seen = slices.Clone(c.seen)
	for i := range c.seen {
		if !inRange(child.Range, c.seen[i].key) {
			c.seen[i] = effect{foreign: true}
		}
	}
	c.state = stateAfter(c.seen)
}

// passForeign skips the next writes in the history while they belong to other shards' keys, at most up to the
// sequence number upTo.
func (c *consumer) passForeign(h *history, upTo uint64) {
	for next := uint64(len(c.seen) + 1); next <= upTo && h.at(next) != nil && h.at(next).foreign; next++ {
		c.seen = append(c.seen, effect{foreign: true})
	}
}
