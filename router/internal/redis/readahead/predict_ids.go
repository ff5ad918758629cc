package readahead

import (
	"bytes"
	"iter"
)

// ids predicts the IDs that the queued calls of a script will use in key names. Each map key is an ID from a finished
// call, such as the 17 in job:17:lock. Its function returns the corresponding ID for the given queued call, such as
// 18, or nil if the ID is unknown.
type ids map[string]func(call int) []byte

// add records a word as a likely ID, unless it is already recorded. later(i) must return the ID that the script's
// queued call i will use in its place.
func (all ids) add(word []byte, later func(call int) []byte) {
	if all[string(word)] == nil && len(word) > 0 {
		all[string(word)] = later
	}
}

// addWords finds likely IDs by comparing two calls of a script word by word. If one call has job:17:lock and the next
// has job:18:lock, it records 17 as an ID. This also works inside JSON or MessagePack.
//
// "text" is a string from a finished call, such as its first argument. later(i) must return the corresponding string
// from queued call i.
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

// idsInArguments finds likely IDs in the KEYS and ARGV of a finished script call. It compares them word by word with
// those of the script's next queued call.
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

// variants guesses which key, field or member each queued call of a script will read. It takes the name that an
// earlier call has read and replaces the IDs in it, so job:17:lock may become job:18:lock.
//
// The result has one name per queued call, or nil for a call whose IDs are unknown. The whole result is nil if the
// name is too long, has no ID, or has too many.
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
	return ('a' <= b && b <= 'z') || ('A' <= b && b <= 'Z') || ('0' <= b && b <= '9') || b == '-' || b == '_' || b == '.'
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
