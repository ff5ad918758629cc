package backup

import (
	"cmp"
	"context"
	"hash/maphash"
	"maps"
	"math"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/etcd"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// Census describes the selected keys of a verified backup.
type Census struct {
	// Restored is the outcome of a restore into an empty place.
	Restored
	// Bytes is the size of the keys and values that it would write.
	Bytes int64
	// Version is the highest of any key, also of one that is not selected.
	Version uint64
	// Etcds names the namespaces that have the head of an etcd, also those that are not selected.
	Etcds []string

	selection Selection
	versions  versionSums
	// selectedVersion is the highest of the selected keys.
	selectedVersion uint64
}

// TakeCensus verifies a whole backup, and that each selected key can have its new name. The horizon is the time by
// which [Census.Matches] will have ended.
func TakeCensus(ctx context.Context, from Contents, s Selection, horizon time.Time, done *bulk.Progress) (*Census, error) {
	ctx = beginWork(ctx)
	c := &Census{selection: s, versions: newVersionSums(maphash.MakeSeed(), horizon.Unix())}
	p, continuous := from.(*Point)
	var base uint64
	if continuous {
		base = p.Base.Number
		c.Version = p.Last.highestVersion() // This covers deleted keys, such as released locks.
	}
	var misnamed error
	err := from.verify(ctx, done, func(r *kvpb.Record) { misnamed = cmp.Or(misnamed, c.note(r)) })
	// A point that falls back to an older base has visited some keys twice.
	if err == nil && continuous && p.Base.Number != base {
		return TakeCensus(ctx, from, s, horizon, new(bulk.Progress))
	}
	return c, cmp.Or(err, misnamed)
}

func (c *Census) note(r *kvpb.Record) error {
	c.Version = max(c.Version, r.Version)
	if etcd.IsHead(r.Key) {
		if _, err := etcd.DecodeHead(r.Value); err == nil {
			n, _, _ := keyspace.NamespaceOf(r.Key)
			c.Etcds = append(c.Etcds, n.Name)
		}
	}
	switch renamed, err := c.selection.apply(&kvpb.Record{Key: r.Key}); {
	case err != nil:
		return err
	case renamed == nil:
		c.NotSelected += keysIn(r)
		return nil
	case hasExpired(r):
		c.Expired += keysIn(r)
	default:
		c.Written += keysIn(r)
		c.Bytes += sizeOf(r)
		if keysIn(r) > 0 {
			c.versions.add(r)
		}
	}
	c.selectedVersion = max(c.selectedVersion, r.Version)
	return nil
}

// expiryMargin allows for shards whose time is ahead of this machine's clock.
const expiryMargin = 2 * time.Second

// Matches reports whether a prefix of the backup's own cluster has exactly the selected keys, with the same versions. Of
// the keys that have expired when it ends, it notices only a version that is too high.
func (c *Census) Matches(ctx context.Context, kv *client.Client, prefix []byte) (bool, error) {
	now := newVersionSums(c.versions.seed, c.versions.horizon)
	for record, err := range kv.Scan(ctx, client.Range{Prefix: prefix, KeysOnly: true, Loose: true}) {
		if err != nil || record.Version > c.selectedVersion {
			return false, err
		}
		now.add(recordOfString(record))
	}
	ended := time.Now().Add(expiryMargin).Unix()
	return maps.Equal(now.after(ended), c.versions.after(ended)), nil
}

// versionSums has hashes of keys and their versions that do not depend on their order. Keys that expire during a
// comparison must not count, so there is one hash for each second of expiry up to the horizon, and one for all other keys.
type versionSums struct {
	seed     maphash.Seed
	horizon  int64
	byExpiry map[int64]uint64
}

func newVersionSums(seed maphash.Seed, horizon int64) versionSums {
	return versionSums{seed, horizon, map[int64]uint64{}}
}

func (s versionSums) add(r *kvpb.Record) {
	second := int64(r.ExpiryMs / 1000)
	if r.ExpiryMs == 0 || second > s.horizon {
		second = math.MaxInt64
	}
	s.byExpiry[second] += maphash.Comparable(s.seed, [2]uint64{maphash.Bytes(s.seed, r.Key), r.Version})
}

func (s versionSums) after(second int64) map[int64]uint64 {
	sums := maps.Clone(s.byExpiry)
	maps.DeleteFunc(sums, func(expiry int64, _ uint64) bool { return expiry <= second })
	return sums
}
