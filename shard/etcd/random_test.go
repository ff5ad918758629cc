package etcd_test

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/threshold"
	"github.com/miruvor/miruvor/shard/etcd"
)

func TestRandomCommandsMatchTheModel(t *testing.T) {
	defer threshold.UseTiny()()
	seeds := uint64(100)
	if testing.Short() {
		seeds = 15
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := newWorld(t, seed)
			w.level = level.Oldest
			for step := range uint64(400) {
				if step == seed%4*100 {
					w.level = level.Newest
				}
				w.act()
			}
			w.checkNothingLeaks()
		})
	}
}

// Replicas of different releases must store the same. If the digest changes, that needs a new feature level.
func TestCommandsStoreAsAtLevel15(t *testing.T) {
	w, digest := newWorld(t, 1), sha256.New()
	w.level = 15
	for range 1500 {
		w.act()
		for _, key := range slices.Sorted(maps.Keys(w.records)) {
			fmt.Fprintf(digest, "%q %v", key, w.records[key])
		}
	}
	if got, want := fmt.Sprintf("%x", digest.Sum(nil)[:8]), "1de8bcb17968dd86"; got != want {
		t.Errorf("the digest is %s, want %s", got, want)
	}
}

// world runs a shard and the model side by side.
type world struct {
	*shard
	random *rand.Rand
	model  *model
	// highest is the highest revision that any client has seen.
	highest    int64
	wrongStamp bool

	backup      map[string]etcd.Record
	backupModel *model
}

func newWorld(t *testing.T, seed uint64) *world {
	return &world{shard: newEtcd(t), random: rand.New(rand.NewPCG(seed, 0)), model: newModel()}
}

func (w *world) act() {
	switch n := w.random.IntN(100); {
	case n < 55:
		w.run(etcd.Command{Kind: etcd.Transact, Txn: w.txn(2)})
	case n < 67:
		w.run(etcd.Command{Kind: pick(w, etcd.Grant, etcd.Grant, etcd.Renew, etcd.Revoke), Lease: w.lease(), TTL: w.random.Int64N(900)})
	case n < 73:
		w.run(etcd.Command{Kind: etcd.Compact, Revision: w.revision()})
	case n < 74:
		w.run(etcd.Command{Kind: etcd.SetHistory, HistoryMs: pick[uint64](w, 0, second, 3*minute)})
	case n < 85:
		w.reapSome()
	case n < 97:
		w.raceWithTrimming()
	default:
		w.disturb()
	}
	if !w.wrongStamp {
		w.checkEvents()
		w.checkLeases()
	}
}

func (w *world) disturb() {
	switch n := w.random.IntN(4); {
	case n == 0:
		w.nowMs += second
		w.recoveries++
		w.wrongStamp = true
	case n == 1 && w.backup != nil:
		w.nowMs += second
		if w.random.IntN(2) == 0 {
			w.restore(w.backup)
		} else { // a recovery loses all writes since then
			w.records = maps.Clone(w.backup)
			w.recoveries++
		}
		w.model, w.wrongStamp = w.backupModel.clone(), true
	case n == 2:
		w.nowMs += w.random.Uint64N(10 * minute)
	default:
		w.backup, w.backupModel = maps.Clone(w.records), w.model.clone()
	}
}

