package sim

import (
	"fmt"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/shard/collection"
)

// CollectionSeeds is the first of the seeds that make the simulator test collections. These runs need simulated
// routers, which only the seeds between TransactionSeeds and SplitSeeds get. So the value must lie in that range.
const CollectionSeeds = TransactionSeeds + TransactionSeeds/2

// The type "collections" is the simulated workload on lists, sorted sets, hashes, sets and streams. Its requests are
// defined in collection_calls.go. In some runs they are sent by the clients of the transaction workload (type bank).
// In other runs they are sent by the plain key-value clients, and all collections share a hash tag.
//
// There are two kinds of keys. Clients only push, pop and move the elements of a "queue". They may also trim, delete
// or overwrite a "bag", and set TTLs on it or its fields.
//
// The checker repeats each write on a reference copy of the collection in memory, and checks three things:
//
//   - collection_history.go: the shard and the copy have the same record under the collection's key.
//   - collection_checker.go: each reply matches the copy, and the requests are serializable.
//   - collection_replicas.go: each replica stores the same tree nodes as the copy. No unused node remains when the
//     run ends.
//
// The copy runs the product's own code for ops, so these checks cannot find a bug within an op. They show that
// replication, batches, rollbacks, snapshots and splits do not change an op's result.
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
	InPieces  int // transactions that were applied from pieces
	Popped    int // elements that were popped from queues
	Overtaken int // reads during which the simulated store applied further entries
	Woken     int // requests that waited for a key to change, and were woken by a write
	Chunked   int // writes that left a string in chunks
	Reaps     int // removals of expired hash fields
	Prunes    int // removals of stale names
}

func (c *CollectionCounts) add(o CollectionCounts) {
	c.Ops += o.Ops
	c.DeepTrees += o.DeepTrees
	c.InPieces += o.InPieces
	c.Popped += o.Popped
	c.Overtaken += o.Overtaken
	c.Woken += o.Woken
	c.Chunked += o.Chunked
	c.Reaps += o.Reaps
	c.Prunes += o.Prunes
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

// placement turns a collection's name into a key, which determines the collection's namespace and shard. Collections
// with the same value of "nth" get the same key prefix, so one range deletion can remove them all.
type placement func(nth int, name string) string

// overShards returns a function that builds keys for collections, so that they spread over the shards. The salt is
// appended to each name, to vary the hashes. Depending on the seed and on the function's argument "nth", a key is:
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

// underOneTag returns a function that builds keys for collections, all with the hash tag {__ns:c__}. Half of the keys
// are in the namespace "c", which gives them this tag. The other half are in no namespace, and get the tag appended.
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
		if w.seed%stringsEvery < 2 && (i == 1) == x.fieldsExpire {
			t = collection.String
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
	if w.shape.bank || w.etcd != nil || !p.chaos || w.seed%mixEvery != 2 || directedSplitOf(w.seed) != nil {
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

// useCollections sometimes turns a simulated client's next operation into a request for a collection, and reports
// whether it did.
func (c *client) useCollections(o *operation) bool {
	w := c.world
	if w.collections == nil || !w.collections.mixed || !w.odds(0.4) {
		return false
	}
	o.call = w.collections.drawCall()
	o.shard, o.key, o.kind = targetShard, w.collections.queues[0].name, get
	if o.call.writes() {
		o.kind = put
	}
	return true
}

// collectionScenarios returns the simulator's scenarios for collections. A run picks one by taking its seed modulo
// the number of scenarios.
//
// Keep that number odd. By default only every eighth seed tests collections, so with an even number some scenarios
// would never run.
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

// consumersThatDisconnect is a scenario in which clients block on queues. It checks that a blocked request returns
// soon after its key changes. Faults hit only the simulated routers and their messages. The simulated stores stay
// healthy, so any long delay in a store is a bug.
func consumersThatDisconnect(b *bank) {
	b.openWithManyFaults()
	for _, k := range b.collections.queues {
		b.collections.keepWaiting(k.name)
	}
	b.advance(b.shape.faultDuration)
}
