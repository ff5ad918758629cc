package sim

import (
	"fmt"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/collection"
)

// CollectionSeeds is the first seed of the runs with collections. The runs with transactions over shards have a range
// of seeds, and the runs with collections take the upper half of that range. Both use the same simulated routers.
const CollectionSeeds = TransactionSeeds + TransactionSeeds/2

// collections is the workload on lists, sorted sets, hashes, sets and streams.
//
// It has two kinds of keys. Queues are only pushed to and popped from, and jobs move elements between them. Bags are
// also trimmed, expire as a whole or by field, and are deleted or overwritten by strings. The calls
// (collection_calls.go) come from the clients of the bank workload, or from the clients of an ordinary run. In an
// ordinary run, all collections share a hash tag.
//
// Three checks cover the calls:
//
//	collection_history.go   each write is run again on a copy in memory, and must give the same head
//	collection_checker.go   each reply fits that copy, and the calls have a serial order
//	collection_replicas.go  each replica has exactly the nodes of the copy, and no garbage in the end
//
// The copy uses package collection too, so these checks do not test what an op means. They test that replication,
// batches, rollbacks, snapshots and splits do not change an op's result.
type collections struct {
	*World
	queues, bags []collectionKey
	calls        []*bankCall

	// mixed is set while the clients of an ordinary run also make calls on collections.
	mixed bool
	// mix has the weights of the kinds of calls.
	mix collectionMix
	// expiries maps each expiry time to the call that has set it. No two calls may use the same time.
	expiries map[uint64]*bankCall
	// fieldsExpire is set if the collection bags[0] is a hash whose fields get TTLs.
	fieldsExpire bool

	counts CollectionCounts
}

type collectionKey struct {
	name string
	typ  collection.Type
}

// CollectionCounts show how much a run has done with collections.
type CollectionCounts struct {
	Ops       int // ops that changed a collection
	DeepTrees int // ops that left a tree of three levels or more
	Popped    int // elements that were popped from queues
	Overtaken int // reads during which the applier has committed
	Woken     int // Waits that a write has ended
	Reaps     int // removals of expired hash fields
}

func (c *CollectionCounts) add(o CollectionCounts) {
	c.Ops += o.Ops
	c.DeepTrees += o.DeepTrees
	c.Popped += o.Popped
	c.Overtaken += o.Overtaken
	c.Woken += o.Woken
	c.Reaps += o.Reaps
}

// These are the prefixes of the collections' keys. In a namespace, they follow the namespace's own prefix.
const (
	queuePrefix = "queue/"
	bagPrefix   = "bag/"
)

func isQueue(key string) bool         { return strings.Contains(key, queuePrefix) }
func isCollectionKey(key string) bool { return isQueue(key) || strings.Contains(key, bagPrefix) }

// Hash fields expire in two of every fieldsEvery runs. The number is prime, so that the choice is independent of
// the others that derive from the seed.
const fieldsEvery = 7

// placement returns the full key of a collection in the nth group of collections. All of collections.bags form one
// group, so that a range deletion can remove them by their common prefix.
type placement func(nth int, name string) string

// overShards spreads the collections over the shards by adding a salt to their names. The seed decides which
// groups lie outside any namespace, in a namespace of one shard, or in a spread namespace.
func overShards(seed uint64, salt int) placement {
	return func(nth int, name string) string {
		switch name = fmt.Sprint(name, "-", salt); (nth + int(seed/3%4)) % 4 {
		case 0:
			return name
		case 1:
			return inOneShardNamespace(fmt.Sprint("c", salt), nth, name)
		}
		return inSpreadNamespace(nth, name)
	}
}

// underOneTag gives all collections the same hash tag, that of a one-shard namespace. Some groups of collections have
// that tag but lie outside the namespace.
func underOneTag(seed uint64) placement {
	return func(nth int, name string) string {
		if (nth+int(seed%2))%2 == 0 {
			return name + "{__ns:c__}"
		}
		return inOneShardNamespace("c", nth, name)
	}
}

func newCollections(w *World, place placement) *collections {
	x := &collections{World: w, mix: everyCall, expiries: map[uint64]*bankCall{}, fieldsExpire: w.seed%fieldsEvery < 2}
	for i, t := range []collection.Type{collection.List, collection.SortedSet} {
		x.queues = append(x.queues, collectionKey{place(i, queuePrefix+t.String()), t})
	}
	for i := range 2 {
		t := pick(w, collection.Hash, collection.Set, collection.SortedSet, collection.List, collection.Stream)
		if i == 0 && x.fieldsExpire {
			t = collection.Hash
		}
		x.bags = append(x.bags, collectionKey{place(2, fmt.Sprint(bagPrefix, i, "-", t)), t})
	}
	if w.odds(0.5) { // only a shard without expiries applies a put without reading the key
		x.mix.expire = 0
	}
	// Collections have many records. With the small steps of the other runs, a snapshot or a split would not finish
	// in time.
	w.shape.chunkBytes, w.shape.copyStepBytes = max(w.shape.chunkBytes, 16<<10), max(w.shape.copyStepBytes, 8<<10)
	return x
}

