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

// jobWait measures how long the jobs in a connection's buffered input have waited for each other. The runner drops a
// waiting job whose client has left, but the runner does not see a job until the earlier batches have ended. So
// between batches the connection itself must check whether the client has left.
type jobWait struct{ began time.Time }

// clientIsGone reports, before a batch with jobs, whether the client has left. It tests the connection by
// sending the replies so far. Reading would not tell: a hang-up can be stuck behind unread input, and a client
// that has closed only its sending side still wants its replies.
//
// After CLIENT REPLY OFF nothing is sent, so the client never counts as gone. Such a client may leave right after
// its last command, and Redis too runs all that it has received. The buffers of the connection bound that work.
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

// clientIsGone sends the replies so far, and reports whether that has failed. Reads that are too large to run
// together run one at a time, which can take minutes. The batch therefore asks before each of them.
func (b *batch) clientIsGone(w *wire.Writer) bool {
	b.flush()
	return w.Broken
}

// startReadAhead begins to read input in the background once stallTime has passed, until stopReadAhead is called.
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

// handleReadAheadEnd handles the error that ended read-ahead.
func (c *conn) handleReadAheadEnd(err error) {
	switch {
	case err == nil, errors.Is(err, os.ErrDeadlineExceeded): // not a disconnect
	case errors.Is(err, io.EOF):
		time.AfterFunc(halfCloseGrace, c.onClose)
	default:
		c.onClose()
	}
}

// whileConnected calls a function with a context that is canceled if the client disconnects. Otherwise a client that
// times out and reconnects would fill all scan slots with abandoned scans.
func (c *conn) whileConnected(do func(context.Context) error) error {
	c.startReadAhead()
	err := do(c.clientCtx)
	c.stopReadAhead()
	if err != nil && c.clientCtx.Err() != nil {
		c.quit = true // skip the rest of the pipeline too
		return errHalfClosed
	}
	return err
}
