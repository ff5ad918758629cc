package sim

import (
	"bytes"
	"maps"
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/cut"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/collection/edit"
	"github.com/miruvor/miruvor/shard/delta"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// follower simulates a continuous backup ("miructl backup follow"). It is unrelated to Raft followers. It uses the
// real packages router/routing/cut and shard/delta.
//
// Each iteration takes a consistent snapshot, and saves the changes since the previous one. As a check, it also reads
// the new snapshot in full. The result must equal the first snapshot plus all saved changes (B9, B10). After a router
// crash, the backup resumes where the saved changes end.
type follower struct {
	bank *bank
	// positions says how far each shard is backed up. If it is nil, the next backup is a full one.
	positions []*kvpb.CutPosition
	keys      map[string]*savedKey
	round     *followerRound
	done      bool // set once the backup has caught up with the workload's last call
}

// savedKey is one key in the simulated backup: its record and, for a collection, its elements.
type savedKey struct {
	*kvpb.Record
	elements []collection.Element
}

// followerRound is one iteration of the simulated continuous backup. It takes one consistent snapshot, and reads the
// changes since the previous snapshot.
type followerRound struct {
	backup
	follower *follower
	open     int // the number of reads in flight
	failure  *kvpb.ErrorDetail
	changed  []*kvpb.Record
	whole    map[string]*savedKey
}

// followerTimeout is how long the continuous backup may take for one snapshot. After that time it assumes that its
// router has died, and gives that snapshot up.
const followerTimeout = 600 * millisecond

// followed reports whether this run simulates "miructl backup follow".
func (b *bank) followed() bool { return b.seed%5 < 2 }

// startFollower starts the continuous backup. It waits for the first, full backup, so that the incremental backups
// cover all of the run's writes.
func (b *bank) startFollower() {
	f := &follower{bank: b}
	b.follower = f
	f.next()
	b.poll(followerTimeout, func() bool { return f.positions != nil })
}

func (f *follower) next() {
	b := f.bank
	if f.done {
		return
	}
	r := &followerRound{follower: f, whole: map[string]*savedKey{}}
	f.round = r
	r.backup = backup{router: pick(b.World, b.routers...), respond: func(*kvpb.Response) { r.pause() }, readAll: r.readAll}
	r.begin(cut.Config{HoldHistory: true})
	b.after(followerTimeout, r.pause)
}

// pause ends this iteration of the continuous backup, and schedules the next iteration after a random delay. It does
// nothing if this iteration has already ended.
func (r *followerRound) pause() {
	if f := r.follower; f.round == r {
		f.round = nil
		f.bank.after(f.bank.between(5*millisecond, 80*millisecond), f.next)
	}
}

func (r *followerRound) readAll() {
	f := r.follower
	for _, pin := range r.cut.Pins {
		r.scan(pin)
	}
	if f.positions == nil {
		return
	}
	spans, err := delta.Spans(f.positions, r.cut.Positions())
	if err != nil {
		f.bank.fail("the positions of two cuts do not fit: %v", err)
	}
	for _, span := range spans {
		r.readSpan(span)
	}
}

// ask sends a read request to a pin. A successful response goes to the callback. The first error is saved in r.failure.
// The response to the last outstanding read also completes this iteration of the backup.
func (r *followerRound) ask(pin cut.Pin, request *kvpb.Request, then func(*kvpb.Response)) {
	r.open++
	r.askPin(pin, request, func(response *kvpb.Response) {
		if d := response.GetError(); d == nil {
			then(response)
		} else if r.failure == nil {
			r.failure = d
		}
		r.open--
		if r.open == 0 {
			r.complete()
		}
	})
}

func (r *followerRound) scan(pin cut.Pin) {
	r.ask(pin, r.cut.Page(pin, &kvpb.ScanPageRequest{WithTypes: true}), func(response *kvpb.Response) {
		for _, record := range response.GetPinPage().Records {
			key := &savedKey{Record: record}
			r.whole[string(record.Key)] = key
			r.follower.bank.collections.checkSaved(record)
			if record.Type != kvpb.ValueType_VALUE_TYPE_STRING {
				r.dump(pin, key)
			}
		}
	})
}

func (r *followerRound) dump(pin cut.Pin, key *savedKey) {
	op := collection.DumpOp(uint64(len(key.elements)))
	r.ask(pin, r.cut.Get(pin, write.OpRead(key.Key, collection.AppendOp(nil, &op)).GetGet()), func(response *kvpb.Response) {
		piece, err := collection.ParsePiece(collection.Reply(response.GetPinGet().Value).Decode().Bytes)
		if err != nil {
			r.follower.bank.fail("the dump of %q at a cut: %v", key.Key, err)
			return
		}
		key.elements = append(key.elements, piece.Elements...)
		if !piece.Last {
			r.dump(pin, key)
		}
	})
}

func (r *followerRound) readSpan(span *delta.Span) {
	b, from := r.follower.bank, span.Next
	pin := r.cut.PinAt(partition.Hash(from.Range.First))
	r.ask(pin, r.cut.Changes(pin, from), func(response *kvpb.Response) {
		if lossy := b.pd.records[pin.Shard-1].GetFormation().NewestLoss(); from.Position.Generation < lossy && lossy <= pin.Position.Generation {
			b.fail("shard %v continues a chain from generation %d, although generation %d began with a loss", pin.Shard, from.Position.Generation, lossy)
		}
		page := cut.ChangesOf(response.GetPinPage())
		if err := span.Accept(page); err != nil {
			b.fail("shard %v: %v", pin.Shard, err)
			return
		}
		r.changed = append(r.changed, page.Records...)
		if span.Next != nil {
			r.readSpan(span)
		}
	})
}

func (r *followerRound) complete() {
	f, b := r.follower, r.follower.bank
	switch {
	case f.round != r:
	case r.failure.GetReason() == kvpb.Reason_REASON_HISTORY_GONE:
		if !b.trims() && !slices.ContainsFunc(b.pd.records, func(s shardRecord) bool { return s.GetFormation().NewestLoss() > 0 }) {
			b.fail("a chain ends, although nothing was trimmed or lost: %s", r.failure.Message)
		}
		b.counts.Chains++
		f.positions = nil
	case r.failure.GetReason() == kvpb.Reason_REASON_INVALID_ARGUMENT:
		b.fail("a store refuses the read of a cut: %s", r.failure.Message)
	case r.failure != nil:
	case f.positions == nil:
		f.positions, f.keys = r.cut.Positions(), r.whole
	default:
		f.positions = r.cut.Positions()
		f.apply(r.changed, r.whole)
		f.compare(r.whole)
		f.done = b.closed
	}
	r.end(nil)
}

// apply adds the records of an incremental backup to f.keys, the data that has been backed up so far.
//
// The record of a changed collection may come without its elements, which a real backup would then fetch from the
// stores. The simulator takes them from "whole" instead, a full copy of the data at the time of this backup.
func (f *follower) apply(changed []*kvpb.Record, whole map[string]*savedKey) {
	f.bank.counts.Deltas++
	for _, record := range changed {
		name := string(record.Key)
		old, now, saved := f.keys[name], whole[name], &savedKey{Record: record}
		switch {
		case record.Deleted:
			delete(f.keys, name)
			continue
		case record.Type == kvpb.ValueType_VALUE_TYPE_STRING, now == nil:
		case len(record.Value) > 0:
			piece, _ := collection.ParsePiece(record.Value)
			saved.Value, saved.elements = nil, piece.Elements
		case record.Edit == nil:
			saved.elements = now.elements
		case old == nil || old.Version != record.Edit.FromVersion:
			f.bank.fail("a delta edits version %d of %q, and the backup has %v", record.Edit.FromVersion, name, old)
		default:
			f.bank.counts.Edits++
			saved.elements = edited(old.elements, record.Edit.Runs, now.elements)
		}
		f.keys[name] = saved
	}
}

func edited(old []collection.Element, runs []byte, now []collection.Element) (elements []collection.Element) {
	part := func(of []collection.Element, from, count uint64) []collection.Element {
		return of[min(from, uint64(len(of))):min(from+count, uint64(len(of)))]
	}
	e, _ := edit.Parse(runs)
	for _, run := range e.Runs {
		if run.Inserted {
			elements = append(elements, part(now, uint64(len(elements)), run.Count)...)
		} else {
			elements = append(elements, part(old, run.From, run.Count)...)
		}
	}
	return append(elements, part(old, e.Rest, uint64(len(old)))...)
}

// compare fails the run unless the continuous backup holds the same data as the full snapshot "whole". Extra keys in
// the backup are tolerated if they have expired, because their deletion may reach the backup later.
func (f *follower) compare(whole map[string]*savedKey) {
	b := f.bank
	latestMs := uint64(b.wallTime().UnixMilli() + b.mostSkew)
	for _, name := range slices.Concat(slices.Sorted(maps.Keys(whole)), slices.Sorted(maps.Keys(f.keys))) {
		switch saved, now := f.keys[name], whole[name]; {
		case now == nil && saved.ExpiryMs != 0 && saved.ExpiryMs <= latestMs:
		case now == nil || saved == nil || !saved.equals(now):
			b.fail("base and deltas give %q as %.300v, and the cut has %.300v", name, saved, now)
		}
	}
}

func (k *savedKey) equals(other *savedKey) bool {
	sameWords := func(a, b collection.Element) bool { return slices.EqualFunc(a, b, bytes.Equal) }
	return k.Version == other.Version && k.ExpiryMs == other.ExpiryMs && k.Type == other.Type &&
		bytes.Equal(k.Value, other.Value) && slices.EqualFunc(k.elements, other.elements, sameWords)
}