func (x *collections) keys() []collectionKey { return slices.Concat(x.queues, x.bags) }

func namesOf(keys []collectionKey) (names []string) {
	for _, k := range keys {
		names = append(names, k.name)
	}
	return names
}

// changes returns the writes to a key, oldest first.
func (x *collections) changes(key string) []*effect { return x.historyOf(key).changesOf(key) }

// newest returns the last write to a key.
func (x *collections) newest(key string) *effect { return x.historyOf(key).newest(key) }

func (x *collections) historyOf(key string) *history {
	if x.bank != nil {
		return x.checker.history(x.bank.shardOf(key))
	}
	return x.checker.history(x.checker.home(targetShard, key))
}

// One in mixEvery ordinary runs also uses collections. The number is prime, so that the choice is independent of
// the others that derive from the seed.
const mixEvery = 11

// mixCollections makes the clients of some ordinary runs use collections too, from the time when the random faults
// begin. It must be called before the stores start.
func (w *World) mixCollections(p scenario) scenario {
	if w.shape.bank || !p.chaos || w.seed%mixEvery != 2 || directedSplitOf(w.seed) != nil {
		return p
	}
	w.collections = newCollections(w, underOneTag(w.seed))
	act := p.act
	p.name += ", with collections"
	p.act = func(w *World) {
		if act != nil {
			act(w)
		}
		w.collections.mixed = true
	}
	return p
}

// useCollections may turn a client's operation into a call on collections. It makes a few such calls even before the
// feature level allows collections, and the stores must refuse those.
func (c *client) useCollections(o *operation) bool {
	w := c.world
	if w.collections == nil || !w.collections.mixed || !w.odds(0.4) || w.releases.level < level.Collections && w.odds(0.9) {
		return false
	}
	o.call = w.collections.drawCall()
	o.shard, o.key, o.kind = targetShard, w.collections.queues[0].name, get
	if o.call.writes() {
		o.kind = put
	}
	return true
}

// collectionScenarios returns the scenarios for the seeds from CollectionSeeds on. The number of scenarios is odd, so
// that a campaign that takes every eighth seed runs them all.
func collectionScenarios() []bankScenario {
	queuesOnly := func(act func(*bank)) func(*bank) {
		return func(b *bank) {
			b.collections.mix = queueCalls
			act(b)
		}
	}
	return []bankScenario{
		{name: "collections in chaos", act: (*bank).openWithFewFaults, chaos: true},
		{name: "producers and consumers across splits", splits: true, act: queuesOnly(transactionsAcrossSplits)},
		{name: "delete and recreate under readers", shape: slowAppliers, act: deleteUnderReaders},
		{name: "collections with power failures", shape: anyPowerFailure, act: powerFailuresAfterSteps},
		{name: "consumers that disconnect", act: queuesOnly(consumersThatDisconnect)},
		{name: "collections and splits with aimed faults", splits: true, act: func(b *bank) { b.openWithFewFaults(); splitWithAimedFaults(b.World) }},
		{name: "producers and consumers in chaos", act: queuesOnly((*bank).openWithFewFaults), chaos: true},
		{name: "collections with skewed clocks", act: transactionsWithSkewedClocks},
		{name: "collections with faults after steps", act: faultsAfterSteps},
	}
}

// slowAppliers delays the appliers, so that committed writes are often applied in the middle of a read.
func slowAppliers(_ *World, s *shape) {
	s.speedUp()
	s.applierDelay, s.readerDelay, s.quorumLoss = millisecond, 2*millisecond, false
	s.faultDuration /= 2
}

// deleteUnderReaders fills, changes and deletes one collection while most calls read it. At times the collection has
// more nodes than one Reclaim deletes.
func deleteUnderReaders(b *bank) {
	x := b.collections
	x.mix, x.bags = readerCalls, x.bags[:1]
	b.pause = 2 * millisecond
	b.open(5)
	b.advance(b.shape.faultDuration)
}

// consumersThatDisconnect loses responses and kills routers, while the stores have no faults. Every
// Wait must then end soon after its key has changed.
func consumersThatDisconnect(b *bank) {
	b.openWithManyFaults()
	for _, k := range b.collections.queues {
		b.collections.keepWaiting(k.name)
	}
	b.advance(b.shape.faultDuration)
}
