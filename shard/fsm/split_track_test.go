package fsm

import (
	"bytes"
	"maps"
	"math"
	"testing"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
)

// pausingBatch is like a staged commit, in which another shard encodes a large value after each put.
type pausingBatch struct {
	engine.Batch

	shared *Cache
}

func (b pausingBatch) Put(s engine.Space, key, value []byte) {
	b.Batch.Put(s, key, value)
	clear(b.shared.scratch)
}

func TestChildrenGetTheValuesOfACommitThatOtherShardsInterrupt(t *testing.T) {
	h := splitHarness(t)
	h.commit()
	children := h.copyChildren(func() {})
	own := h.viewOf(h.engine.CreateSpace())
	track, err := OpenTrack(own)
	h.must(err)

	shared := NewCache(1 << 20)
	h.run.Cache = shared
	h.do(
		command.Command{Kind: command.Put, Key: []byte("a"), Value: bytes.Repeat([]byte("a"), largeValueBytes)},
		command.Command{Kind: command.Put, Key: []byte("b"), Value: bytes.Repeat([]byte("b"), trackRecordBytes)},
	)
	h.write(func(b engine.Batch) error { return track.Flush(h.machine, pausingBatch{b, shared}) })
	h.machine.Committed()
	h.write(func(b engine.Batch) error { return track.Replay(b, own, middle, children, math.MaxInt) })

	inChildren := map[string]string{}
	for i, view := range children {
		maps.Copy(inChildren, h.hashed(view, i))
	}
	for _, name := range []string{"a", "b"} {
		key := keys.AppendData(nil, []byte(name))
		want, _, err := h.view.Get(key)
		h.must(err)
		if got := inChildren[string(key)]; got != string(want) || !bytes.HasSuffix(want, []byte(name)) {
			t.Errorf("the child has %.40q for key %s, and the parent %.40q", got, name, want)
		}
	}
}
