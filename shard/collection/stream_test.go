package collection

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func streamWords(text string) (words [][]byte) {
	for word := range strings.FieldsSeq(text) {
		words = append(words, []byte(word))
	}
	return words
}

// streamText writes a reply on one line.
func streamText(v Value) string {
	switch v.Kind {
	case KindNull, KindNullArray:
		return "nil"
	case KindInt:
		return fmt.Sprint(v.Int)
	case KindBulk, KindStatus, KindError:
		return string(v.Bytes)
	}
	items := []string{}
	for _, item := range v.Items {
		items = append(items, streamText(item))
	}
	return fmt.Sprint(items)
}

func (k *modelKey) expectStream(want string, code Code, flags uint32, args string, ints ...int64) {
	k.t.Helper()
	if got := streamText(k.run(Op{Code: code, Flags: flags, Ints: ints, Args: streamWords(args)})); got != want {
		k.t.Fatalf("%s %s %v:\ngot  %.500s\nwant %.500s", code, args, ints, got, want)
	}
}

// fillStream adds the entries 1-0 to n-0.
func fillStream(t failer, n int64, value []byte) *modelKey {
	k := newModelKey(t)
	k.unchecked = true
	k.limits = &treeLimits
	for ms := range n {
		k.run(Op{Code: XAdd, Ints: []int64{0, 0, 0, ms + 1, 0}, Args: [][]byte{[]byte("f"), value}})
	}
	return k
}

// streamModel is a stream whose IDs are "ms-0". The differential test of router/internal/redis/commands covers errors,
// lag and the forms of XINFO.
type streamModel struct {
	key     *modelKey
	entries map[int64]string
	last    int64
	groups  map[string]*groupModel
}

type groupModel struct {
	delivered int64
	pending   map[int64]*pendingModel
}

type pendingModel struct {
	owner       string
	time, count int64
}

func (m *streamModel) now() int64 { return int64(m.key.stored.Now) }

func (m *streamModel) ids() []int64 { return slices.Sorted(maps.Keys(m.entries)) }

func (m *streamModel) text(ids []int64) string {
	items := []string{}
	for _, id := range ids {
		if value, ok := m.entries[id]; ok {
			items = append(items, fmt.Sprintf("[%d-0 [f %s]]", id, value))
		} else {
			items = append(items, fmt.Sprintf("[%d-0 nil]", id))
		}
	}
	return fmt.Sprint(items)
}

func firstAbove(ids []int64, id, count int64) []int64 {
	ids = slices.DeleteFunc(ids, func(other int64) bool { return other <= id })
	return ids[:min(int64(len(ids)), count)]
}

func (m *streamModel) drawID(t *rapid.T) int64 { return rapid.Int64Range(0, m.last+1).Draw(t, "id") }

// draw picks a group and a consumer. The names begin with each other, and end with the highest byte.
func (m *streamModel) draw(t *rapid.T) (g *groupModel, group, consumer string) {
	group = rapid.SampledFrom([]string{"g", "g\xff"}).Draw(t, "group")
	consumer = rapid.SampledFrom([]string{"\xff", "\xff\xff", strings.Repeat("c", 30)}).Draw(t, "consumer")
	if m.groups[group] == nil {
		m.groups[group] = &groupModel{pending: map[int64]*pendingModel{}}
		m.key.expectStream("OK", XGroupCreate, XCreate, group+" 0", unknownRead)
	}
	return m.groups[group], group, consumer
}

func (g *groupModel) ownedBy(consumer string) []int64 {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(g.pending)), func(id int64) bool { return g.pending[id].owner != consumer })
}

func (m *streamModel) Add(t *rapid.T) {
	for range rapid.IntRange(1, 12).Draw(t, "entries") {
		m.last++
		m.entries[m.last] = strings.Repeat("v", rapid.IntRange(1, 40).Draw(t, "size"))
		m.key.expectStream(fmt.Sprint(m.last, "-0"), XAdd, 0, "f "+m.entries[m.last], 0, 0, 0, m.last, 0)
	}
}

