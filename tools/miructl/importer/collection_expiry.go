package importer

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// When an import verifies a hash, it ignores the fields that will expire within soonExpired. The cluster's clock may
// be ahead of this machine's, so the cluster may already have removed those fields.
const soonExpired = time.Minute

// addFieldExpiries takes the hash fields that HSCAN has returned, and asks Redis when they expire. It appends the
// time to each field that has one, and drops the fields that no longer exist. It uses absolute times rather than
// TTLs, so a repeated import gets exactly the same expiries.
func (r *Redis) addFieldExpiries(ctx context.Context, key typedKey, elements [][]string) ([][]string, error) {
	if key.typ != collection.Hash || len(elements) == 0 || !r.mayHaveFieldExpiries() {
		return elements, nil
	}
	fields := make([]string, len(elements))
	for i, words := range elements {
		fields[i] = words[0]
	}
	times, err := r.client.HPExpireTime(ctx, key.name, fields...).Result()
	switch {
	case err != nil && strings.HasPrefix(err.Error(), "ERR unknown command"):
		r.lacksFieldExpiry = true
		return elements, nil
	case err != nil:
		return nil, err
	case len(times) != len(elements):
		return nil, errMalformed
	}
	kept := elements[:0]
	for i, words := range elements {
		if times[i] > 0 {
			words = []string{words[0], words[1], strconv.FormatInt(min(times[i], collection.MaxFieldExpiry), 10)}
		}
		if times[i] != noKey {
			kept = append(kept, words)
		}
	}
	return kept, nil
}

// mayHaveFieldExpiries reports whether the database may have hashes with expiring fields. Redis 7.4, Valkey 9 and
// later releases count such hashes in INFO. Other servers are assumed to have them, unless they have already rejected
// the command HPEXPIRETIME.
func (r *Redis) mayHaveFieldExpiries() bool {
	for field := range strings.SplitSeq(r.info[fmt.Sprint("db", r.database.Number)], ",") {
		if name, count, _ := strings.Cut(field, "="); name == "subexpiry" || name == "keys_with_volatile_items" {
			return count != "0"
		}
	}
	return !r.lacksFieldExpiry
}

// digestAfter returns the collection's digest, leaving out the hash fields that expire by the given time.
func (c spooled) digestAfter(s *Dataset, at time.Time) (d bulk.Digest, err error) {
	if !c.FieldsExpire {
		return c.Digest, nil
	}
	for p, err := range c.pieces(s) {
		if err != nil {
			return d, temporaryFileError(err)
		}
		d.Add(bulk.Outlasting(p, at))
	}
	return d, nil
}
