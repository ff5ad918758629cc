package sim

import (
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/cut"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/request"
)

// snapshotOf returns a call that takes a client's snapshot of a range, and reads it. The checker treats it as a
// transaction that reads all keys of the range.
func (b *bank) snapshotOf(r *keyRange) *bankCall {
	c := b.reading(snapshotRead, r.keys)
	c.over = r
	return c
}

func (r *router) serveSnapshot(c *bankCall, respond func(*kvpb.Response)) {
	k := &backup{router: r, call: c}
	k.start, k.limit = c.over.bounds()
	k.respond = func(response *kvpb.Response) {
		if response.GetError() == nil {
			c.cut = k.cut
		}
		respond(response)
	}
	k.readAll = func() { k.read(k.cut.Pins, k.start) }
	if r.bank.odds(0.3) {
		k.readAll = func() { k.get(c.over.keys) }
	}
	k.begin(cut.Config{Snapshot: &cut.Snapshot{
		Owner: 1, Ranges: []*kvpb.SnapshotRange{{Start: k.start, End: k.limit}}, Hashes: partition.OfKeys(k.start, k.limit),
	}})
}

// get reads the keys from the pins, one after another.
func (k *backup) get(names []string) {
	if len(names) == 0 {
		k.end(k.call.answerFrom(k.records))
		return
	}
	key := []byte(names[0])
	pin := k.cut.PinOf(key)
	k.askPin(pin, k.cut.Get(pin, &kvpb.GetRequest{Key: key}), func(response *kvpb.Response) {
		got := response.GetPinGet()
		if got == nil {
			k.end(response)
			return
		}
		if got.Found {
			k.records = append(k.records, &kvpb.Record{Key: key, Value: got.Value, Version: got.Version})
		}
		k.get(names[1:])
	})
}

// cache is a client that takes one snapshot of a range after another. It applies the shards' changes between two of them
// to the first, which must give the second. In a till, the sum must also be right at the end of each commit.
type cache struct {
	*teller
	over *keyRange
	base *bankCall // the last snapshot that the changes have reached; nil at the start, and after a gap in the history
}

// catchUp is one attempt to lead a cache from its base to a later snapshot.
type catchUp struct {
	*cache
	target  *bankCall
	records map[string]keyRead
	ended   bool
}

func (x *cache) next() {
	b := x.bank
	if x.idle = b.closed; x.idle {
		return
	}
	if x.base == nil {
		for _, id := range b.shardIDs() {
			if leader := b.leader(id); leader != nil {
				b.askPage(leader, id, &kvpb.FeedPageRequest{}, func(*kvpb.Response) {}) // starts the recording (F3)
			}
		}
	}
	b.after(b.between(10*millisecond, 60*millisecond), x.takeSnapshot)
}

func (x *cache) takeSnapshot() {
	c := x.bank.snapshotOf(x.over)
	x.do(c, func() {
		switch {
		case c.outcome != answered:
			x.next()
		case x.base == nil:
			x.base = c
			x.next()
		default:
			u := &catchUp{cache: x, target: c, records: recordsOf(x.base)}
			x.bank.after(tryTimeout, u.end)
			u.follow(c.cut.Pins, nil)
		}
	})
}

func recordsOf(snapshot *bankCall) map[string]keyRead {
	records := map[string]keyRead{}
	for _, r := range snapshot.answeredStep().reads {
		records[r.key] = r
	}
	return records
}

// follow applies the changes of each pin's shard up to that pin. If "at" is nil, those of pins[0] begin at the base.
func (u *catchUp) follow(pins []cut.Pin, at *kvpb.FeedPosition) {
	b := u.bank
	if len(pins) == 0 {
		u.compare()
		u.base = u.target
		u.end()
		return
	}
	pin := pins[0]
	if at == nil {
		at = u.base.cut.PinAt(pin.Hashes.First).Position
	}
	b.askPage(b.nodes[pin.Store-1], pin.Shard, &kvpb.FeedPageRequest{After: at}, func(r *kvpb.Response) {
		b.after(b.hop(), func() { u.receive(pins, r) })
	})
}