func (m *streamModel) Delete(t *rapid.T) {
	id, before := m.drawID(t), len(m.entries)
	delete(m.entries, id)
	m.key.expectStream(fmt.Sprint(before-len(m.entries)), XDel, 0, fmt.Sprint(id, " ", id))
}

func (m *streamModel) Trim(t *rapid.T) {
	minID, before := m.drawID(t), len(m.entries)
	maps.DeleteFunc(m.entries, func(id int64, _ string) bool { return id < minID })
	if rapid.Bool().Draw(t, "byLength") {
		m.key.expectStream(fmt.Sprint(before-len(m.entries)), XTrim, XMaxLen, "", int64(len(m.entries)), 0, 0)
		return
	}
	m.key.expectStream(fmt.Sprint(before-len(m.entries)), XTrim, XMinID, "", minID, 0, 0)
}

func (m *streamModel) Range(t *rapid.T) {
	first, last, count := m.drawID(t), m.drawID(t), rapid.Int64Range(1, 20).Draw(t, "count")
	ids := slices.DeleteFunc(m.ids(), func(id int64) bool { return id < first || id > last })
	m.key.expectStream(m.text(firstAbove(ids, 0, count)), XRange, 0, "", first, 0, last, 0, count)
	slices.Reverse(ids)
	m.key.expectStream(m.text(firstAbove(ids, 0, count)), XRange, XReverse, "", first, 0, last, 0, count)
}

func (m *streamModel) Deliver(t *rapid.T) {
	g, group, consumer := m.draw(t)
	count := rapid.Int64Range(1, 9).Draw(t, "count")
	ids, want := firstAbove(m.ids(), g.delivered, count), "nil"
	for _, id := range ids {
		g.delivered, want = id, m.text(ids)
		g.pending[id] = &pendingModel{consumer, m.now(), 1}
	}
	m.key.expectStream(want, XReadGroup, XNew, group+" "+consumer, 0, 0, count)
}

func (m *streamModel) Redeliver(t *rapid.T) {
	g, group, consumer := m.draw(t)
	after := m.drawID(t)
	ids := firstAbove(g.ownedBy(consumer), after, 5)
	for _, id := range ids {
		if _, ok := m.entries[id]; ok {
			g.pending[id] = &pendingModel{consumer, m.now(), g.pending[id].count + 1}
		}
	}
	m.key.expectStream(m.text(ids), XReadGroup, 0, group+" "+consumer, after, 0, 5)
}

func (m *streamModel) Acknowledge(t *rapid.T) {
	g, group, _ := m.draw(t)
	id, before := m.drawID(t), len(g.pending)
	delete(g.pending, id)
	m.key.expectStream(fmt.Sprint(before-len(g.pending)), XAck, 0, fmt.Sprint(group, " ", id))
}

func (m *streamModel) AutoClaim(t *rapid.T) {
	g, group, consumer := m.draw(t)
	first, minIdle := m.drawID(t), rapid.Int64Range(0, 10).Draw(t, "idle")
	claimed, deleted, cursor := []int64{}, []string{}, int64(0)
	for i, id := range firstAbove(slices.Sorted(maps.Keys(g.pending)), first-1, 21) {
		if i == 20 || len(claimed)+len(deleted) == 2 {
			cursor = id
			break
		}
		if _, ok := m.entries[id]; !ok {
			delete(g.pending, id)
			deleted = append(deleted, fmt.Sprint(id, "-0"))
		} else if p := g.pending[id]; m.now()-p.time >= minIdle {
			*p = pendingModel{consumer, m.now(), p.count + 1}
			claimed = append(claimed, id)
		}
	}
	m.key.expectStream(fmt.Sprintf("[%d-0 %s %s]", cursor, m.text(claimed), deleted), XAutoClaim, 0, group+" "+consumer, minIdle, 2, first, 0)
}

func (m *streamModel) Rewind(t *rapid.T) {
	g, group, _ := m.draw(t)
	g.delivered = m.drawID(t)
	m.key.expectStream("OK", XGroupSetID, 0, fmt.Sprint(group, " ", g.delivered), unknownRead)
}

