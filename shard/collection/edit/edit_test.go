package edit

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func TestASeriesHasTheEffectOfItsSplices(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		old := make([]int, rapid.IntRange(0, 30).Draw(t, "length"))
		for i := range old {
			old[i] = -i - 1
		}
		want, next := slices.Clone(old), 1
		var placed, unplaced Series
		for range rapid.IntRange(0, 40).Draw(t, "splices") {
			at := rapid.IntRange(0, len(want)).Draw(t, "at")
			removed := rapid.IntRange(0, min(4, len(want)-at)).Draw(t, "removed")
			inserted := make([]int, rapid.IntRange(0, 3).Draw(t, "inserted"))
			e := Splice(uint64(at), uint64(removed), uint64(len(inserted)))
			parsed, err := Parse(e.Append(nil))
			if err != nil {
				t.Fatal(err)
			}
			unplaced.Add(parsed)
			e.Place(uint64(next))
			placed.Add(e)
			for i := range inserted {
				inserted[i] = next
				next++
			}
			want = slices.Replace(want, at, at+removed, inserted...)
		}
		if got := apply(placed.Edit(), old, func(r Run, i, _ uint64) int { return int(r.From + i) }); !slices.Equal(got, want) {
			t.Errorf("by the places of its insertions, %v gives\n%v, want\n%v", placed.Edit(), got, want)
		}
		sent, err := Parse(unplaced.Edit().Append(nil))
		if got := apply(sent, old, func(_ Run, _, rank uint64) int { return want[rank] }); err != nil || !slices.Equal(got, want) {
			t.Errorf("by their ranks, %v gives\n%v, want\n%v (%v)", sent, got, want, err)
		}
		var read, survivors int
		for _, count := range sent.Insertions() {
			read += int(count)
		}
		for _, element := range want {
			if element > 0 {
				survivors++
			}
		}
		if read != survivors {
			t.Errorf("%v inserts %d elements, and %d are new", sent, read, survivors)
		}
	})
}

func apply(e Edit, old []int, inserted func(r Run, i, rank uint64) int) (got []int) {
	for _, r := range e.Runs {
		if !r.Inserted {
			got = append(got, old[r.From:r.From+r.Count]...)
			continue
		}
		for i := range r.Count {
			got = append(got, inserted(r, i, uint64(len(got))))
		}
	}
	return append(got, old[e.Rest:]...)
}

func TestTheEditOfAQueueStaysShort(t *testing.T) {
	var s Series
	for range 10_000 {
		s.Add(Splice(1_000_000, 0, 1))
		s.Add(Splice(0, 1, 0))
	}
	want := Edit{Runs: []Run{{From: 10_000, Count: 990_000}, {Inserted: true, Count: 10_000}}, Rest: 1_000_000}
	if got := s.Edit(); !slices.Equal(got.Runs, want.Runs) || got.Rest != want.Rest || s.Runs() > 8 {
		t.Errorf("got %v from %d runs, want %v", got, s.Runs(), want)
	}
}

func TestMalformedEditsAreRefused(t *testing.T) {
	for _, b := range []string{"\x00", "\x07", "\x80", "\xfc\xff\xff\xff\xff\xff\xff\x7f"} {
		if e, err := Parse([]byte(b)); err == nil {
			t.Errorf("%q parses as %v", b, e)
		}
	}
}
