package readahead

import (
	"bytes"
	"iter"
)

// ids maps each word that may be an ID in the recorded call of a script (Example) to a function. The function returns
// the corresponding ID of a waiting call, or nil if that call has no such ID.
type ids map[string]func(call int) []byte

// add records a candidate ID. If the same word has several sources, the first one counts.
func (all ids) add(word []byte, later func(call int) []byte) {
	if all[string(word)] == nil && len(word) > 0 {
		all[string(word)] = later
	}
}

// addWords compares a text of the example call with the corresponding text of the first waiting call, and records the
// words that differ as IDs. The callback returns that text for any waiting call. Words are matched by position, which
// also finds an ID inside JSON or MessagePack.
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

// idsInArguments returns the words of the example call's keys and arguments that differ in the first waiting call.
func idsInArguments(own Arguments, round Round) ids {
	all := ids{}
	for _, list := range []func(Arguments) [][]byte{Arguments.keys, Arguments.args} {
		args, next := list(own), list(round.Arguments(0))
		for i, arg := range args[:min(len(args), maxSearchedArgs)] {
			if i < len(next) && bytes.Equal(arg, next[i]) {
				continue
			}
			all.addWords(arg, func(call int) []byte {
				if others := list(round.Arguments(call)); i < len(others) {
					return others[i]
				}
				return nil
			})
		}
	}
	return all
}

func (a Arguments) keys() [][]byte { return a.Keys }

func (a Arguments) args() [][]byte { return a.Args }

// variants returns a copy of the text for each waiting call, with that call's IDs in place of the IDs of the recorded
// call. An element is nil if its call lacks one of the IDs. The whole result is nil if the text is too long, has no
// ID, or has too many IDs.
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

// words yields each word in the first maxSearchedBytes of a text, with its offset. A word is a run of ASCII letters,
// digits, '-', '_' and '.'.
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

// nthWord returns the word with index n of a text, or nil if the text has fewer words.
func nthWord(text []byte, n int) []byte {
	for _, word := range words(text) {
		if n == 0 {
			return word
		}
		n--
	}
	return nil
}

// sharesWord reports whether two texts have a word in common.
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
