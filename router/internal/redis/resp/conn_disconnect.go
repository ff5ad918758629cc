package resp

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"
)

var errHalfClosed = fmt.Errorf("the client ended its side of the connection, and the answer did not come within %v: keep it open", halfCloseGrace)

// startReadAhead reads in the background from stallTime on, until stopReadAhead.
func (c *conn) startReadAhead() {
	c.clearReadDeadline()
	c.stall.Reset(stallTime)
}

// clearReadDeadline removes the deadline that was for the connection's own read.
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
	_ = c.net.SetReadDeadline(time.Now()) // wakes it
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

// whileConnected runs do and cancels it if the client disconnects. Otherwise a client that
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
