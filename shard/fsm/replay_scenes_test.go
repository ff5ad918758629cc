package fsm_test

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/etcd"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/keys"
)

// playScenes meets every rule that depends on the level. A new rule needs commands here whose outcomes or stored bytes
// differ on its two sides. Changing a scene does not change the logs that exist.
//
// The scenes with megabytes of data come last, and only near the levels that they tell apart, because each digest reads
// the whole space.
func (r *recorder) playScenes() {
	r.propose(numbered(command.FeedSet, 1))
	r.propose(numbered(command.FeedSet, r.now()+60_000))
	r.propose(numbered(command.FeedKeepValues, 1))
	r.playStrings()
	r.playTransactions()
	r.playCollections()
	r.playLoads()
	r.playNamespaces()
	if r.level >= level.ColdStarts {
		r.playColdStart()
	}
	if r.level >= level.Leases {
		r.playLeases()
	}
	if r.level >= level.FreezeScopes {
		r.playScopedFreeze()
	}
	if r.level >= level.DividedEtcds {
		r.playDividedDeletion()
	}
	r.playWrongClocks()
	r.playUpkeep()
	if r.level >= level.Flushes {
		flush := r.step(command.TxnPrepare, write(command.CompareCount, "txn", 0, "txo"))
		flush.Step.Flush = true
		r.send(flush)
		r.propose(command.Command{Kind: command.TxnFinish, Step: &command.Step{Attempt: flush.Step.Attempt, Hash: 2, Commit: true}})
	}
	if r.level >= level.MajoritySync {
		r.playMajoritySync()
	}
	if r.level == past.WideTxns || r.level == past.WideParts {
		r.playWideTransactions()
	}
	r.playLongNames()
	r.playStandby()
	if r.level >= past.Bitmaps {
		r.playLongStrings()
	}
	if r.level >= level.StringDrafts {
		r.playStringDraft()
	}
	if r.level >= past.Large-1 && r.level <= past.Pruning {
		r.playLargeRemoval()
	}
	if r.level == past.Large-1 || r.level == past.Large {
		r.playLongOps()
	}
}

func (r *recorder) playStrings() {
	absent := command.Condition{Guard: command.IfAbsent}
	r.send(
		put("s", "1"), write(command.Increment, "s", 41, ""), write(command.IncrementFloat, "s", 0, "0.5"),
		write(command.Increment, "s", 1, ""), write(command.Append, "s", 0, "tail"), write(command.SetRange, "s", 10, "far"),
		write(command.SetBit, "bits", 9, "1"), write(command.SetBit, "bits", 9, "1"),
		guarded(put("s", "2"), absent), guarded(put("s", "2"), command.Condition{Guard: command.IfAbsent, OmitValue: true}),
		guarded(put("s", "2"), command.Condition{Guard: command.IfValue, Value: []byte("1")}),
		expiring(put("short", "1"), command.For, 50), expiring(put("long", "1"), command.For, 24*3600_000),
		expiring(put("dated", "1"), command.Until, r.now()+70), expiring(put("long", "2"), command.AsBefore, 0),
		expiring(write(command.Expire, "s", 0, ""), command.For, 48*3600_000),
	)
	r.propose(put("gone 1", "1"), put("gone 2", "2"), put("gone 3", "3"), write(command.Delete, "gone 1", 0, ""))
	r.send(write(command.DeleteRange, "gone", 1, "gonf"))
	r.pass(100)

	batch := r.inSession(command.Command{Kind: command.Batch, Writes: []command.Command{put("a", "1"), guarded(put("s", "3"), absent), put("b", "2")}})
	r.propose(batch)
	r.propose(batch)
	batch.Writes = batch.Writes[1:] // as a child of a split gets the retry
	r.propose(batch)
	batch.Atomic = true
	r.send(batch)
}

