package commands

import (
	"bytes"
	"slices"

	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// keySpec says which arguments are keys. A command may have a range of them, and further keys that
// only its other arguments locate.
type keySpec struct {
	First, Last, Step int  // a negative last counts from the end
	CountAt           int  // the argument that says how many keys follow it
	AfterStreams      bool // the first half of what follows STREAMS
	AfterStore        bool // what follows the last STORE of SORT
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
	streamKeys     = keySpec{AfterStreams: true}
)

func keyRange(first, last, step int) keySpec { return keySpec{First: first, Last: last, Step: step} }

func NumKeysAt(index int) keySpec { return keySpec{CountAt: index} }

func (k keySpec) Movable() bool { return k.CountAt > 0 || k.AfterStreams || k.AfterStore }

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

// Located returns the keys beyond the range, or none if the arguments are malformed.
func (k keySpec) Located(args [][]byte) [][]byte {
	if k.AfterStreams {
		return keysAfterStreams(args)
	}
	if k.AfterStore {
		s, _ := parseSort(args, true)
		return s.store
	}
	if k.CountAt == 0 {
		return nil
	}
	rest := args[k.CountAt+1:]
	n, ok := wire.ParseInt(args[k.CountAt])
	if !ok || n < 0 || n > int64(len(rest)) {
		return nil
	}
	return slices.Clip(rest[:n])
}

func keysAfterStreams(args [][]byte) [][]byte {
	for i := 1; i < len(args); i++ {
		switch {
		case bytes.EqualFold(args[i], []byte("group")):
			i += 2 // a group or a consumer may have the name "streams"
		case bytes.EqualFold(args[i], []byte("streams")):
			rest := args[i+1:]
			return slices.Clip(rest[:len(rest)/2])
		}
	}
	return nil
}
