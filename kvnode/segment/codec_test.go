package segment

import (
	"bytes"
	"errors"
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// sampleRecords are one record of each kind.
func sampleRecords(seed uint32) []byte {
	e := encoder{seed: seed}
	f := raftlog.Frame{Shard: 7, Generation: 2, Peer: peer(5), Base: raftlog.Position{Index: 300, Term: 1 << 33}}
	f.HardState = raftmsg.HardState{Term: 1 << 33, Vote: uint64(peer(5)), Commit: 301}
	e.seal(1, 70_000)
	f.Entries = entries(301, 3, 1<<33, 100)
	e.image(&f)
	e.frame(resetRecord, &f, f.Base, true)
	f.Entries = entries(304, 2, 1<<33, 0)
	e.frame(appendRecord, &f, raftlog.Position{}, false)
	f.Entries = nil
	e.frame(appendRecord, &f, raftlog.Position{Index: 305, Term: 1 << 33}, true)
	e.record(forgetRecord, &f, nil, nil, nil)
	return e.buf
}

// encode is the inverse of decode.
func (e *encoder) decoded(r *record) {
	if r.kind == seal {
		e.seal(r.sealed, r.sealedLength)
		return
	}
	position, hs := &r.position, &r.hard
	if r.flags&positioned == 0 {
		position = nil
	}
	if r.flags&hard == 0 {
		hs = nil
	}
	f := raftlog.Frame{Shard: r.shard, Generation: r.generation, Peer: r.peer}
	e.record(r.kind, &f, position, hs, r.entries)
}

func TestRecordRoundTrips(t *testing.T) {
	const seed = 12345
	again := encoder{seed: seed}
	written := sampleRecords(seed)
	kinds := map[kind]bool{}
	err := scan(written, seed, func(r *record) error {
		kinds[r.kind] = true
		again.decoded(r)
		return nil
	})
	if err != nil || !bytes.Equal(again.buf, written) || len(kinds) != 7 {
		t.Fatalf("kinds %v, %v", kinds, err)
	}
}

// FuzzDecode feeds payloads that no writer wrote: they are refused, or mean
// the same when written again.
func FuzzDecode(f *testing.F) {
	samples := sampleRecords(0)
	for len(samples) > 0 {
		payload, err := next(samples, 0)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(payload)
		samples = samples[recordBytes+len(payload):]
	}
	f.Fuzz(func(t *testing.T, payload []byte) {
		var r, again record
		if r.decode(payload) != nil {
			return
		}
		e := encoder{}
		e.decoded(&r)
		rewritten, err := next(e.buf, 0)
		if err != nil {
			t.Fatal(err)
		}
		if err := again.decode(rewritten); err != nil || !reflect.DeepEqual(clean(r), clean(again)) {
			t.Fatalf("%+v\nagain %+v, %v", r, again, err)
		}
	})
}

// clean drops what differs and does not matter.
func clean(r record) record {
	if len(r.entries) == 0 {
		r.entries = nil
	}
	return r
}

// FuzzReplay feeds files whose checksums are right and whose records are
// nonsense.
func FuzzReplay(f *testing.F) {
	f.Add(sampleRecords(0))
	f.Fuzz(func(t *testing.T, data []byte) {
		var framed []byte
		for at := 0; at < len(data); {
			n := min(int(data[at]), len(data)-at-1)
			e := encoder{buf: framed}
			start := e.begin()
			e.buf = append(e.buf, data[at+1:at+1+n]...)
			e.end(start)
			framed, at = e.buf, at+1+n
		}
		r := newReplay()
		_ = scan(framed, 0, r.visit)
		for p, rep := range r.replicas {
			k := &rep.kept
			for i, e := range k.Entries {
				if e.GetIndex() != k.Base.Index+1+uint64(i) {
					t.Fatalf("%v has a gap at %d", p, e.GetIndex())
				}
			}
		}
	})
}

func TestManifestRoundTrips(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		v := Manifest{Boot: ident.Boot(rapid.Uint64Range(1, ident.MaxBoot).Draw(t, "boot"))}
		for range rapid.IntRange(1, 5).Draw(t, "sequences") {
			var s Span
			if rapid.Bool().Draw(t, "some") {
				s.Oldest = rapid.Uint64Range(1, 1<<40).Draw(t, "oldest")
				s.Reached.Number = s.Oldest + rapid.Uint64Range(0, 9).Draw(t, "reached")
				s.Newest = s.Reached.Number + rapid.Uint64Range(0, 9).Draw(t, "newest")
				s.Reached.Length = rapid.Uint32().Draw(t, "length")
			}
			v.Sequences = append(v.Sequences, s)
		}
		b := v.Append(nil)
		got, err := DecodeManifest(b)
		if err != nil || !reflect.DeepEqual(got, v) {
			t.Fatalf("%+v came back as %+v, %v", v, got, err)
		}
		cut := rapid.IntRange(1, len(b)-1).Draw(t, "cut")
		if got, err := DecodeManifest(b[:cut]); err == nil {
			t.Fatalf("cut after %d bytes it reads %+v", cut, got)
		}
		b[0]++
		if _, err := DecodeManifest(b); !errors.Is(err, ErrNewerFormat) {
			t.Fatalf("a newer format: %v", err)
		}
	})
	for _, b := range [][]byte{nil, Manifest{}.Append(nil)} {
		if v, err := DecodeManifest(b); err != nil || !v.None() {
			t.Fatalf("%x names %+v, %v", b, v, err)
		}
	}
}