func (r *recorder) playTransactions() {
	present := guarded(write(command.Compare, "s", 0, ""), command.Condition{Guard: command.IfPresent})
	read := command.Command{Kind: command.Read, Key: []byte("s"), ReturnPrevious: true}
	r.send(txn(command.Txn, present, put("txn 1", "1"), read, put("txn 2", "2")))

	failing := txn(command.LargeTxn, put("txn 3", "3"), write(command.Increment, "s", 1, ""))
	failing.Atomic, failing.Quiet = true, true
	r.send(failing)

	// The two flags share a bit, whose meaning follows from the entry's format.
	limited := txn(command.Txn, put("txn 4", "4"), oversizedLoad())
	limited.ReturnPrevious = true
	r.propose(limited, numbered(command.FeedKeepValues, 1))
	limited.ReturnPrevious, limited.StopsAtLimit = false, true
	r.send(limited)

	unchanged := guarded(write(command.CompareRange, "none", 0, "nonf"), command.Condition{Guard: command.IfVersion})
	r.send(txn(command.LargeTxn, unchanged, put("txn 5", "5")))
	r.send(txn(command.LargeTxn, write(command.CompareCount, "gone", 1, "gonf"), put("txn 6", "6")))
	r.sendInPieces(put("txn 7", "7"), write(command.Append, "txn 7", 0, "7"))

	finish := r.prepare(present, put("txn 8", "8"), read)
	r.send(put("txn 8", "locked"))
	r.propose(finish)
	decide := r.step(command.TxnDecide, put("txn 9", "9"))
	r.send(decide)
	withOps := r.step(command.TxnDecide, put("txn 9", "10"))
	withOps.Step.ThenOthers.HasOps = true
	r.send(withOps)
	r.send(r.step(command.TxnAbort))
	r.propose(command.Command{Kind: command.TxnForget, Step: &command.Step{Forget: []command.Attempt{decide.Step.Attempt}}})
}

func (r *recorder) playCollections() {
	var fields []string
	for _, name := range names(100, 4) {
		fields = append(fields, name, filler(100))
	}
	r.send(
		op("hash", collection.HSet, 0, nil, fields...), op("hash", collection.HExpire, 0, []int64{20}, fields[0]),
		op("set", collection.SAdd, 0, nil, "a", "b", "c"), op("set", collection.SPop, 0, nil),
		op("{a}list", collection.RPush, 0, nil, "a", "b", "a"), op("{a}list", collection.LRem, 0, []int64{1}, "a"),
		op("{a}renamed", collection.Rename, 0, nil, "{a}list"), op("s", collection.SAdd, 0, nil, "wrong type"),
		op("zset", collection.ZAdd, 0, []int64{collection.FromFloat(2), collection.FromFloat(1)}, "a", "b"),
		op("zset", collection.ZPrune, 0, nil),
		op("uneven", collection.RPush, 0, nil, slices.Concat(names(130, 2), names(20, 200))...),
		op("bits", collection.SetBit, 0, []int64{3, 1}), op("s", collection.ApplyPatches, 0, []int64{0}, "p"),
	)
	r.send(
		txn(command.Txn, op("hash", collection.HScan, 0, []int64{0, 2})),
		txn(command.Txn, op("hash", collection.HScan, collection.HScanNoValues, []int64{0, 2})),
		txn(command.Txn, op("zset", collection.Dump, collection.ShortPage, []int64{0, 1})),
		txn(command.Txn, op("uneven", collection.Footprint, 0, nil)),
	)
	r.propose(slices.Repeat([]command.Command{addEntry("stream")}, 30)...)
	r.send(trimRoughly("stream"), op("stream", collection.XGroupCreate, 0, []int64{-1}, "group", "0"))
	ahead := collection.Op{Code: collection.XReadGroup, Flags: collection.XNew, Ints: make([]int64, 3), Args: words("group", "first")}
	ahead.Time = r.now() + 3600_000
	r.send(command.Command{Kind: command.Collection, Key: []byte("stream"), Value: collection.AppendOp(nil, &ahead)}, claim("stream"))
	r.pass(30)
}

