package wire

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/budget"
)

// parts reads from a stream in parts of some length.
type parts struct {
	rest []byte
	n    int
}

func (p *parts) Read(b []byte) (int, error) {
	if len(p.rest) == 0 {
		return 0, io.EOF
	}
	n := copy(b[:min(len(b), p.n)], p.rest)
	p.rest = p.rest[n:]
	return n, nil
}

// readAll returns all commands of a stream, and how it ended.
func readAll(t *testing.T, stream []byte, n int) ([]Command, error) {
	b := &budget.Budget{Max: 1 << 20}
	r := NewReader(&parts{stream, n}, b)
	r.Limit = 200 // so that a short input can exceed it

	var all []Command
	for {
		for {
			q, ok, err := r.Next()
			if err != nil {
				r.Abandon()
				return all, err
			}
			if !ok {
				break
			}
			all = append(all, q)
			b.Release(budget.Cost(q.Bytes))
		}
		if held := b.Used(); held > b.Max {
			t.Fatalf("it holds %d bytes of %d", held, b.Max)
		}
		if len(r.buf) > 4*maxLineBytes {
			t.Fatalf("a buffer of %d bytes", len(r.buf))
		}
		if err := r.Fill(); err != nil {
			r.Abandon()
			if held := b.Used(); held != 0 {
				t.Fatalf("it still holds %d bytes", held)
			}
			return all, err
		}
	}
}

// FuzzReader feeds a stream whole and in parts: the same commands must come out.
func FuzzReader(f *testing.F) {
	for _, s := range []string{
		"*1\r\n$4\r\nPING\r\n", "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$3\r\n\r\nb\r\n*1\r\n$4\r\nPING\r\n", "PING\r\nset a \"b c\" 'd'\r\n",
		"*2147483647\r\n$536870912\r\nabc", "*1\r\n$9223372036854775807\r\nab\r\n", "*-1\r\n*0\r\n\r\n", "*1\r\n$-1\r\n", "*2\r\n$0\r\n\r\n$1\r\n", "set a \"\\x4",
		"*2\r\n$3\r\nGET\r\n$190\r\n" + strings.Repeat("k", 190) + "\r\nPING\r\n",
	} {
		f.Add([]byte(s), uint8(3))
	}
	f.Fuzz(func(t *testing.T, stream []byte, n uint8) {
		whole, end1 := readAll(t, stream, len(stream)+1)
		parted, end2 := readAll(t, stream, int(n)+1)
		if !errors.Is(end1, end2) || !slices.EqualFunc(whole, parted, sameRequest) {
			t.Fatalf("whole: %+v (%v), in parts: %+v (%v)", whole, end1, parted, end2)
		}
		for _, q := range whole {
			if len(q.Args) == 0 && q.Refusal == nil {
				t.Fatal("a command without a name")
			}
		}
	})
}

func sameRequest(a, b Command) bool {
	return slices.EqualFunc(a.Args, b.Args, bytes.Equal) && fmt.Sprint(a.Refusal) == fmt.Sprint(b.Refusal) && a.Bytes == b.Bytes
}

// The skipped bytes may end anywhere in the read buffer.
func TestACommandIsSkippedAcrossReads(t *testing.T) {
	stream := []byte("*2\r\n$3\r\nGET\r\n$190\r\n" + strings.Repeat("k", 190) + "\r\nPING\r\n")
	for n := 1; n < 50; n++ {
		got, err := readAll(t, stream, n)
		if !errors.Is(err, io.EOF) || len(got) != 2 || !errors.Is(got[0].Refusal, ErrCommandTooLarge) || string(got[1].Args[0]) != "PING" {
			t.Fatalf("in parts of %d: %+v, %v", n, got, err)
		}
	}
}
