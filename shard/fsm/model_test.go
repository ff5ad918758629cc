package fsm

import (
	"fmt"
	"math"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/keys"
)

// TestOutcomesDoNotDependOnBatching applies random commands, cut at random into
// entries, runs and batches, and compares every outcome and the end with a map
// that takes them one by one.
func TestOutcomesDoNotDependOnBatching(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		h := newHarness(t)
		m := &model{records: map[string]keys.Record{}}
		var want []effect.Outcome
		var got []*Proposal
		h.now = 10
		for i, n := 0, rapid.IntRange(1, 40).Draw(t, "commands"); i < n; i++ {
			p := &Proposal{Command: drawCommand(t, m.sequence)}
			m.now = h.now
			want = append(want, m.apply(&p.Command))
			got = append(got, p)
			h.entry = append(h.entry, p)
			h.maybeCut(t)
		}
		h.commit()
		for i := range want {
			if g, w := describe(got[i].Outcome), describe(want[i]); g != w {
				t.Fatalf("command %d, %+v: %s, want %s", i, got[i].Command, g, w)
			}
		}
		h.compare(m.records)
	})
}

// oneKey are the writes that a batch may hold.
var oneKey = []command.Kind{
	command.Put, command.Delete, command.Increment, command.IncrementFloat, command.Append, command.SetRange, command.Expire,
}

func drawCommand(t *rapid.T, sequence uint64) command.Command {
	switch kind := rapid.SampledFrom([]command.Kind{
		command.Put, command.Put, command.Delete, command.Increment, command.IncrementFloat, command.Append, command.SetRange,
		command.Expire, command.Expire, command.Reap, command.Batch, command.DeleteRange, command.Tick,
	}).Draw(t, "kind"); kind {
	case command.Tick:
		return command.Command{Kind: kind}
	case command.DeleteRange:
		bounds := rapid.SampledFrom([]string{"", "a", "b", "c"})
		return command.Command{
			Kind: kind, Key: []byte(bounds.Draw(t, "start")), Value: []byte(bounds.Draw(t, "end")),
			Number: rapid.Int64Range(1, 3).Draw(t, "limit"),
		}
	case command.Batch:
		c := command.Command{Kind: kind, Atomic: rapid.Bool().Draw(t, "atomic")}
		for range rapid.IntRange(1, 4).Draw(t, "writes") {
			c.Writes = append(c.Writes, drawWrite(t, rapid.SampledFrom(oneKey).Draw(t, "kind"), sequence))
		}
		return c
	default:
		return drawWrite(t, kind, sequence)
	}
}

func drawWrite(t *rapid.T, kind command.Kind, sequence uint64) command.Command {
	c := command.Command{
		Kind: kind, Key: []byte(rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "key")), ReturnPrevious: rapid.Bool().Draw(t, "previous"),
	}
	values := rapid.SampledFrom([]string{"", "1", "-4", "0.5", "pear", strconv.Itoa(math.MaxInt64)})
	switch kind {
	case command.Put, command.IncrementFloat, command.Append, command.SetRange:
		c.Value = []byte(values.Draw(t, "value"))
	case command.Increment:
		c.Number = rapid.SampledFrom([]int64{1, -3, math.MaxInt64, math.MinInt64}).Draw(t, "delta")
	case command.Expire:
		c.When = command.When(rapid.IntRange(0, int(command.IfExpiresSooner)).Draw(t, "when"))
	}
	if kind == command.SetRange {
		c.Number = rapid.SampledFrom([]int64{0, 1, 5, command.MaxValue - 20}).Draw(t, "offset")
	}
	if kind == command.Put || kind == command.Expire {
		last := map[command.Kind]int{command.Put: int(command.AsBefore), command.Expire: int(command.Until)}[kind]
		c.Expiry.Lifetime = command.Lifetime(rapid.IntRange(0, last).Draw(t, "lifetime"))
		switch c.Expiry.Lifetime {
		case command.For:
			c.Expiry.Ms = rapid.Uint64Range(1, 9).Draw(t, "ttl")
		case command.Until:
			c.Expiry.Ms = rapid.Uint64Range(0, 30).Draw(t, "until")
		}
	}
	c.Condition.Guard = command.Guard(rapid.SampledFrom([]int{0, 0, 0, 1, 2, 3, 4}).Draw(t, "guard"))
	if kind == command.Reap {
		c.Condition.Guard = command.IfVersion
	}
	switch c.Condition.Guard {
	case command.IfVersion:
		c.Condition.Version = 9<<48 | rapid.Uint64Range(sequence-min(sequence, 3), sequence).Draw(t, "version")
	case command.IfValue:
		c.Condition.Value = []byte(values.Draw(t, "condition"))
	}
	return c
}

