package sim

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// collectionMix says how often clients make each kind of call on collections. Each field is a relative weight.
type collectionMix struct {
	queue, move, readQueue                                 int
	bag, fill, readBag, fetch, remove, expire, wipe, multi int
}

var (
	everyCall   = collectionMix{queue: 14, move: 5, readQueue: 3, bag: 24, readBag: 14, fetch: 4, remove: 4, expire: 3, wipe: 1, multi: 20}
	queueCalls  = collectionMix{queue: 60, move: 30, readQueue: 10}
	readerCalls = collectionMix{bag: 30, fill: 2, readBag: 40, fetch: 15, remove: 6, multi: 4}
)

const (
	maxOperations = 16
	// longQueue is the length at which useQueue stops pushing to a queue, and only pops from it.
	longQueue = 40
	// fillElements is how many elements one call adds to make a collection large. This size exercises two special
	// cases (C12):
	//   - Deleting the collection takes several log entries.
	//   - A reply with all the elements is too large for the shard to save for retries.
	fillElements = 280
)

func (x *collections) drawCall() *bankCall {
	c := &bankCall{number: len(x.calls) + 1, kind: plainCall, began: x.now, txn: &kvpb.TxnRequest{NonAtomic: true}, collections: true}
	x.calls = append(x.calls, c)
	m, queue, bag := x.mix, pick(x.World, x.queues...), pick(x.World, x.bags...)
	// Range deletions need a router, and only the bank workload simulates routers. In other runs, set their weight
	// (m.wipe) to zero.
	if x.bank == nil {
		m.wipe = 0
	}
	left := x.rng.IntN(m.queue + m.move + m.readQueue + m.bag + m.fill + m.readBag + m.fetch + m.remove + m.expire + m.wipe + m.multi)
	drawn := func(weight int) bool {
		left -= weight
		return left < 0
	}
	switch {
	case drawn(m.queue / 4):
		x.pushInPieces(c, queue)
	case drawn(m.queue - m.queue/4):
		x.useQueue(c, queue)
	case drawn(m.move):
		x.move(c, queue)
	case drawn(m.readQueue):
		x.readKeys(c, x.queues)
	case drawn(m.bag):
		x.useBag(c, bag)
	case drawn(m.fill):
		x.addOp(c, bag.name, x.adding(c, bag.typ, fillElements, 260))
	case drawn(m.readBag):
		x.readKeys(c, x.bags)
	case drawn(m.fetch):
		c.kind = nodeFetch
		x.addOp(c, bag.name, x.readAll(bag.typ))
	case drawn(m.remove):
		x.remove(c, bag)
	case drawn(m.expire):
		x.expire(c, bag)
	case drawn(m.wipe):
		c.kind = rangeDeletion
		for _, k := range x.bags {
			c.txn.ThenOps = append(c.txn.ThenOps, getOp(k.name))
		}
	default:
		x.multi(c)
	}
	return c
}

// nextID returns the ID of the call's next operation. The ID is unique across all calls.
func (c *bankCall) nextID() uint64 { return uint64(c.number*maxOperations + len(c.txn.ThenOps)) }

// operationOf decodes an ID from nextID. It returns the call that contains the operation, and the operation's
// position in that call.
func (x *collections) operationOf(id uint64) (c *bankCall, index int) {
	number := int(id / maxOperations)
	if number < 1 || number > len(x.calls) {
		x.fail("no client has sent operation %d", id)
		return nil, 0
	}
	return x.calls[number-1], int(id % maxOperations)
}

// addOp appends an op to a call. It stores the op's ID in Op.Seed, so that the checker can trace a write back to its
// call. It sometimes sets Op.Time to a past time, as a router with a slow clock would.
func (x *collections) addOp(c *bankCall, key string, op collection.Op) {
	op.Seed = c.nextID()
	if op.Time == 0 && x.odds(0.5) {
		op.Time = x.clock() - uint64(x.rng.IntN(500))
	}
	request := write.OpRead([]byte(key), collection.AppendOp(nil, &op))
	if op.Code.Writes() {
		request = write.OpWrite([]byte(key), collection.AppendOp(nil, &op), 0)
	}
	c.txn.ThenOps = append(c.txn.ThenOps, write.ToTxn(request))
}