func (w *world) run(c etcd.Command) {
	if c.Validate() != nil {
		return
	}
	records, era := maps.Clone(w.records), w.head().Era
	divided := false
	w.betweenSteps = func() {
		divided = true
		if got, _ := w.read(allKeys, etcd.After(w.head().Revision), nil); !slices.Equal(got, w.model.keys.describe(allKeys)) {
			w.t.Fatalf("between two steps of %+v, a read gets %v", c, got)
		}
	}
	out := w.send(c)
	w.betweenSteps = nil
	divided = divided || records[string(prefix.Progress())].Version != w.records[string(prefix.Progress())].Version
	if w.level >= level.DividedEtcds { // A command may also take a step of the history.
		defer func() { w.model.floor = max(w.model.floor, w.head().Floor) }()
	}
	switch head := w.head(); {
	case w.wrongStamp:
		if head.Horizon <= w.highest || head.Era == era || head.Holds(etcd.After(w.highest)) {
			w.t.Fatalf("clients have seen revision %d in era %d, and the head is %+v", w.highest, era, head)
		}
		w.model.jump(head.Horizon)
		w.wrongStamp = false
	case out.Refusal != 0 && !divided && !sameRecords(records, w.records):
		w.t.Fatalf("the refusal %q has changed records", out.Refusal)
	}
	next := w.model.clone()
	want, responses := next.apply(&c)
	if !reflect.DeepEqual(out, want) {
		w.t.Fatalf("%+v\n got: %+v\nwant: %+v", c, out, want)
	}
	w.highest = max(w.highest, out.Revision)
	if out.Refusal != 0 {
		return
	}
	w.model = next
	if c.Kind != etcd.Transact {
		return
	}
	if got := w.responses(must(c.Txn.Steps(&out))); !reflect.DeepEqual(got, responses) {
		w.t.Fatalf("%+v\n got: %+v\nwant: %+v", c, got, responses)
	}
}

func (w *world) responses(txn etcd.Step) (all []response) {
	head := w.head()
	for _, s := range txn.Steps {
		if s.Op.Kind == etcd.Nested {
			all = append(all, w.responses(s)...)
			continue
		}
		seen, intact := w.read(s.Op.Span, s.At, nil)
		if !intact || !head.Holds(s.At) {
			w.t.Fatalf("a read before %v fails at once, with the head %+v", s.At, head)
		}
		all = append(all, response{seen, s.Revision})
	}
	return all
}

// reapSome may stop between two steps of trimming. The model takes from the shard when leases and changes become too old.
func (w *world) reapSome() {
	until := w.nowMs + w.random.Uint64N(2*minute)
	for range w.random.IntN(6) {
		if !w.reapNext(until) {
			w.nowMs = max(w.nowMs, until)
			return
		}
		for w.head().Divided {
			w.must(etcd.Command{})
		}
		for id := range w.model.leases {
			if _, ok := w.records[string(prefix.Lease(id))]; !ok {
				w.model.apply(&etcd.Command{Kind: etcd.Revoke, Lease: id})
			}
		}
		head := w.head()
		if head.Floor < w.model.floor || head.Revision != w.model.revision {
			w.t.Fatalf("the head is %+v, and the model has revision %d and floor %d", head, w.model.revision, w.model.floor)
		}
		w.model.floor, w.highest = head.Floor, max(w.highest, head.Revision)
	}
}

// raceWithTrimming reads at any revision, while the etcd moves on. The result must be right if the head says so afterwards.
func (w *world) raceWithTrimming() {
	w.run(etcd.Command{})
	revision := w.model.revision - w.random.Int64N(8)
	if w.random.IntN(2) == 0 {
		revision = w.head().Horizon + w.random.Int64N(3) - 1
	}
	keys, known := w.model.past[revision]
	if !known {
		return
	}
	got, intact := w.read(allKeys, etcd.After(revision), func() {
		w.run(etcd.Command{Kind: etcd.Transact, Txn: w.txn(1)})
		if w.random.IntN(3) == 0 {
			w.run(etcd.Command{Kind: etcd.Compact, Revision: w.revision()})
			w.reapSome()
		}
	})
	head, want := w.head(), keys.describe(allKeys)
	holds := head.Holds(etcd.After(revision))
	if (revision >= head.Floor && !holds) || (holds && (!intact || !slices.Equal(got, want))) {
		w.t.Fatalf("a read at %d with the head %+v\n got: %v %v\nwant: %v", revision, head, got, intact, want)
	}
}

// checkEvents checks the oldest watch that the head allows, and the previous values that it promises.
func (w *world) checkEvents() {
	head := w.head()
	var got, want []string
	for _, c := range w.events(head.Horizon) {
		got = append(got, describe(&c))
		previous, stored := w.change(c.Previous)
		if c.Replaces() && head.Holds(c.At) && (!stored || !bytes.Equal(previous.Key, c.Key) || len(previous.Value) != c.PreviousSize) {
			w.t.Fatalf("the previous value of %+v is %+v, with the head %+v", c, previous, head)
		}
	}
	for _, c := range w.model.events {
		if head.HoldsEvents(c.At.Revision) {
			want = append(want, describe(&c))
		}
	}
	if !slices.Equal(got, want) || !head.HoldsEvents(max(head.Floor, 0)) {
		w.t.Fatalf("the events with the head %+v\n got: %v\nwant: %v", head, got, want)
	}
}

