package collection

import (
	"errors"
	"math"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func codesOf(typ Type) []Code {
	var codes []Code
	for code, s := range table {
		if s.run != nil && (s.typ == typ || s.typ == String) {
			codes = append(codes, Code(code))
		}
	}
	return codes
}

var (
	oddInt = rapid.OneOf(rapid.Int64Range(-3, 12), rapid.Int64Range(0, 3), rapid.SampledFrom([]int64{
		math.MinInt64, math.MaxInt64, math.MinInt64 + 1, math.MaxInt32,
		FromFloat(1), FromFloat(-2.5), FromFloat(math.NaN()), FromFloat(math.Inf(1)), FromFloat(math.Inf(-1)),
	}))
	oddWord = rapid.Map(rapid.OneOf(
		rapid.StringMatching(`[a-d]{0,2}`), rapid.StringMatching(`-?[0-9]{1,2}`), rapid.StringMatching(`[0-9]-[0-9]`), rapid.StringMatching(`x{30,40}`),
		rapid.SampledFrom([]string{"nan", "inf", "9223372036854775807", "\x00", "\xff\xff", "entry", "group", "consumer", "pending", "stream"}),
	), func(s string) []byte { return []byte(s) })
)

func drawOp(t *rapid.T, typ Type) Op {
	op := Op{
		Code:  rapid.SampledFrom(codesOf(typ)).Draw(t, "code"),
		Flags: rapid.OneOf(rapid.Just[uint32](0), rapid.Uint32Range(0, 255)).Draw(t, "flags"),
		Time:  rapid.Uint64Range(0, 3).Draw(t, "time"),
		Seed:  rapid.Uint64().Draw(t, "seed"),
	}
	s := &table[op.Code]
	op.Ints = rapid.SliceOfN(oddInt, s.ints, s.ints+5).Draw(t, "ints")
	op.Args = rapid.SliceOfN(oddWord, s.args, s.args+8).Draw(t, "args")
	if op.Code == Load {
		p := Piece{Type: typ, Last: true, Offset: rapid.Uint64Range(0, 1).Draw(t, "offset")}
		for _, words := range rapid.SliceOfN(rapid.SliceOfN(oddWord, 0, 6), 0, 4).Draw(t, "elements") {
			p.Elements = append(p.Elements, words)
		}
		op.Args = [][]byte{AppendPiece(nil, &p)}
	}
	return op
}

// Two keys take the same ops, one with small nodes and one with those of the product (C5).
func TestAnyOpKeepsTheInvariantsAndIgnoresTheShapeOfTheTree(t *testing.T) {
	for typ := Hash; typ.IsCollection(); typ++ {
		t.Run(typ.String(), rapid.MakeCheck(func(t *rapid.T) {
			deep, flat := newModelKey(t), newModelKey(t)
			flat.limits = &treeLimits
			t.Repeat(map[string]func(*rapid.T){"op": func(t *rapid.T) {
				op := drawOp(t, typ)
				deep.run(op)
				flat.run(op)
				if !slices.Equal(deep.last.Reply, flat.last.Reply) || deep.last.Effect != flat.last.Effect {
					t.Fatalf("%s replies %q in a deep tree and %q in a flat one", op.Code, deep.last.Reply, flat.last.Reply)
				}
			}})
			deep.reload()
		}))
	}
}

func TestEveryRowOfTheTableIsComplete(t *testing.T) {
	first := [...]Code{String: 1, Hash: 16, Set: 48, List: 80, SortedSet: 112, Stream: 160, Chunked: 208}
	end := [...]Code{String: 16, Hash: 48, Set: 80, List: 112, SortedSet: 160, Stream: 208, Chunked: 232}
	for _, s := range table {
		switch {
		case s.run == nil:
		case s.code < first[s.typ] || s.code >= end[s.typ]:
			t.Errorf("%s has the code %d, outside the range of its type", s.name, s.code)
		case s.name == "" || s.does == 0:
			t.Errorf("op %d has no name or no actions", s.code)
		case s.code.Grows() && !s.code.Writes(), s.code.Writes() && len(s.also) > 0:
			t.Errorf("%s grows without writing, or writes several types", s.name)
		}
	}
}

func TestAnOpIsRefusedOnAnotherTypeAndWhileLoading(t *testing.T) {
	for reason, s := range map[Reason]Stored{
		WrongType: {Exists: true, Type: String},
		Loading:   {Exists: true, Type: Hash, Body: []byte{1, 0, 0, 0}},
	} {
		op := DumpOp(0)
		result, err := Run(&op, s)
		if err != nil || result.Refused != reason || result.Effect != Unchanged || result.Reply.Decode().Kind != KindError {
			t.Errorf("got %+v, %v, want the reason %d", result, err, reason)
		}
	}
}

func TestAMalformedHeadIsAnErrorAndNoRefusal(t *testing.T) {
	for _, body := range []string{"", "\x00", "\x00\x00", "\x00\x09123456789\x00\x00", "\x00\x00\x00\x02"} {
		op := DumpOp(0)
		if _, err := Run(&op, Stored{Exists: true, Type: Hash, Body: []byte(body)}); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%q: got %v", body, err)
		}
	}
}

func TestAnOpSurvivesItsEncodingAndNoPartOfItParses(t *testing.T) {
	op := Op{Code: Dump, Flags: 1 << 31, Ints: []int64{7, math.MinInt64}, Args: [][]byte{{}, []byte("a")}, Time: 1 << 50, Seed: math.MaxUint64}
	encoded := AppendOp(nil, &op)
	if parsed, err := ParseOp(encoded); err != nil || !reflect.DeepEqual(parsed, op) || len(encoded) > op.Size() {
		t.Fatalf("got %+v, %v from %d bytes", parsed, err, len(encoded))
	}
	for n := range encoded {
		if _, err := ParseOp(encoded[:n]); err == nil {
			t.Errorf("the first %d bytes parse", n)
		}
	}
}

func TestAReplySurvivesItsEncoding(t *testing.T) {
	want := Value{Kind: KindArray, Len: 5, Items: []Value{
		{Kind: KindPairs, Len: 2, Items: []Value{{Kind: KindBulk, Bytes: []byte("a")}, {Kind: KindDouble, Float: -1.5}}},
		{Kind: KindInt, Int: -7},
		{Kind: KindNullArray},
		{Kind: KindSet, Items: []Value{}},
		{Kind: KindStatus, Bytes: []byte("OK")},
	}}
	var b Builder
	b.Value(want)
	if got := b.Reply().Decode(); !reflect.DeepEqual(got, want) {
		t.Fatalf("got %+v", got)
	}
	if v, _ := b.Reply()[:6].Next(); v.Kind != KindError {
		t.Fatalf("a cut reply gives %+v", v)
	}
}
