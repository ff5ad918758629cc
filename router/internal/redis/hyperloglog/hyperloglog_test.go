package hyperloglog

import (
	"errors"
	"math"
	"strconv"
	"testing"

	"pgregory.net/rapid"
)

// The comparison with Redis is in package resp.

func TestCountsAreCloseAtEverySize(t *testing.T) {
	var s Sketch
	added := 0
	for _, size := range []int{0, 1, 10, 1000, 40_000, 300_000} {
		for ; added < size; added++ {
			s.Add([]byte(strconv.Itoa(added)))
		}
		if got := s.Count(); math.Abs(float64(got)-float64(size)) > 0.025*float64(size) {
			t.Errorf("%d elements count as %d", size, got)
		}
	}
}

func TestEncodingKeepsEveryRegister(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := Sketch{dense: rapid.Bool().Draw(t, "dense")}
		for range rapid.IntRange(0, 20).Draw(t, "runs") {
			start, rank := rapid.IntRange(0, registers-1).Draw(t, "start"), rapid.Uint8Range(0, maxSparseRank+2).Draw(t, "rank")
			for i := range min(registers-start, rapid.IntRange(1, 70).Draw(t, "length")) {
				s.ranks[start+i] = rank
			}
		}
		var decoded Sketch
		if err := decoded.Merge(s.Encode()); err != nil || decoded.ranks != s.ranks {
			t.Fatalf("the registers have changed: %v", err)
		}
	})
}

func TestDamagedValuesAreRefused(t *testing.T) {
	empty := string(new(Sketch).Encode())
	for name, c := range map[string]struct {
		value string
		want  error
	}{
		"text":             {"hello", ErrNotSketch},
		"short and dense":  {string(header(encodingDense)), ErrNotSketch},
		"unknown encoding": {string(header(2)), ErrNotSketch},
		"no runs":          {empty[:headerBytes], ErrCorrupt},
		"half a run":       {empty[:headerBytes+1], ErrCorrupt},
		"a run too many":   {empty + "\x80", ErrCorrupt},
	} {
		if err := new(Sketch).Merge([]byte(c.value)); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}
