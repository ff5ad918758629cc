package callstream

import (
	"context"
	"sync/atomic"
)

// Connection names one connection of a [Stream]. No other one in this process has the same number. Zero stands for a
// server in this process.
//
// All responses on one connection come from one life of the server. A restart breaks the connection. So does a revert
// of the server's machine to a snapshot with memory, if anything has passed since then, because TCP cannot go back.
type Connection uint64

var lastConnection atomic.Uint64

func nextConnection() Connection { return Connection(lastConnection.Add(1)) }

// Trace tells the sender of a request which connection has answered it, across the layers that route and retry it.
type Trace struct{ connection atomic.Uint64 }

type traceKey struct{}

// WithTrace returns the context for one request.
func WithTrace(ctx context.Context) (context.Context, *Trace) {
	t := &Trace{}
	return context.WithValue(ctx, traceKey{}, t), t
}

// Connection is valid once the request has succeeded.
func (t *Trace) Connection() Connection { return Connection(t.connection.Load()) }

// Report fills in the context's trace, if it has one.
func (c Connection) Report(ctx context.Context) {
	if t, ok := ctx.Value(traceKey{}).(*Trace); ok {
		t.connection.Store(uint64(c))
	}
}