// model is a shard as a map of all that is stored, what has expired included.
type model struct {
	records  map[string]keys.Record
	sequence uint64
	now      uint64
}

// apply is what a command must come to.
func (m *model) apply(c *command.Command) effect.Outcome {
	switch c.Kind {
	case command.Tick:
		return effect.Outcome{Applied: true}
	case command.DeleteRange:
		return m.deleteRange(c)
	case command.Batch:
		return m.batch(c)
	}
	return m.write(c)
}

// omitExcessValues drops the previous values that a batch cannot return. A failed write competes only with
// other failed ones.
func omitExcessValues(writes []effect.Outcome) {
	ofAll, ofFailed := 0, 0
	for i := range writes {
		w := &writes[i]
		size := w.BytesReturned()
		ofAll += size
		if !w.Applied {
			ofFailed += size
		}
		if (w.Applied && ofAll > effect.MaxPreviousBytes) || (!w.Applied && ofFailed > effect.MaxPreviousBytes) {
			w.OmitValue()
		}
	}
}

func (m *model) batch(c *command.Command) effect.Outcome {
	before := model{records: map[string]keys.Record{}, sequence: m.sequence}
	for k, r := range m.records {
		before.records[k] = r
	}
	out := effect.Outcome{Applied: true}
	for i := range c.Writes {
		one := m.write(&c.Writes[i])
		out.Applied = out.Applied && (one.Applied || !c.Atomic)
		out.Writes = append(out.Writes, one)
	}
	omitExcessValues(out.Writes)
	if !out.Applied {
		m.records, m.sequence = before.records, before.sequence
		for i := range out.Writes {
			if out.Writes[i].Applied {
				out.Writes[i] = effect.Outcome{Existed: out.Writes[i].Existed}
			}
		}
	}
	return out
}

func (m *model) deleteRange(c *command.Command) effect.Outcome {
	var inRange []string
	for k := range m.records {
		if k >= string(c.Key) && (len(c.Value) == 0 || k < string(c.Value)) {
			inRange = append(inRange, k)
		}
	}
	slices.Sort(inRange)
	out := effect.Outcome{Applied: true}
	for i, k := range inRange {
		if i == int(c.Number) {
			out.ResumeKey = k
			break
		}
		if m.live(k) != nil {
			out.Deleted++
		}
		delete(m.records, k)
		m.sequence++
	}
	return out
}

func (m *model) live(key string) *keys.Record {
	r, ok := m.records[key]
	if !ok || (r.Expiry != 0 && r.Expiry <= m.now) {
		return nil
	}
	return &r
}

func (m *model) write(c *command.Command) effect.Outcome {
	key := string(c.Key)
	if c.Kind == command.Reap {
		r, ok := m.records[key]
		if !ok || r.Version != c.Condition.Version || m.live(key) != nil {
			return effect.Outcome{}
		}
		m.sequence++
		delete(m.records, key)
		return effect.Outcome{Applied: true}
	}
	before := m.live(key)
	if !expectGuard(c, before) {
		return effect.Outcome{Existed: before != nil, Previous: before}
	}
	out := m.mutate(c, before)
	out.Existed = before != nil && c.Reads()
	if c.ReturnPrevious {
		out.Previous = before
	}
	return out
}

func (m *model) mutate(c *command.Command, before *keys.Record) effect.Outcome {
	was := keys.Record{}
	if before != nil {
		was = *before
	}
	switch c.Kind {
	case command.Delete:
		if before == nil {
			return effect.Outcome{Applied: true}
		}
		return m.store(c, nil, was, effect.Outcome{})
	case command.Put:
		return m.store(c, &keys.Record{Value: c.Value, Expiry: m.expiry(c, was)}, was, effect.Outcome{})
	case command.Expire:
		return m.expire(c, before, was)
	case command.Increment:
		return m.increment(c, before, was)
	case command.IncrementFloat:
		return m.incrementFloat(c, before, was)
	}
	at := int(c.Number)
	if c.Kind == command.Append {
		at = len(was.Value)
	} else if len(c.Value) == 0 {
		out := effect.Outcome{Applied: true, Version: was.Version, Expiry: was.Expiry, Length: uint32(len(was.Value))}
		if before == nil {
			out.Version = 9<<48 | m.sequence
		}
		return out
	}
	value := slices.Clone(was.Value)
	for len(value) < at+len(c.Value) {
		value = append(value, 0)
	}
	if len(value) > command.MaxValue {
		return effect.Outcome{Refusal: effect.TooLarge}
	}
	copy(value[at:], c.Value)
	return m.store(c, &keys.Record{Value: value, Expiry: was.Expiry}, was, effect.Outcome{Length: uint32(len(value))})
}

