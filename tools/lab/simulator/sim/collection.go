package sim

import (
	"fmt"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/collection"
)

// CollectionSeeds is the first seed of the simulator runs that are dedicated to collections. A seed's range
// determines the kind of run. These runs need the same simulated routers as cross-shard transactions, so their range
// lies within the one that starts at TransactionSeeds.
const CollectionSeeds = TransactionSeeds + TransactionSeeds/2

// collections is the simulated workload on lists, sorted sets, hashes, sets and streams.
//
// It has two kinds of keys. A "queue" only has elements pushed, popped, or moved to another queue. A "bag" is also
// trimmed, expires as a whole or by field, and is deleted or overwritten by a string.
//
// The calls are in collection_calls.go. In some runs the clients of the transaction workload (type bank) make them.
// In other runs the plain key-value clients do, and all collections share a hash tag.
//
// Each write is run again on a reference copy of the collection in memory. Three checks use that copy:
//
//   - collection_history.go: the write must leave the same record under the collection's key.
//   - collection_checker.go: each reply must fit the copy, and the calls must have a serial order.
//   - collection_replicas.go: each replica must store the same tree nodes as the copy. No unused node may remain when
//     the run ends.
//
// The copy uses package collection too, so these checks do not test what an op means. They test that replication,
// batches, rollbacks, snapshots and splits do not change an op's result.
type collections struct {
	*World
	queues, bags []collectionKey
	calls        []*bankCall

	// mixed is set while the simulated key-value clients mix calls on collections into their gets and puts.
	mixed bool
	// mix says how often each kind of call is chosen.
	mix collectionMix
	// expiries maps each expiry time to the client's call that has set it. No two calls use the same time. So when a
	// replica applies a new expiry, the checker can tell which call caused it.
	expiries map[uint64]*bankCall
	// fieldsExpire is set if this run tests TTLs on hash fields. The hash that gets them is bags[0].
	fieldsExpire bool

	counts CollectionCounts
}

type collectionKey struct {
	name string
	typ  collection.Type
}

// CollectionCounts show how much a run has done with collections.
type CollectionCounts struct {
	Ops int // ops that changed a collection
	// DeepTrees counts the ops that left a collection so large that its storage tree had at least three levels.
	DeepTrees int
	Popped    int // elements that were popped from queues
	Overtaken int // reads during which the simulated store applied further entries
	Woken     int // requests that waited for a key to change, and were woken by a write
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

// fieldsEvery selects the simulator runs in which hash fields get TTLs: those whose seed modulo fieldsEvery is 0 or
// 1. It is prime, so that this choice is independent of other choices that use a remainder of the seed.
const fieldsEvery = 7

// placement turns a collection's name into a key, and thus chooses the collection's namespace and shard. The argument
// "nth" is a group number. The collections of one group get the same key prefix, so one range deletion can remove
// them all.
type placement func(nth int, name string) string

// overShards returns a function that builds keys for collections, spread over the shards. The salt becomes part of
// each key, so a different salt gives different hashes. The seed and the collection's group number, "nth", put a key
// in one of three places:
//   - outside any namespace,
//   - in a namespace that is confined to one shard, or
//   - in a namespace that is spread over all shards.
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

// underOneTag returns a function that builds keys for collections, all with the same hash. It covers keys both with
// and without a namespace. The former are in the namespace "c", whose keys all have the hash tag {__ns:c__}. The
// latter get that tag as a suffix.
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
	// In half of the runs, set no TTLs on collections. This tests the fast path of a put, which skips reading the old
	// record if none of the shard's keys has a TTL.
	if w.odds(0.5) {
		x.mix.expire = 0
	}
	// Make snapshots and splits copy data in larger chunks than in other simulator runs. Collections have so many
	// records that the copying would otherwise not finish in time.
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

// mixEvery says how often the simulator mixes collections into its plain key-value workload: for one in every
// mixEvery seeds. It is prime, so that this choice is independent of other choices that use a remainder of the seed.
const mixEvery = 11

// mixCollections adds operations on collections to the plain key-value workload, for some seeds. The operations begin
// at the same time as the random faults. Call mixCollections before the simulated stores start.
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

// useCollections randomly replaces a simulated client's next operation with a call on collections, and reports
// whether it did. It makes a few such calls even before the feature level allows collections, to check that the
// stores refuse them.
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

// collectionScenarios returns the simulator's scenarios for collections. A run uses the scenario at index seed %
// length.
//
// Keep the length odd. By default the seeds of these runs are eight apart. With an even length they would reach only
// some indexes; with a length of 8, always the same one.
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

// slowAppliers makes the simulated stores slow at applying committed writes, so that a write is often applied in the
// middle of a read.
func slowAppliers(_ *World, s *shape) {
	s.speedUp()
	s.applierDelay, s.readerDelay, s.quorumLoss = millisecond, 2*millisecond, false
	s.faultDuration /= 2
}

// deleteUnderReaders is a scenario that fills, changes and deletes one collection while most calls read it. At times
// the collection is so large that freeing its storage takes several log commands (command.Reclaim).
func deleteUnderReaders(b *bank) {
	x := b.collections
	x.mix, x.bags = readerCalls, x.bags[:1]
	b.pause = 2 * millisecond
	b.open(5)
	b.advance(b.shape.faultDuration)
}

// consumersThatDisconnect is a scenario in which clients block on queues, while responses get lost and simulated
// routers are killed. It checks that a waiting request returns soon after its key changes. The simulated stores
// suffer no faults here, so any long delay is a bug.
func consumersThatDisconnect(b *bank) {
	b.openWithManyFaults()
	for _, k := range b.collections.queues {
		b.collections.keepWaiting(k.name)
	}
	b.advance(b.shape.faultDuration)
}