func addEntry(key string) command.Command {
	return op(key, collection.XAdd, collection.XAutoID, make([]int64, 5), "field", filler(500))
}

func trimRoughly(key string) command.Command {
	return op(key, collection.XTrim, collection.XMaxLen|collection.XRoughly, []int64{5, 0, 0})
}

func claim(key string) command.Command {
	return op(key, collection.XAutoClaim, 0, []int64{1000, 10, 0, 0}, "group", "second")
}

func (r *recorder) playLoads() {
	r.send(
		load("loaded 1", collection.List, element("a"), element("b")),
		load("loaded 2", collection.Hash, element("field", "value", fmt.Sprint(r.now()+24*3600_000))),
		load("loaded 3", collection.Bitmap, element(fmt.Sprint(command.MaxValue), "x")),
		oversizedLoad(),
	)
}

// oversizedLoad meets the limit on the elements of a piece.
func oversizedLoad() command.Command {
	return load("oversized", collection.List, slices.Repeat(element("a"), 2049))
}

func (r *recorder) playNamespaces() {
	shop := keyspace.Namespace{Name: "shop"}
	key := string(shop.Database(0).Key([]byte("k")))
	r.send(put(key, "1"), expiring(put(key+"2", "2"), command.For, 5))
	freeze := command.Command{Kind: command.SetFreeze, Key: []byte(key), Number: int64(command.BeginFreeze), FreezeID: 9}
	r.propose(freeze)
	r.pass(10)
	r.send(write(command.Append, key+"2", 0, "overdue"))
	freeze.Number = int64(command.EndFreeze)
	r.propose(freeze)

	for _, kind := range []command.GateKind{command.GateClosed, command.GateOpen} {
		r.propose(write(command.SetGate, "", 0, string(command.Gate{Prefix: string(shop.Prefix()), Kind: kind, Epoch: 1}.Encode())))
		r.send(put(key, "behind a gate"))
	}
	recall := put(key, "recalled")
	recall.WriterEpoch = command.RecallEpoch
	r.send(recall)

	// Any client could write such a head before there were etcds.
	head, record := etcd.NewHead(etcd.MinHistoryMs), string(etcd.Prefix(keyspace.EtcdPrefix("plain")).Head())
	r.send(put(record, string(head.Encode())))
	r.propose(guarded(write(command.Evict, record, 0, ""), command.Condition{Guard: command.IfVersion, Version: new(r.machine.State()).Version()}))
	for _, c := range []etcd.Command{
		{Kind: etcd.Create},
		{Kind: etcd.Transact, Txn: etcd.Txn{Then: []etcd.Op{{Kind: etcd.Put, Span: etcd.Span{Key: []byte("k")}}}}},
	} {
		r.send(command.Command{Kind: command.Etcd, Key: etcd.Prefix(keyspace.EtcdPrefix("config")).Head(), Value: c.Encode()})
	}
}

func (r *recorder) playColdStart() {
	c := etcd.Command{Kind: etcd.Transact, Txn: etcd.Txn{Then: []etcd.Op{{Kind: etcd.Put, Span: etcd.Span{Key: []byte("k")}}}}}
	r.coldStart = true
	r.propose(put("cold", "1"), command.Command{Kind: command.Etcd, Key: etcd.Prefix(keyspace.EtcdPrefix("config")).Head(), Value: c.Encode()})
}