func (u *catchUp) receive(pins []cut.Pin, r *kvpb.Response) {
	page, upTo := r.GetFeedPage(), pins[0].Position.Version
	switch {
	case u.ended:
	case r.GetError().GetReason() == kvpb.Reason_REASON_HISTORY_GONE:
		u.base = nil
		u.end()
	case page == nil:
		u.end()
	case page.Reached.Version < upTo:
		u.apply(pins[0].Shard, page.Changes, upTo)
		u.follow(pins, page.Reached)
	default:
		u.apply(pins[0].Shard, page.Changes, upTo)
		u.follow(pins[1:], nil)
	}
}

func (u *catchUp) apply(id ident.ShardID, changes []byte, upTo uint64) {
	b := u.bank
	var change keys.Change
	for rest := (keys.Page{Bytes: changes}); len(rest.Bytes) > 0; {
		if err := rest.Next(&change); err != nil {
			b.fail("shard %v: the changes after %v: %v", id, u.base, err)
			return
		}
		if rest.Version > upTo {
			return
		}
		key := string(change.Key)
		switch was, selected := u.records[key]; {
		case !selected:
		case was.version >= rest.Version:
			b.fail("shard %v repeats version %d of %q, which %v has shown", id, rest.Version, key, u.base)
		case change.Deleted:
			u.records[key] = keyRead{key: key}
		default:
			u.records[key] = keyRead{key, string(change.Value), rest.Version}
		}
		if u.over == b.till && change.Remaining == 1 {
			b.counts.CommitEnds++
			b.checkSum(b.till, "the end of a commit", u.reads())
		}
	}
}

func (u *catchUp) reads() (all []keyRead) {
	for _, key := range u.over.keys {
		all = append(all, u.records[key])
	}
	return all
}

// compare allows one difference: a record expires before the change that removes it.
func (u *catchUp) compare() {
	b := u.bank
	b.counts.CatchUps++
	for _, want := range u.target.answeredStep().reads {
		got := u.records[want.key]
		expires := slices.ContainsFunc(b.changes(want.key), func(e *effect) bool { return e.version == got.version && e.expiry != 0 })
		if got != want && (want.value != "" || !expires) {
			b.fail("%v and the later changes give %+v, and %v has %+v", u.base, got, u.target, want)
		}
	}
}

func (u *catchUp) end() {
	if !u.ended {
		u.ended = true
		u.next()
	}
}

// The rest of this file has the scripted scenarios for snapshots.

// snapshotsBeforeFinish takes snapshots while two acknowledged transactions are still prepared in the other shard. A
// snapshot of all shards must not show half of the first, and one of the till must not miss the second.
func snapshotsBeforeFinish(s bankScene) {
	s.hold(request.TxnFinish)
	s.run(s.pay(s.accounts[0], s.accounts[1]))
	s.run(s.set(s.notes[0], s.till.keys[0]))
	s.begin(s.snapshotOf(s.accountRange()))
	s.begin(s.snapshotOf(s.till))
	s.advance(s.between(20*millisecond, 2*lockWait))
}

// commitBetweenPins lets a whole transfer pass after the first shard has taken its pin for a snapshot, and before the
// second does.
func commitBetweenPins(s bankScene) {
	pins := s.holdCutStep(kvpb.CutStep_CUT_STEP_SNAPSHOT_PIN, otherShard)
	c := s.snapshotOf(s.accountRange())
	s.begin(c)
	s.awaitHeld(pins)
	s.advance(10 * millisecond)
	s.run(s.pay(s.accounts[0], s.accounts[1]))
	s.run(s.reading(plainCall, s.accounts[1:2]))
	s.release(pins)
	s.awaitEnd(c)
}