func (m *streamModel) Remove(t *rapid.T) {
	g, group, consumer := m.draw(t)
	if rapid.IntRange(0, 3).Draw(t, "what") == 3 {
		delete(m.groups, group)
		m.key.expectStream("1", XGroupDestroy, 0, group)
		return
	}
	m.key.expectStream(fmt.Sprint(len(g.ownedBy(consumer))), XDelConsumer, 0, group+" "+consumer)
	maps.DeleteFunc(g.pending, func(_ int64, p *pendingModel) bool { return p.owner == consumer })
}

func (m *streamModel) Reload(*rapid.T) { m.key.reload() }

func (m *streamModel) Check(*rapid.T) {
	m.key.stored.Now++
	m.key.expectStream(m.text(m.ids()), XRange, 0, "", 0, 0, -1, -1, -1)
	for name, g := range m.groups {
		rows := []string{}
		for _, id := range slices.Sorted(maps.Keys(g.pending)) {
			p := g.pending[id]
			rows = append(rows, fmt.Sprintf("[%d-0 %s %d %d]", id, p.owner, m.now()-p.time, p.count))
		}
		m.key.expectStream(fmt.Sprint(rows), XPendingRange, 0, name, 0, 0, -1, -1, 1<<20, 0)
	}
}

func TestAStreamFollowsItsModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		t.Repeat(rapid.StateMachineActions(&streamModel{key: newModelKey(t), entries: map[int64]string{}, groups: map[string]*groupModel{}}))
	})
}

func TestAutomaticIDsAscendWhenTheTimeGoesBack(t *testing.T) {
	k := newModelKey(t)
	for _, step := range []struct {
		now  uint64
		want string
	}{{7, "7-0"}, {7, "7-1"}, {3, "7-2"}, {8, "8-0"}} {
		k.stored.Now = step.now
		k.expectStream(step.want, XAdd, XAutoID, "f v", 0, 0, 0, 0, 0)
	}
	k.expectStream("OK", XSetID, 0, "", 8, -1, -1, 0, 0)
	k.expectStream("9-0", XAdd, XAutoID, "f v", 0, 0, 0, 0, 0)
}

func TestRoughTrimmingRemovesHundredsWithinItsLimit(t *testing.T) {
	k := fillStream(t, 750, nil)
	k.expectStream("0", XTrim, XMaxLen|XRoughly, "", 651, 0, 0)
	k.expectStream("0", XTrim, XMaxLen|XRoughly, "", 0, 0, 99)
	k.expectStream("200", XTrim, XMaxLen|XRoughly, "", 0, 0, 250)
	k.expectStream("300", XTrim, XMinID|XRoughly, "", 599, 0, 0)
	if len(k.last.Garbage) == 0 {
		t.Error("the leaves in the middle were read, and should have become garbage")
	}
	k.expectStream("250", XTrim, XMaxLen|XRoughly, "", 0, 0, 0)
	k.expectStream("0", XLen, 0, "")
	if k.check(); !k.stored.Exists {
		t.Error("the empty stream is gone")
	}
}

func TestOnlyARetryThatFindsNothingChangesNothing(t *testing.T) {
	k := newModelKey(t)
	k.expectStream("OK", XGroupCreate, XCreate, "g $", unknownRead)
	for flags, want := range map[uint32]Effect{XNew: Updated, XNew | XRetry: Unchanged} {
		k.expectStream("nil", XReadGroup, flags, "g c", 0, 0, 0)
		if k.last.Effect != want {
			t.Errorf("flags %b: effect %d, want %d", flags, k.last.Effect, want)
		}
	}
}

