package exporter

import (
	"context"
	"fmt"
	"math"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/rdb"
)

// addLibraries keeps the namespace's libraries of functions for the writer. It returns why they are left out, or "".
func (r *reader) addLibraries(value []byte) (omitted string) {
	sources, err := rdb.DecodeLibraries(value, math.MaxInt, command.MaxValue)
	if err != nil {
		return outsideDatabases
	}
	r.to.libraries = sources
	return ""
}

// writeLibraries comes after the keys, so that a library which the target refuses holds back no data.
func (w *writer) writeLibraries(ctx context.Context) error {
	load := w.conn.FunctionLoad
	if w.overwrite {
		load = w.conn.FunctionLoadReplace
	}
	for _, source := range w.from.libraries {
		switch err := load(ctx, string(source)).Err(); {
		case err == nil:
			w.WrittenLibraries++
		case redis.HasErrorPrefix(err, "Library '"): // Redis has no code for "already exists".
			w.KeptLibraries++
		default:
			return fmt.Errorf("it has all keys, but FUNCTION LOAD of %.60q failed: %w", source, classify(err))
		}
	}
	return nil
}
