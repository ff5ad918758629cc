package commands

import (
	"bytes"
	"slices"

	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// keySpec says which arguments are keys. First, Last and Step give a fixed range of positions. The other fields
// describe keys whose positions depend on the arguments, such as those after a count.
type keySpec struct {
	First, Last, Step int // a negative Last counts from the end of the arguments
	CountAt           int // the index of the argument that holds the number of keys, or 0 if there is none
	// CountsPairs is true if the count at CountAt is followed by key-value pairs instead of only keys.
	CountsPairs bool
	// GeoStoreFrom is the index of the first argument that may be the option STORE or STOREDIST, as in GEORADIUS. The
	// argument after the last such option is a key. Zero means that the command has no such key.
	GeoStoreFrom int
	AfterStreams bool // the keys are the first half of the arguments after STREAMS
	AfterStore   bool // a key follows the last STORE, as in SORT
}

var (
	NoKeys         = keySpec{}
	OneKey         = keyRange(1, 1, 1)
	twoKeys        = keyRange(1, 2, 1)
	secondKey      = keyRange(2, 2, 1)
	AllKeys        = keyRange(1, -1, 1)
	allButLastKeys = keyRange(1, -2, 1)
	keyPairs       = keyRange(1, -1, 2)
	keyAndNumKeys  = keySpec{First: 1, Last: 1, Step: 1, CountAt: 2}
	keyAndStore    = keySpec{First: 1, Last: 1, Step: 1, AfterStore: true}
	countedPairs   = keySpec{CountAt: 1, CountsPairs: true}
	streamKeys     = keySpec{AfterStreams: true}
)

func keyRange(first, last, step int) keySpec { return keySpec{First: first, Last: last, Step: step} }

func NumKeysAt(index int) keySpec { return keySpec{CountAt: index} }

func keyAndGeoStore(from int) keySpec { return keySpec{First: 1, Last: 1, Step: 1, GeoStoreFrom: from} }

// CountedStep is for commands with a numkeys argument. It returns the distance from one key argument to the next: 2
// if each key has a value, and otherwise 1.
func (k keySpec) CountedStep() int {
	if k.CountsPairs {
		return 2
	}
	return 1
}

func (k keySpec) Movable() bool {
	return k.CountAt > 0 || k.GeoStoreFrom > 0 || k.AfterStreams || k.AfterStore
}

func (k keySpec) CountRange(args [][]byte) int {
	switch {
	case k.Step == 0:
		return 0
	case k.Last < 0:
		return (len(args)+k.Last-k.First)/k.Step + 1
	}
	return (k.Last-k.First)/k.Step + 1
}

func (k keySpec) InRange(args [][]byte) [][]byte {
	n := k.CountRange(args)
	if k.Step == 1 {
		return slices.Clip(args[k.First : k.First+n])
	}
	keys := make([][]byte, n)
	for i := range keys {
		keys[i] = args[k.First+i*k.Step]
	}
	return keys
}

// Located returns the keys whose positions depend on the arguments. It leaves out the keys at the fixed positions
// from k.First to k.Last. It returns no keys if the arguments are malformed.
func (k keySpec) Located(args [][]byte) [][]byte {
	if k.AfterStreams {
		return keysAfterStreams(args)
	}
	if k.AfterStore {
		s, _ := parseSort(args, true)
		return s.store
	}
	if k.GeoStoreFrom > 0 {
		return keyAfterGeoStore(args[k.GeoStoreFrom:])
	}
	if k.CountAt == 0 {
		return nil
	}
	rest, step := args[k.CountAt+1:], k.CountedStep()
	n, ok := wire.ParseInt(args[k.CountAt])
	if !ok || n < 1 || n > int64(len(rest)/step) {
		return nil
	}
	return keyRange(0, int(n-1)*step, step).InRange(rest)
}

func keyAfterGeoStore(options [][]byte) (key [][]byte) {
	for ; len(options) > 1; options = options[1:] {
		if isGeoStore(wire.Lower(options[0])) {
			options = options[1:]
			key = options[:1:1]
		}
	}
	return key
}

func keysAfterStreams(args [][]byte) [][]byte {
	for i := 1; i < len(args); i++ {
		switch {
		case bytes.EqualFold(args[i], []byte("group")):
			i += 2 // Skip the names of the group and the consumer, because either could be "streams".
		case bytes.EqualFold(args[i], []byte("streams")):
			rest := args[i+1:]
			return slices.Clip(rest[:len(rest)/2])
		}
	}
	return nil
}
