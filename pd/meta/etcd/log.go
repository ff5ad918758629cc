package etcd

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"

	"go.uber.org/zap/zapcore"
)

// logCore forwards etcd's log messages to the driver's logger. It forwards only warnings and errors, because etcd is
// verbose at the info level.
type logCore struct {
	log *slog.Logger
	// quiet suppresses all messages. It is set when the member is being closed, because etcd then reports each closed
	// port as an error.
	quiet *atomic.Bool
}

func newLogCore(log *slog.Logger) logCore { return logCore{log, new(atomic.Bool)} }

// ignoredWarnings lists, by prefix, the warnings of etcd that are not logged.
var ignoredWarnings = []string{
	// The driver uses neither etcd's user accounts nor a separate gRPC port.
	"simple token is not cryptographically signed",
	"Running http and grpc server on single port",
	// etcd repeats these many times a second. The driver logs a member of another cluster once, with the remedy.
	"request cluster ID mismatch",
	"request sent was ignored by remote peer due to cluster ID mismatch",
	"request sent was ignored due to cluster ID mismatch",
}

// Enabled implements zapcore.Core.
func (c logCore) Enabled(l zapcore.Level) bool { return l >= zapcore.WarnLevel }

// With implements zapcore.Core.
func (c logCore) With(fields []zapcore.Field) zapcore.Core {
	return logCore{c.log.With(attributes(fields)...), c.quiet}
}

// Check implements zapcore.Core.
func (c logCore) Check(e zapcore.Entry, ce *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if !c.Enabled(e.Level) {
		return ce
	}
	return ce.AddCore(e, c)
}

// Write implements zapcore.Core.
func (c logCore) Write(e zapcore.Entry, fields []zapcore.Field) error {
	isChatter := func(start string) bool { return strings.HasPrefix(e.Message, start) }
	if c.quiet.Load() || slices.ContainsFunc(ignoredWarnings, isChatter) {
		return nil
	}
	level := slog.LevelWarn
	if e.Level >= zapcore.ErrorLevel {
		level = slog.LevelError
	}
	c.log.Log(context.Background(), level, e.Message, attributes(fields)...)
	return nil
}

// Sync implements zapcore.Core.
func (c logCore) Sync() error { return nil }

func attributes(fields []zapcore.Field) []any {
	enc := zapcore.NewMapObjectEncoder()
	var attrs []any
	for _, f := range fields {
		f.AddTo(enc)
		if v, ok := enc.Fields[f.Key]; ok {
			attrs = append(attrs, f.Key, v)
		}
	}
	return attrs
}
