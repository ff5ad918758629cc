package nettest_test

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func TestConnectionsInMemoryBehaveAsSocketsDo(t *testing.T) {
	t.Run("sockets", behave)
	t.Run("memory", func(t *testing.T) { waittest.InVirtualTime(t, behave) })
}

func behave(t *testing.T) {
	want := func(what string, err, want error) {
		t.Helper()
		if !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", what, err, want)
		}
	}
	l := must(nettest.Listen("127.0.0.1:0"))
	defer l.Close()
	_, err := nettest.Listen(l.Addr().String())
	want("a second listener", err, syscall.EADDRINUSE)
	near := must(nettest.Dial(t.Context(), l.Addr().String()))
	far := must(l.Accept())
	if near.LocalAddr().String() != far.RemoteAddr().String() {
		t.Errorf("%v is known as %v", near.LocalAddr(), far.RemoteAddr())
	}

	near.SetDeadline(time.Now().Add(time.Millisecond))
	_, err = near.Read(make([]byte, 1))
	want("a read without data", err, os.ErrDeadlineExceeded)
	near.SetDeadline(time.Time{})

	sent := bytes.Repeat([]byte("abc"), 1<<20)
	go func() {
		far.Write(sent)
		far.Close()
	}()
	if got := must(io.ReadAll(near)); !bytes.Equal(got, sent) {
		t.Errorf("%d of %d bytes have arrived", len(got), len(sent))
	}
	_, err = near.Write([]byte("late"))
	want("the first write after the peer has closed", err, nil)
	near.Close()
	_, err = near.Write(sent)
	want("a write after Close", err, net.ErrClosed)
	l.Close()
	_, err = l.Accept()
	want("an accept after Close", err, net.ErrClosed)
}

func TestAWriteWaitsForAPeerThatDoesNotRead(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		l := must(nettest.Listen("127.0.0.1:0"))
		c := must(nettest.Dial(t.Context(), l.Addr().String()))
		c.SetWriteDeadline(time.Now().Add(time.Hour))
		if n, err := c.Write(make([]byte, 2<<20)); n != 1<<20 || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("wrote %d bytes: %v", n, err)
		}
		l.Close()
		if _, err := nettest.Dial(t.Context(), l.Addr().String()); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("a dial after Close: %v", err)
		}
	})
}