func (w *world) checkLeases() {
	want := map[string][]byte{}
	for id, ttl := range w.model.leases {
		l := etcd.Lease{TTL: ttl}
		for _, c := range w.model.keys {
			if c.Lease == id {
				l.Keys, l.KeyBytes = l.Keys+1, l.KeyBytes+len(c.Key)
				want[string(prefix.Attachment(id, c.Key))] = etcd.AttachmentValue()
			}
		}
		want[string(prefix.Lease(id))] = l.Encode()
		if _, timed := w.records[string(prefix.Timer(id))]; !timed && w.head().NextRestart == 0 {
			w.t.Fatalf("lease %d has no timer", id)
		}
	}
	got := map[string][]byte{}
	for key, r := range w.records {
		if tag := key[len(prefix)]; tag == 'a' || tag == 'l' {
			got[key] = r.Value
		}
	}
	if !reflect.DeepEqual(got, want) {
		w.t.Fatalf("the leases\n got: %q\nwant: %q", got, want)
	}
}

// checkNothingLeaks leaves the etcd alone. Only the head, the progress, and an entry and a change for each key, may remain.
func (w *world) checkNothingLeaks() {
	w.run(etcd.Command{})
	w.wait(hour) // the leases expire
	w.must(transact(put("last", nil, 0)))
	w.wait(hour + 3*minute)
	delete(w.records, string(prefix.Progress()))
	live, _ := w.read(allKeys, etcd.After(w.head().Revision), nil)
	unleased := slices.DeleteFunc(w.model.keys.in(allKeys), func(c etcd.Change) bool { return c.Lease != 0 })
	if len(live) != len(unleased)+1 || len(w.records) != 1+2*len(live) {
		w.t.Fatalf("the keys are %v, and the records %s", live, (&conversation{shard: w.shard}).list())
	}
}

func pick[T any](w *world, among ...T) T { return among[w.random.IntN(len(among))] }

func (w *world) key() []byte { return []byte(pick(w, "a", "a", "a\x00", "b", "bb", "c", "d", "\xff")) }

func (w *world) lease() int64 { return pick[int64](w, 1, 2, 3, -2, -1) }

func (w *world) revision() int64 { return w.model.revision + 1 - w.random.Int64N(10) }

func (w *world) span() etcd.Span {
	return etcd.Span{Key: w.key(), End: pick(w, nil, nil, nil, w.key(), []byte{0})}
}

func (w *world) txn(depth int) (t etcd.Txn) {
	for range w.random.IntN(3) {
		t.If = append(t.If, etcd.Compare{
			Span: w.span(), Target: etcd.Target(w.random.IntN(5)), Relation: etcd.Relation(w.random.IntN(4)),
			Number: pick(w, 0, 1, 2, w.revision()), Value: w.value(),
		})
	}
	t.Then, t.Else = w.ops(depth), w.ops(depth)
	return t
}

func (w *world) value() []byte { return []byte(pick(w, "", "1", "22", "3")) }

func (w *world) ops(depth int) (ops []etcd.Op) {
	for range w.random.IntN(4) {
		op := etcd.Op{Kind: etcd.Put, Span: etcd.Span{Key: w.key()}, Value: w.value(), Lease: pick(w, 0, 0, 0, w.lease())}
		switch n := w.random.IntN(20); {
		case n < 3:
			op = etcd.Op{Kind: etcd.Get, Span: w.span(), Revision: pick(w, 0, 0, w.revision())}
		case n < 6:
			op = etcd.Op{Kind: etcd.Delete, Span: w.span()}
		case n < 8 && depth > 0:
			op = etcd.Op{Kind: etcd.Nested, Txn: new(w.txn(depth - 1))}
		case n == 8:
			op.IgnoreValue, op.Value = true, nil
		case n == 9:
			op.IgnoreLease, op.Lease = true, 0
		}
		ops = append(ops, op)
	}
	return ops
}
