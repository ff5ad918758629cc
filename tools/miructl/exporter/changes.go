package exporter

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/keyspace/functionkey"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
	"github.com/miruvor/miruvor/tools/miructl/importer"
)

// Changes counts keys that differ from the dataset, and names a few.
type Changes struct {
	Count    int64    `json:"count"`
	Examples []string `json:"examples,omitempty"`
}

// Changes finds the keys that were written or deleted in the cluster since the export read them, by comparing
// versions. To show progress, it counts the checked keys in "done".
//
// Expiry does not count as a change, because the data expires in the target Redis too.
func (s *Dataset) Changes(ctx context.Context, done *atomic.Int64) (found Changes, _ error) {
	in := s.source.Namespace
	next, stop := iter.Pull2(importer.ScanRanges(ctx, s.source.Cluster, in.Ranges(), client.Range{KeysOnly: true}))
	defer stop()
	present, scanErr, more := next()
	for e, err := range s.entries() {
		if err != nil {
			return found, err
		}
		var version uint64 // stays 0 if the key is gone
		for ; more && scanErr == nil && bytes.Compare(present.Key, e.Key) <= 0; present, scanErr, more = next() {
			if bytes.Equal(present.Key, e.Key) {
				version = present.Version
			} else {
				found.add(in, present.Key)
			}
		}
		if scanErr != nil {
			return found, scanErr
		}
		changed, err := s.hasChanged(ctx, e, version)
		if err != nil {
			return found, err
		}
		if changed {
			found.add(in, e.Key)
		}
		done.Add(1)
	}
	for ; more && scanErr == nil; present, scanErr, more = next() {
		found.add(in, present.Key)
	}
	return found, scanErr
}

// hasChanged judges a key by its present version. The expiry of a field changes that too, so such a hash is judged by
// the fields that have not expired.
func (s *Dataset) hasChanged(ctx context.Context, e entry, version uint64) (bool, error) {
	latest := time.Now().Add(clockTolerance)
	switch {
	case version == e.Version, version == 0 && passed(e.ExpiryMs, latest):
		return false, nil
	case !passed(e.FieldExpiryMs, latest), e.Partial:
		return true, nil
	}
	var err error
	for range dumpAttempts {
		var differs bool
		if differs, err = s.fieldsDiffer(ctx, e); !errors.Is(err, client.ErrChanged) {
			return differs, err
		}
	}
	return false, fmt.Errorf("read key %.80s: %w", kvtext.Escape(e.Key), err)
}

func (s *Dataset) fieldsDiffer(ctx context.Context, e entry) (bool, error) {
	latest := time.Now().Add(clockTolerance)
	had, has := bulk.Digest{}, bulk.Digest{Type: e.Type}
	for p, err := range s.source.Cluster.Dump(ctx, e.Key, client.Source{NoTouch: true}) {
		if errors.Is(err, client.ErrWrongType) || (err == nil && expiryMs(p.Expiry) != e.ExpiryMs) {
			return true, nil
		}
		if err != nil {
			return false, err
		}
		has.Add(bulk.Outlasting(p, latest))
	}
	for p, err := range s.pieces.Pieces(e.At) {
		if err != nil {
			return false, spoolError(err)
		}
		had.Add(bulk.Outlasting(p, latest))
	}
	return had != has, nil
}

func (c *Changes) add(in keyspace.Namespace, key []byte) {
	database, name, ok := in.Split(key)
	described := describeKey(database, name)
	if functionkey.Is(key) {
		described = "the libraries of functions"
	} else if !ok {
		return
	}
	c.Count++
	if len(c.Examples) < maxExamples {
		c.Examples = append(c.Examples, described)
	}
}
