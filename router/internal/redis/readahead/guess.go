package readahead

import (
	"bytes"
	"hash/maphash"
)

// Guesses supplies the replies that a dry run lacks (X45). The guess for a command is the first real reply to a similar
// command in the same run. A loop thus gets values of the form that it expects, such as numbers or JSON, and goes on to
// its next keys. The zero value is empty.
//
// A sum of every 200th of 200,000 keys takes 19 round trips and 56 KB. With null for every guess it takes 849 and 2.4 MB.
type Guesses struct {
	seed maphash.Seed
	// replies holds each reply under the [Guesses.signatures] of its command.
	replies map[uint64][]byte
	bytes   int
}

// Note records the real reply to a command, and returns how much more memory g now takes.
func (g *Guesses) Note(args [][]byte, reply []byte) (grown int) {
	before, size := g.bytes, guessOverhead+len(reply)
	for i, signature := range g.signatures(args) {
		// A more general signature has more room, so that keys of ever new shapes cannot crowd it out.
		if g.replies[signature] == nil && g.bytes+size <= (i+1)*guessBytesPerSignature {
			g.replies[signature] = bytes.Clone(reply)
			g.bytes += size
		}
	}
	return g.bytes - before
}

// For returns the guess for a command, or nil if no similar command has had a real reply.
func (g *Guesses) For(args [][]byte) []byte {
	for _, signature := range g.signatures(args) {
		if reply := g.replies[signature]; reply != nil {
			return reply
		}
	}
	return nil
}

// signatures describes a command in three ways, from the most specific to the most general. All include its name and
// its number of arguments. The second adds the shape of the field or member, and the first also that of the key.
//
// A loop over 1,000 distant keys that alternate between JSON and numbers takes 19 round trips and 55 KB, and without the
// shapes 848 and 2.3 MB.
func (g *Guesses) signatures(args [][]byte) (all [3]uint64) {
	if g.replies == nil {
		g.seed, g.replies = maphash.MakeSeed(), map[uint64][]byte{}
	}
	var h maphash.Hash
	h.SetSeed(g.seed)
	maphash.WriteComparable(&h, len(args))
	for i, arg := range []int{0, 2, 1} {
		if arg < len(args) {
			writeShape(&h, args[arg])
		}
		all[len(all)-1-i] = h.Sum64()
	}
	return all
}