func (x *collections) useQueue(c *bankCall, k collectionKey) {
	if long := x.length(k) >= longQueue; x.odds(0.5) && !long {
		x.addOp(c, k.name, x.adding(c, k.typ, pick(x.World, 1, 1, 3, 12), 0))
		return
	}
	x.addOp(c, k.name, popping(k.typ, pick(x.World, 1, 1, 2, 9)))
}

// length returns the number of elements that a key's collection has in the checker's history.
func (x *collections) length(k collectionKey) int {
	s := x.newest(k.name).stored(0)
	if !s.Exists || s.Type != k.typ {
		return 0
	}
	n, err := collection.Len(s.Type, s.Body)
	if err != nil {
		x.fail("the head of %q: %v", k.name, err)
	}
	return int(n)
}

// move fills the call c with a transaction that pops an element from one queue and pushes it onto the other. Like a
// router's job, it works out in advance which element will be popped (C15). The transaction applies only under two
// conditions: the source queue is unchanged, and the pop gives the expected reply.
func (x *collections) move(c *bankCall, from collectionKey) {
	head, pop := x.newest(from.name), popping(from.typ, 1)
	seen, err := collection.Run(&pop, head.stored(0))
	if err != nil || head.deleted {
		x.useQueue(c, from)
		return
	}
	c.kind, c.txn.NonAtomic = transaction, false
	c.txn.Compare = []*kvpb.Compare{{Key: []byte(from.name), Condition: &kvpb.Condition{Is: &kvpb.Condition_Version{Version: head.version}}}}
	x.addOp(c, from.name, pop)
	c.txn.ThenOps[0].GetWrite().GetGeneric().Number = int64(seen.Reply.Checksum())
	to := x.queues[0]
	if to == from {
		to = x.queues[1]
	}
	push := x.adding(c, to.typ, 1, 0)
	push.Args = bulksOf(seen.Reply)
	x.addOp(c, to.name, push)
}

// useBag chooses an op that changes the bag k, and adds that op to the call. If the key currently holds a string,
// useBag often adds a deletion of the key instead.
func (x *collections) useBag(c *bankCall, k collectionKey) {
	if k.typ == collection.String {
		x.addOp(c, k.name, x.adding(c, k.typ, 1, 0))
		return
	}
	if s := x.newest(k.name).stored(0); s.Exists && s.Type == collection.String && len(c.txn.ThenOps) == 0 && x.odds(0.7) {
		c.txn.ThenOps = append(c.txn.ThenOps, blindDelete(k.name))
		return
	}
	if x.fieldsExpire && k.typ == collection.Hash && x.odds(0.4) {
		x.addOp(c, k.name, x.expiringFields())
		return
	}
	if length := x.length(k); length > x.rng.IntN(100) {
		x.addOp(c, k.name, x.removing(k, length))
		return
	}
	x.addOp(c, k.name, x.adding(c, k.typ, pick(x.World, 1, 4, 20), 0))
}

// remove adds an operation to the call c that removes a collection without reading it (C9). The operation either
// deletes the key or overwrites it with a string.
func (x *collections) remove(c *bankCall, k collectionKey) {
	op := blindDelete(k.name)
	if x.odds(0.4) {
		w := write.Write{Op: command.Put, Key: []byte(k.name), Value: fmt.Append(nil, "v", c.nextID())}
		op = write.ToTxn(w.Request())
	}
	c.txn.ThenOps = append(c.txn.ThenOps, op)
}

func blindDelete(key string) *kvpb.TxnOp {
	return write.ToTxn(&kvpb.Request{Call: &kvpb.Request_Delete{Delete: &kvpb.DeleteRequest{Key: []byte(key)}}})
}

// expire adds an Expire operation on the key k to the call c. Every call gets a different expiry time, so the checker
// can tell from the time which call has set it. Add no further operation to c, because the checker assumes that the
// Expire comes last.
func (x *collections) expire(c *bankCall, k collectionKey) {
	at := x.clock() + uint64(x.rng.IntN(100))
	for x.expiries[at] != nil {
		at++
	}
	x.expiries[at] = c
	request := &kvpb.ExpireRequest{Key: []byte(k.name), Expiry: &kvpb.Expiry{Is: &kvpb.Expiry_AtMs{AtMs: at}}}
	c.txn.ThenOps = append(c.txn.ThenOps, write.ToTxn(&kvpb.Request{Call: &kvpb.Request_Expire{Expire: request}}))
}