func (m *model) expire(c *command.Command, before *keys.Record, was keys.Record) effect.Outcome {
	requested := m.expiry(c, was)
	end := func(e uint64) float64 {
		if e == 0 {
			return math.Inf(1)
		}
		return float64(e)
	}
	allowed := map[command.When]bool{
		command.Always: true, command.IfForever: was.Expiry == 0, command.IfHasTTL: was.Expiry != 0,
		command.IfLater: end(requested) > end(was.Expiry), command.IfSooner: end(requested) < end(was.Expiry),
		command.IfExpiresSooner: was.Expiry != 0 && end(requested) < end(was.Expiry),
	}[c.When]
	if before == nil || !allowed {
		return effect.Outcome{Expiry: was.Expiry}
	}
	return m.store(c, &keys.Record{Value: was.Value, Expiry: requested}, was, effect.Outcome{})
}

func (m *model) increment(c *command.Command, before *keys.Record, was keys.Record) effect.Outcome {
	old := int64(0)
	if before != nil {
		var err error
		if old, err = strconv.ParseInt(string(was.Value), 10, 64); err != nil || strconv.FormatInt(old, 10) != string(was.Value) {
			return effect.Outcome{Refusal: effect.NotInteger}
		}
	}
	sum := new(big.Int).Add(big.NewInt(old), big.NewInt(c.Number))
	if !sum.IsInt64() {
		return effect.Outcome{Refusal: effect.Overflow}
	}
	return m.store(c, &keys.Record{Value: []byte(sum.String()), Expiry: was.Expiry}, was, effect.Outcome{Sum: sum.Int64()})
}

// rounded is the nearest number with a mantissa of 64 bits.
func rounded(x *big.Rat) *big.Rat {
	x, _ = new(big.Float).SetPrec(64).SetRat(x).Rat(nil)
	return x
}

func (m *model) incrementFloat(c *command.Command, before *keys.Record, was keys.Record) effect.Outcome {
	sum := new(big.Rat)
	texts := [][]byte{c.Value}
	if before != nil {
		texts = append(texts, was.Value)
	}
	for _, text := range texts {
		v, ok := new(big.Rat).SetString(string(text))
		if !ok {
			return effect.Outcome{Refusal: effect.NotNumber}
		}
		sum.Add(sum, rounded(v))
	}
	text := rounded(sum).FloatString(17)
	text = strings.TrimSuffix(strings.TrimRight(text, "0"), ".")
	return m.store(c, &keys.Record{Value: []byte(text), Expiry: was.Expiry}, was, effect.Outcome{FloatSum: text})
}

func (m *model) expiry(c *command.Command, was keys.Record) uint64 {
	switch c.Expiry.Lifetime {
	case command.For:
		return m.now + c.Expiry.Ms
	case command.Until:
		return max(1, c.Expiry.Ms)
	case command.AsBefore:
		return was.Expiry
	}
	return 0
}

// store puts a record in place, or removes the one that is there.
func (m *model) store(c *command.Command, r *keys.Record, was keys.Record, out effect.Outcome) effect.Outcome {
	out.Applied = true
	key := string(c.Key)
	gone := r == nil || (r.Expiry != 0 && r.Expiry <= m.now)
	if _, there := m.records[key]; gone && !there {
		return out
	}
	m.sequence++
	out.Version = 9<<48 | m.sequence
	if gone {
		delete(m.records, key)
		return out
	}
	r.Version, out.Expiry = out.Version, r.Expiry
	m.records[key] = *r
	return out
}

func expectGuard(c *command.Command, before *keys.Record) bool {
	switch c.Condition.Guard {
	case command.IfAbsent:
		return before == nil
	case command.IfPresent:
		return before != nil
	case command.IfVersion:
		return before != nil && before.Version == c.Condition.Version
	case command.IfValue:
		return before != nil && string(before.Value) == string(c.Condition.Value)
	}
	return true
}

func describe(o effect.Outcome) string {
	previous := "nothing"
	if o.Previous != nil {
		previous = fmt.Sprintf("%.40q at %x until %d", o.Previous.Value, o.Previous.Version, o.Previous.Expiry)
	}
	writes := o.Writes
	o.Previous, o.Writes = nil, nil
	text := fmt.Sprintf("%+v, was %s", o, previous)
	for i := range writes {
		text += "\n  " + describe(writes[i])
	}
	return text
}