func TestReadersGetPastABacklogThatExceedsAReply(t *testing.T) {
	k := fillStream(t, 5, make([]byte, maxReadBytes/2-10))
	k.expectStream("OK", XGroupCreate, 0, "g 0", unknownRead)
	if k.run(Op{Code: XRange, Ints: []int64{0, 0, -1, -1, -1}}); k.last.Refused != TooLarge {
		t.Fatal("the whole stream fits a reply")
	}
	names := streamWords("g c")
	for i, op := range []Op{
		{Code: XRead, Ints: []int64{0, 0, 0}},
		{Code: XReadGroup, Flags: XNew, Ints: []int64{0, 0, 0}, Args: names},
		{Code: XReadGroup, Flags: XNew, Ints: []int64{0, 0, 0}, Args: names},
		{Code: XReadGroup, Ints: []int64{0, 0, 0}, Args: names},
	} {
		if got := k.run(op); got.Len != 2 {
			t.Fatalf("op %d returns %d entries: %s", i, got.Len, got.Bytes)
		}
	}
	if got := k.run(Op{Code: XAutoClaim, Ints: []int64{0, 100, 0, 0}, Args: names}); streamText(got.Items[0]) != "3-0" || got.Items[1].Len != 2 {
		t.Errorf("claimed %d entries, up to %s", got.Items[1].Len, got.Items[0].Bytes)
	}
	k.limits = &treeLimits
	if pieces := k.pieces(); len(pieces) != 7 {
		t.Errorf("%d pieces, want one for each entry, the counters and the group", len(pieces))
	}
}

func TestAStreamRefusesWhatItCouldNotDump(t *testing.T) {
	k := fillStream(t, 1, nil)
	long := make([]byte, MaxGroupName+1)
	for _, op := range []Op{
		{Code: XAdd, Flags: XAutoID, Ints: make([]int64, 5), Args: [][]byte{[]byte("f"), make([]byte, MaxValue)}},
		{Code: XGroupCreate, Ints: []int64{0}, Args: [][]byte{long, []byte("$")}},
		{Code: XReadGroup, Ints: make([]int64, 3), Args: [][]byte{nil, long}},
	} {
		if k.run(op); k.last.Refused != TooLarge {
			t.Errorf("%s: reason %d", op.Code, k.last.Refused)
		}
	}
}

func TestTheDumpOfAStreamHasItsGroupsAndCounters(t *testing.T) {
	k := fillStream(t, 3, []byte("v"))
	k.expectStream("OK", XGroupCreate, 0, "g 0", 0)
	k.expectStream("[[1-0 [f v]]]", XReadGroup, XNew, "g c", 0, 0, 1)
	k.expectStream("1", XCreateConsumer, 0, "g idle")
	k.expectStream("1", XDel, 0, "3")
	const want = "[[stream 3-0 3 3-0] [entry 1-0 f v] [entry 2-0 f v] [group g 1-0 1] " +
		"[consumer g c 1000000 1000000] [consumer g idle 1000000 -1] [pending g 1-0 c 1000000 1]]"
	if got := fmt.Sprintf("%s", k.dump()); got != want {
		t.Fatalf("got  %s\nwant %s", got, want)
	}
	k.reload()
}

func TestLoadRefusesAMalformedStream(t *testing.T) {
	const good = "stream 5-0 1 0-0; entry 2-0 f v; group g 0-0 -1; consumer g c 1 1"
	for _, bad := range []string{
		"", "other", "stream 9-0 0 0-0", "entry 2-0 f v", "entry 6-0 f v", "entry 3-0 f", "entry 3-0", "entry x f v", "group g 0-0 0", "group h 0-0",
		"group h 0-0 0 0", "consumer h c 1 1", "consumer g d x 1", "pending g 2-0 d 1 1", "pending h 2-0 c 1 1", "pending g 2-0 c 1",
	} {
		k, p := newModelKey(t), Piece{Type: Stream, Last: true}
		for element := range strings.SplitSeq(good+"; "+bad, "; ") {
			p.Elements = append(p.Elements, streamWords(element))
		}
		if k.run(LoadOp(AppendPiece(nil, &p))); k.last.Refused != Invalid {
			t.Errorf("%q: reason %d", bad, k.last.Refused)
		}
		p.Elements = p.Elements[:len(p.Elements)-1]
		if reply := k.run(LoadOp(AppendPiece(nil, &p))); reply.Kind != KindStatus {
			t.Fatalf("without it: %s", reply.Bytes)
		}
	}
}