// readKeys fills the call c with reads. The call either reads all given keys in one transaction, or reads one random
// key. A read of one key may be a stale read.
func (x *collections) readKeys(c *bankCall, all []collectionKey) {
	switch n := x.rng.IntN(10); {
	case n < 3:
		c.kind = transaction
	case n < 4 && x.bank != nil:
		c.kind = staleRead
		fallthrough
	default:
		all = []collectionKey{pick(x.World, all...)}
	}
	for _, k := range all {
		if k.typ == collection.String && x.odds(0.5) {
			c.txn.ThenOps = append(c.txn.ThenOps, getOp(k.name))
			continue
		}
		x.addOp(c, k.name, pick(x.World, x.readAll(k.typ), x.readAll(k.typ), x.readSome(k.typ)))
	}
}

// multi fills the call with a transaction or a batch of several operations, some of which may use the same key. The
// call may begin by deleting a collection. It may end by setting an expiry, or with a write that fails and undoes all
// other writes.
func (x *collections) multi(c *bankCall) {
	c.kind, c.txn.NonAtomic = transaction, x.odds(0.5)
	if x.odds(0.15) {
		c.txn.ThenOps = append(c.txn.ThenOps, blindDelete(pick(x.World, x.bags...).name))
	}
	for range 2 + x.rng.IntN(3) {
		switch k := pick(x.World, x.bags...); x.rng.IntN(6) {
		case 0:
			x.addOp(c, k.name, x.readSome(k.typ))
		case 1:
			x.useQueue(c, pick(x.World, x.queues...))
		default:
			x.useBag(c, k)
		}
	}
	switch k := pick(x.World, x.bags...); {
	case !c.txn.NonAtomic && x.odds(0.4):
		never := &kvpb.Condition{Is: &kvpb.Condition_Version{Version: 1<<63 - 1}}
		put := &kvpb.PutRequest{Key: []byte(k.name), Condition: never}
		c.txn.ThenOps = append(c.txn.ThenOps, write.ToTxn(&kvpb.Request{Call: &kvpb.Request_Put{Put: put}}))
	case x.mix.expire > 0 && x.odds(0.15):
		x.expire(c, k)
	}
}

// element returns a unique element for a collection, such as "xxxx#7.2". "padding" is the number of leading x's. A
// long common prefix makes the separator keys in a sorted set's B+tree long, so even a small set gets a deep tree.
func element(c *bankCall, i, padding int) []byte {
	return fmt.Appendf(nil, "%s#%d.%d", strings.Repeat("x", padding), c.nextID(), i)
}

// fieldName makes every tenth name long enough for a node of its own.
func fieldName(n int) []byte {
	if n%10 == 0 {
		return fmt.Appendf(nil, "field%0260d", n)
	}
	return fmt.Append(nil, "field", n)
}

func elementID(element []byte) string { return string(element[bytes.IndexByte(element, '#')+1:]) }

// adding returns an op that adds new elements, each padded by the given number of bytes. If that number is 0, the
// padding is random.
func (x *collections) adding(c *bankCall, t collection.Type, count, padding int) collection.Op {
	c.adds[len(c.txn.ThenOps)] = true
	if t == collection.String {
		return x.editing(c)
	}
	if padding == 0 {
		// A value or member of 300 bytes is large enough to get a node of its own in the collection's B+tree.
		padding = pick(x.World, 10, 200, 200, 300)
	}
	op := collection.Op{Code: [...]collection.Code{
		collection.Hash: collection.HSet, collection.Set: collection.SAdd, collection.SortedSet: collection.ZAdd,
		collection.List: collection.LPush, collection.Stream: collection.XAdd,
	}[t]}
	if t == collection.Stream {
		op.Flags, op.Ints = collection.XAutoID, make([]int64, 5)
	}
	for i := range count {
		switch t {
		// Draw field names from a limited set, so that some writes overwrite an existing field of a hash.
		case collection.Hash, collection.Stream:
			op.Args = append(op.Args, fieldName(x.rng.IntN(max(60, 20*count))))
		case collection.SortedSet:
			op.Ints = append(op.Ints, collection.FromFloat(float64(x.rng.IntN(2))))
		default:
		}
		op.Args = append(op.Args, element(c, i, padding))
	}
	return op
}

