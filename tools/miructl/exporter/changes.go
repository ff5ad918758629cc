package exporter

import (
	"bytes"
	"context"
	"iter"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/importer"
)

// Changes counts the keys that were created, written or deleted since a snapshot.
type Changes struct {
	Count    int64    `json:"count"`
	Examples []string `json:"examples,omitempty"`
}

// Changes finds the keys that were written or deleted in the cluster since the export read them, by comparing
// versions. To show progress, it counts the checked keys in "done".
//
// Expiry does not count as a change, because the data expires in the target Redis too. But the expiry of a hash field
// changes the key's version, just like a write. So a hash with an expired field is never reported, even if it was
// also written.
func (s *Snapshot) Changes(ctx context.Context, done *atomic.Int64) (found Changes, _ error) {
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
		latest := time.Now().Add(clockTolerance)
		expired := passed(e.FieldExpiryMs, latest) || version == 0 && passed(e.ExpiryMs, latest)
		if version != e.Version && !expired {
			found.add(in, e.Key)
		}
		done.Add(1)
	}
	for ; more && scanErr == nil; present, scanErr, more = next() {
		found.add(in, present.Key)
	}
	return found, scanErr
}

func (c *Changes) add(in keyspace.Namespace, key []byte) {
	database, name, ok := in.Split(key)
	if !ok {
		return
	}
	c.Count++
	if len(c.Examples) < maxExamples {
		c.Examples = append(c.Examples, describeKey(database, name))
	}
}
