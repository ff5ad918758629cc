package snapshot

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/peerpb"
)

// Host is the store that receives a snapshot.
type Host interface {
	// Receive accepts a snapshot and starts importing it, or refuses it.
	Receive(Header) (Reception, error)
}

// Reception is an incoming snapshot. It ends with Finish or Abort.
type Reception interface {
	Take(*peerpb.SnapshotChunk) error
	// Finish submits the complete snapshot for installation. It calls the given function once with the result, unless
	// the store stops first.
	Finish(done func(installed bool)) error
	Abort()
}

// Receive reads a snapshot's chunks from the given function until io.EOF. It then waits until the snapshot is
// installed or discarded.
func Receive(
	ctx context.Context, host Host, throttle *Throttle, from ident.StoreID, header *peerpb.SnapshotHeader, next func() (*peerpb.SnapshotChunk, error),
) (*peerpb.SnapshotReceived, error) {
	h, err := readHeader(from, header)
	if err != nil {
		return nil, err
	}
	r, err := host.Receive(h)
	if err != nil {
		throttle.noteRefusal(&h)
		return nil, err
	}
	if err := receiveChunks(r, &h, throttle, next); err != nil {
		r.Abort()
		return nil, err
	}
	ended := make(chan bool, 1)
	if err := r.Finish(func(installed bool) { ended <- installed }); err != nil {
		return nil, err
	}
	select {
	case installed := <-ended:
		return &peerpb.SnapshotReceived{Installed: installed}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func receiveChunks(r Reception, h *Header, throttle *Throttle, next func() (*peerpb.SnapshotChunk, error)) error {
	for {
		chunk, err := next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		began := time.Now()
		if err := r.Take(chunk); err != nil {
			return err
		}
		throttle.pause(h, time.Since(began))
	}
}
