package optimistic

import (
	"bytes"
	"iter"
)

// ids maps a word that one call has used to the word that each later call has in its place, or to nil.
type ids map[string]func(call int) []byte

func (all ids) add(word []byte, later func(call int) []byte) {
	if all[string(word)] == nil && len(word) > 0 {
		all[string(word)] = later
	}
}

// addWords adds the words of a text that differ in the next call. Words are matched by their number,
// which also finds an ID inside JSON or MessagePack.
func (all ids) addWords(text []byte, later func(call int) []byte) {
	next := later(0)
	if bytes.Equal(text, next) {
		return
	}
	nth := 0
	for _, word := range words(text) {
		if n := nth; !bytes.Equal(word, nthWord(next, n)) {
			all.add(word, func(call int) []byte { return nthWord(later(call), n) })
		}
		nth++
	}
}

func idsInArguments(first *Job, later []*Job) ids {
	all := ids{}
	for _, list := range []func(*Job) [][]byte{(*Job).leadingKeys, func(j *Job) [][]byte { return j.Call.Args() }} {
		args := list(first)
		for i, arg := range args[:min(len(args), maxSearchedArgs)] {
			all.addWords(arg, func(call int) []byte {
				if others := list(later[call]); i < len(others) {
					return others[i]
				}
				return nil
			})
		}
	}
	return all
}

// variants returns a text as each later call will build it, or nil for a call that lacks one of its IDs.
// There are none of a text that is long, or has no IDs or many.
func (all ids) variants(text []byte, calls int) (variants [][]byte) {
	if len(text) > maxSearchedBytes {
		return nil
	}
	copied, found := 0, 0
	for at, word := range words(text) {
		later := all[string(word)]
		if later == nil {
			continue
		}
		found++
		if found > maxIDsInText {
			return nil
		}
		first := found == 1
		if first {
			variants = make([][]byte, calls)
		}
		for call, variant := range variants {
			variants[call] = nil
			if id := later(call); id != nil && (first || variant != nil) {
				variants[call] = append(append(variant, text[copied:at]...), id...)
			}
		}
		copied = at + len(word)
	}
	for call, variant := range variants {
		if variant != nil {
			variants[call] = append(variant, text[copied:]...)
		}
	}
	return variants
}

// words yields the runs of ASCII letters, digits, '-', '_' and '.' in a text, with their positions.
func words(text []byte) iter.Seq2[int, []byte] {
	text = text[:min(len(text), maxSearchedBytes)]
	return func(yield func(int, []byte) bool) {
		for from := 0; from < len(text); {
			to := from
			for to < len(text) && inWord(text[to]) {
				to++
			}
			if to > from && !yield(from, text[from:to]) {
				return
			}
			from = to + 1
		}
	}
}

func inWord(b byte) bool {
	return 'a' <= b && b <= 'z' || 'A' <= b && b <= 'Z' || '0' <= b && b <= '9' || b == '-' || b == '_' || b == '.'
}

func nthWord(text []byte, n int) []byte {
	for _, word := range words(text) {
		if n == 0 {
			return word
		}
		n--
	}
	return nil
}

func sharesWord(a, b []byte) bool {
	for _, word := range words(a) {
		for _, other := range words(b) {
			if bytes.Equal(word, other) {
				return true
			}
		}
	}
	return false
}
