package exporter

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/rdb"
	"github.com/miruvor/miruvor/tools/miructl/importer"
)

// ErrOtherLibraries says that the application would run other code on the target than on the cluster.
var ErrOtherLibraries = errors.New("it has other versions of libraries of functions")

// addLibraries keeps the namespace's libraries of functions for the writer. It returns why they are left out, or "".
func (r *reader) addLibraries(value []byte) (omitted string) {
	sources, err := rdb.DecodeLibraries(value, math.MaxInt, command.MaxValue)
	if err != nil {
		return outsideDatabases
	}
	r.to.libraries = sources
	return ""
}

// CheckLibraries fails with ErrOtherLibraries if the target has another version of one of the dataset's libraries.
// FLUSHALL keeps libraries, so that is common in a server that the application has used before.
func (t *Target) CheckLibraries(ctx context.Context, s *Dataset) error {
	if len(s.libraries) == 0 {
		return nil
	}
	return t.withConn(func(conn *redis.Conn) error {
		held, err := importer.ListLibraries(ctx, conn)
		if redis.HasErrorPrefix(err, "NOPERM") {
			return nil // The export fails later if a name is taken.
		}
		if names := otherVersions(s.libraries, held); len(names) > 0 {
			return errOtherLibraries(names)
		}
		return classify(err)
	})
}

// otherVersions returns the names of the libraries for which the target holds other code.
func otherVersions(sources [][]byte, held map[string]string) (names []string) {
	for _, source := range sources {
		name := rdb.LibraryName(source)
		if code, found := held[name]; found && code != string(source) {
			names = append(names, name)
		}
	}
	return names
}

func errOtherLibraries(names []string) error {
	return fmt.Errorf("%w (%.200s): remove them there with FUNCTION DELETE, or replace them and existing keys with --overwrite",
		ErrOtherLibraries, strings.Join(names, ", "))
}

// writeLibraries comes after the keys, so that a library which the target refuses holds back no data.
func (w *writer) writeLibraries(ctx context.Context) error {
	load := w.conn.FunctionLoad
	if w.overwrite {
		load = w.conn.FunctionLoadReplace
	}
	for _, source := range w.from.libraries {
		// Redis has no codes for the two errors "already exists".
		switch err := load(ctx, string(source)).Err(); {
		case err == nil:
			w.WrittenLibraries++
		case redis.HasErrorPrefix(err, "Library '"):
			w.KeptLibraries++
		case redis.HasErrorPrefix(err, "Function "):
			return fmt.Errorf("it has all keys, but refuses the library %s (%w): remove the library that has this function there with FUNCTION DELETE",
				rdb.LibraryName(source), err)
		default:
			return fmt.Errorf("it has all keys, but FUNCTION LOAD of %.60q failed: %w", source, classify(err))
		}
	}
	return w.noteOtherLibraries(ctx)
}

// noteOtherLibraries records how the target's libraries still differ from the dataset's.
func (w *writer) noteOtherLibraries(ctx context.Context) error {
	info, err := readInfo(ctx, w.conn)
	w.SurplusLibraries = max(0, info.number("number_of_libraries")-int64(len(w.from.libraries)))
	if err != nil || w.KeptLibraries == 0 {
		return err
	}
	held, err := importer.ListLibraries(ctx, w.conn)
	switch {
	case redis.HasErrorPrefix(err, "NOPERM"):
		w.UncheckedLibraries = w.KeptLibraries
	case err != nil:
		return fmt.Errorf("it has all keys, but the libraries that it already had cannot be compared: %w", classify(err))
	}
	w.DifferentLibraries = otherVersions(w.from.libraries, held)
	return nil
}
