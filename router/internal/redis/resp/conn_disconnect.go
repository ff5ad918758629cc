package resp

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

var errHalfClosed = fmt.Errorf("the client ended its side of the connection, and the answer did not come within %v: keep it open", halfCloseGrace)

var errClientGone = kvpb.Errorf(kvpb.Reason_REASON_BUSY, "the client disconnected while the command waited; nothing was written")

// jobWait stops a long pipeline of jobs once its client has left. It records when the first job began. After a grace
// period, the connection checks before each batch of jobs that the client is still there.
type jobWait struct{ began time.Time }

// clientIsGone reports whether the client has left during a long pipeline of jobs. At first it always returns false.
// Once halfCloseGrace has passed, it sends the buffered replies, and returns true if the write fails.
//
// Looking for EOF would not work. Unread input can hide the EOF, and a client that has closed only its sending side
// still wants its replies.
//
// After CLIENT REPLY OFF nothing is sent, so the client never counts as gone. As in Redis, all its commands then run
// even if it leaves. The size of the connection's buffers limits how many commands it can leave behind.
func (w *jobWait) clientIsGone(c *conn) bool {
	if w.began.IsZero() {
		w.began = time.Now()
		return false
	}
	if time.Since(w.began) < halfCloseGrace {
		return false
	}
	c.flush()
	return c.err != nil
}

// skippedRead is the response to a read that was not sent, because its client has disconnected.
var skippedRead = kvpb.ErrorResponse(kvpb.DetailOf(errClientGone))

// clientIsGone reports whether the client has left. It finds out by trying to send the buffered replies. The batch
// calls this method between large reads that run one at a time. Without the check, the batch could spend minutes on
// reads for a client that has left.
func (b *batch) clientIsGone(w *wire.Writer) bool {
	b.flush()
	return w.Broken
}

// startReadAhead is called before the connection may block, for example in a write. If it is still blocked after
// stallTime, a goroutine buffers the client's input until stopReadAhead is called.
func (c *conn) startReadAhead() {
	c.clearReadDeadline()
	c.stall.Reset(stallTime)
}

// clearReadDeadline removes the socket's read deadline, if conn.read has set one.
func (c *conn) clearReadDeadline() {
	if c.readDeadline.set {
		c.readDeadline = readDeadline{}
		_ = c.net.SetReadDeadline(time.Time{})
	}
}

func (c *conn) stopReadAhead() {
	if c.stall.Stop() {
		return
	}
	_ = c.net.SetReadDeadline(time.Now()) // ends the background read
	<-c.stalled
	_ = c.net.SetReadDeadline(time.Time{})
}

// handleReadAheadEnd is called when the background read of the socket ends. If the client has disconnected, it
// cancels c.clientCtx. After EOF it first waits for halfCloseGrace, because the client may have closed only its
// sending side.
func (c *conn) handleReadAheadEnd(err error) {
	switch {
	case err == nil, errors.Is(err, os.ErrDeadlineExceeded): // not a disconnect
	case errors.Is(err, io.EOF):
		time.AfterFunc(halfCloseGrace, c.onClose)
	default:
		c.onClose()
	}
}

// whileConnected runs a scan with a context that is canceled if the client disconnects. The cancellation matters
// because only a limited number of scans may run at once. A client that keeps timing out and reconnecting could
// otherwise reach that limit with abandoned scans.
func (c *conn) whileConnected(do func(context.Context) error) error {
	c.startReadAhead()
	err := do(c.clientCtx)
	c.stopReadAhead()
	if err != nil && c.clientCtx.Err() != nil {
		c.quit = true // The client has disconnected, so do not run the rest of its pipeline.
		return errHalfClosed
	}
	return err
}