// playLeases extends a lock and a lease of an etcd, and then lets them end. That deletes the lease's key.
func (r *recorder) playLeases() {
	const id, ttlMs = 7, 5000
	prefix := etcd.Prefix(keyspace.EtcdPrefix("config"))
	version := func() uint64 { return new(r.machine.State()).Version() }
	toEtcd := func(c etcd.Command) {
		r.send(command.Command{Kind: command.Etcd, Key: prefix.Head(), Value: c.Encode()})
	}

	lock := expiring(put("held", "1"), command.For, ttlMs)
	lock.Expiry.IsLease = true
	r.send(lock)
	lockVersion := version()
	toEtcd(etcd.Command{Kind: etcd.Grant, Lease: id, TTL: ttlMs / 1000})
	timerVersion := version()
	toEtcd(etcd.Command{Kind: etcd.Transact, Txn: etcd.Txn{Then: []etcd.Op{{Kind: etcd.Put, Span: etcd.Span{Key: []byte("k")}, Lease: id}}}})

	r.aheadMs = ttlMs
	reaps := []command.Command{fsm.Reap([]byte("held"), lockVersion), fsm.Reap(prefix.Timer(id), timerVersion)}
	for i := range reaps {
		reaps[i].Expiry = command.Expiry{Lifetime: command.For, Ms: ttlMs, IsLease: true}
	}
	r.propose(reaps...)
	r.pass(ttlMs)
}

func (r *recorder) playWrongClocks() {
	const hourMs = 3600_000
	rightMs := r.now()
	r.send(expiring(put("early", "1"), command.For, hourMs))
	r.pass(2 * hourMs)
	r.send(
		expiring(put("lock", "1"), command.For, hourMs/2), expiring(put("lease", "1"), command.For, 5*hourMs),
		addEntry("jobs"), op("jobs", collection.XGroupCreate, 0, []int64{-1}, "group", "0"),
		op("jobs", collection.XReadGroup, collection.XNew, make([]int64, 3), "group", "first"),
	)
	r.propose(numbered(command.ResetTime, rightMs))
	r.pass(1)
	r.send(
		write(command.Append, "lock", 0, "2"), write(command.Append, "lease", 0, "2"),
		claim("jobs"),
	)
	r.propose(numbered(command.EndRedating, max(1, r.machine.State().LastReset.FromMs)))
}

func (r *recorder) playUpkeep() {
	r.propose(command.Command{Kind: command.RaiseFence, Fence: command.Fence{Term: 1, Number: 1}})
	r.propose(command.Command{Kind: command.Mark, Fence: command.Fence{Term: 1, Number: 2}, Value: []byte("split")})
	r.propose(command.Command{Kind: command.EndShard, Fence: command.Fence{Term: 1, Number: 1}, Value: []byte("outdated")})
	r.propose(command.Command{Kind: command.Verify, Value: []byte("range")})
	r.propose(numbered(command.Count, 100))
	r.propose(numbered(command.FeedTrim, 2))
	r.propose(numbered(command.FeedTrimValues, 2))
	r.propose(numbered(command.FeedKeepValues, 0))
	r.send(write(command.Delete, "hash", 0, ""))
	it, err := r.view.Iterate(keys.Garbage.Bounds())
	check(r.t, err)
	defer it.Close()
	if it.First() {
		garbage, _ := keys.ParseTreeKey(bytes.Clone(it.Key()))
		r.propose(fsm.Reclaim([]keys.TreeKey{garbage}))
	}
}

// playMajoritySync leaves the rule on, so that the later scenes store their states with it.
func (r *recorder) playMajoritySync() {
	on, ending, off := command.MajorityOn, command.MajorityEnding, command.MajorityOff
	for _, stage := range []command.MajoritySync{on, off, ending, on, ending, off, on} {
		r.propose(stage.Command())
	}
}

func (r *recorder) playLongNames() {
	long := filler(collection.MaxShortName + 1)
	r.send(
		op("long key", collection.SAdd, 0, nil, filler(5<<10)), op("long member", collection.SAdd, 0, nil, long),
		load("long field", collection.Hash, element(long, "1")), load("long scored", collection.SortedSet, element(long, "1")),
		put("chunks", long), write(command.Append, "chunks", 0, "1"),
		put("{b}from", long), op("{b}to", collection.Rename, 0, nil, "{b}from"),
	)
}