func popping(t collection.Type, count int) collection.Op {
	op := collection.Op{Code: collection.RPop, Ints: []int64{int64(count)}}
	if t == collection.SortedSet {
		op.Code = collection.ZPopMin
	}
	return op
}

// removing returns an op that removes a few, many or all elements of a collection.
func (x *collections) removing(k collectionKey, length int) collection.Op {
	some := int64(pick(x.World, 1, 3, 1+x.rng.IntN(length), length))
	switch k.typ {
	case collection.Hash:
		op := collection.Op{Code: collection.HDel}
		for range some {
			op.Args = append(op.Args, fieldName(x.rng.IntN(400)))
		}
		return op
	case collection.Set:
		return collection.Op{Code: collection.SPop, Ints: []int64{some}}
	case collection.SortedSet:
		return pick(x.World, popping(k.typ, int(some)), collection.Op{Code: collection.ZRemRangeByRank, Ints: []int64{1, some}})
	case collection.List:
		return pick(x.World, popping(k.typ, int(some)), collection.Op{Code: collection.LTrim, Ints: []int64{some, -1}}, x.searching(k, some-1))
	default:
		return collection.Op{Code: collection.XTrim, Flags: collection.XMaxLen, Ints: []int64{max(0, int64(length)-some), 0, 0}}
	}
}

// searching returns an LREM of the element that the list now has at an index. With tiny thresholds, a shard refuses
// the whole call if the element is far from the head (C35).
func (x *collections) searching(k collectionKey, index int64) collection.Op {
	found, err := collection.Run(&collection.Op{Code: collection.LIndex, Ints: []int64{index}}, x.newest(k.name).stored(0))
	if err != nil {
		x.fail("element %d of %q: %v", index, k.name, err)
	}
	return collection.Op{Code: collection.LRem, Ints: []int64{1}, Args: [][]byte{found.Reply.Decode().Bytes}}
}

// expiringFields returns an op that gives a TTL to some or all fields of a hash.
func (x *collections) expiringFields() collection.Op {
	op := collection.Op{Code: collection.HExpire, Ints: []int64{1 + x.rng.Int64N(100)}}
	first := pick(x.World, 0, x.rng.IntN(60))
	for i := range pick(x.World, 5, 30, 30, 400) {
		op.Args = append(op.Args, fieldName(first+i))
	}
	return op
}

func (x *collections) readAll(t collection.Type) collection.Op {
	switch t {
	case collection.String:
		return collection.Op{Code: collection.GetRange, Ints: []int64{0, -1}}
	case collection.Hash:
		return collection.Op{Code: collection.HGetAll}
	case collection.Set:
		return collection.Op{Code: collection.SMembers}
	case collection.SortedSet:
		return collection.Op{Code: collection.ZRange, Ints: []int64{0, -1}}
	case collection.List:
		return collection.Op{Code: collection.LRange, Ints: []int64{0, -1}}
	default:
		return collection.DumpOp(0)
	}
}

// readSome returns an op that reads a few elements of a collection, or the length of a stream. Its reply is therefore
// short.
func (x *collections) readSome(t collection.Type) collection.Op {
	switch t {
	case collection.String:
		return collection.Op{Code: collection.BitCount, Ints: []int64{x.rng.Int64N(20), -1}}
	case collection.Hash:
		return collection.Op{Code: collection.HRandField, Flags: collection.HashWithValues, Ints: []int64{3}}
	case collection.Set:
		return collection.Op{Code: collection.SRandMember, Ints: []int64{3}}
	case collection.SortedSet:
		return collection.Op{Code: collection.ZRandMember, Ints: []int64{3}}
	case collection.List:
		return collection.Op{Code: collection.LIndex, Ints: []int64{x.rng.Int64N(20)}}
	default:
		return collection.Op{Code: collection.XLen}
	}
}
