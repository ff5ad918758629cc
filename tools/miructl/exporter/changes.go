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

// Changes finds the keys whose version in the cluster differs from their version in the snapshot. It adds the number
// of checked keys to the counter as it goes.
//
// A key that has expired does not count as changed, because it expires in the target too. A hash gets a new version
// when one of its fields expires, which looks the same as a write. So writes to a hash are not detected once a field
// of that hash has expired.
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