func (r *recorder) playStandby() {
	setMode := func(kind command.ModeKind, epoch uint64) {
		r.propose(command.Command{Kind: command.SetMode, Value: command.Mode{Kind: kind, Epoch: epoch}.AppendTo(nil)})
	}
	if r.level >= past.Modes {
		r.propose(put("copy 1", filler(1<<20)), put("copy 2", "2"))
	}
	setMode(command.Standby, 1)
	r.send(put("copy 3", "of a client"))
	removal := write(command.DeleteRange, "copy", 10, "copz")
	removal.WriterEpoch = 1
	r.send(removal)
	setMode(command.ReadWrite, 2)
	r.pass(1)
}

func (r *recorder) playLongStrings() {
	whole := op("bitmap", collection.GetRange, 0, []int64{0, -1})
	whole.Kind = command.Collection
	r.send(op("bitmap", collection.SetBit, 0, []int64{8 * command.MaxValue, 1}))
	r.sendInPieces(whole, write(command.Append, "bitmap", 0, "after the read"))
	r.sendInPieces(put("long string", filler(command.MaxValue+1)))
}

// playLargeRemoval leaves more stale names than one step prunes, and prunes them after the end of their burst.
func (r *recorder) playLargeRemoval() {
	r.addMembers("ranking", names(4200, 700))
	r.send(op("ranking", collection.ZRemRangeByRank, 0, []int64{0, 2099}))
	r.pass(5000)
}

func (r *recorder) playLongOps() {
	r.send(op("searched", collection.RPush, 0, nil, slices.Repeat([]string{filler(250)}, 20_000)...))
	r.send(op("searched", collection.LRem, 0, []int64{0}, "absent"))
	if r.level < past.Large { // Such a removal is expensive, yet must leave no stale names.
		r.addMembers("large leaves", names(260, 63<<10))
		r.send(op("large leaves", collection.ZRemRangeByRank, 0, []int64{0, 129}))
	}
}

func (r *recorder) playWideTransactions() {
	absent := guarded(write(command.Compare, "none", 0, ""), command.Condition{Guard: command.IfAbsent})
	parts := append(slices.Repeat([]command.Command{absent}, command.MaxTxnOps), put("wide", "1"))
	r.send(txn(command.LargeTxn, parts...), r.step(command.TxnDecide, parts...))
}

// raiseWithPreparedParts ends parts after the raise, which must still follow the rules of their own level. The same
// writes then follow the rules of the floor.
func (r *recorder) raiseWithPreparedParts() {
	writes := func(key string) []command.Command {
		return slices.Concat(slices.Repeat([]command.Command{addEntry(key + " stream")}, 30), []command.Command{
			trimRoughly(key + " stream"), op(key+" set", collection.SAdd, 0, nil, filler(5<<10)),
			op(key+" hash", collection.HSet, 0, nil, "f", "v"), op(key+" hash", collection.HExpire, 0, []int64{60_000}, "f"),
		})
	}
	r.send(put("raised string", filler(collection.MaxShortName)))
	ofStrings := r.prepare(write(command.Append, "raised string", 0, "1"), expiring(put("raised lock", "1"), command.For, 60_000))
	ofCollections := r.prepare(writes(fmt.Sprint("before ", r.nextID()))...)
	aborted := r.prepare(put("aborted", "1"))
	aborted.Step.Commit = false
	batch := r.inSession(command.Command{Kind: command.Batch, Writes: []command.Command{put("a", "3"), put("b", "4")}})
	r.propose(batch)

	r.propose(numbered(command.RaiseLevel, uint64(max(r.level, level.Oldest))))
	r.propose(ofStrings, ofCollections, aborted)
	r.propose(batch)
	batch.Writes = batch.Writes[1:]
	r.propose(batch)
	r.send(txn(command.Txn, writes(fmt.Sprint("after ", r.nextID()))...), write(command.Append, "raised string", 0, "2"))
	r.propose(numbered(command.Count, command.MaxCountBytes))
	r.pass(61_000)
}
