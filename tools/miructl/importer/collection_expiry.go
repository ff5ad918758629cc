package importer

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// When an imported hash is compared with its source, fields with less than soonExpired left to live are ignored. The
// cluster's clock may be ahead of this machine's, so the cluster may already have removed them.
const soonExpired = time.Minute

// addFieldExpiries appends the expiry time, if any, to each hash field from one reply of HSCAN. It drops the fields
// that no longer exist. It asks Redis for absolute times instead of TTLs, so that an import that is run again gets
// exactly the same expiries.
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
func (c spooled) digestAfter(s *Snapshot, at time.Time) (d bulk.Digest, err error) {
	if !c.FieldsExpire {
		return c.Digest, nil
	}
	for p, err := range c.pieces(s) {
		if err != nil {
			return d, temporaryFileError(err)
		}
		d.Add(outlasting(p, at))
	}
	return d, nil
}

// outlasting returns p without the hash fields that expire by the given time. Other types of collections are returned
// unchanged.
func outlasting(p client.Piece, at time.Time) client.Piece {
	expires := func(e client.Element) bool {
		ms := collection.Element(e).FieldExpiry()
		return ms != 0 && int64(ms) <= at.UnixMilli()
	}
	if p.Type == client.TypeHash && slices.ContainsFunc(p.Elements, expires) {
		p.Elements = slices.DeleteFunc(slices.Clone(p.Elements), expires)
	}
	return p
}
