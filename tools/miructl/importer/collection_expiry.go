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

// soonExpired is how close to its expiry a field is left out of the comparison. The cluster has another
// clock, and may have removed it.
const soonExpired = time.Minute

// addFieldExpiries completes the elements of a page, and drops the fields that have gone since the scan.
// It asks for times, not TTLs, so that an import which resumes finds the same.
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

// mayHaveFieldExpiries reads the count of such hashes that Redis has since 7.4, and Valkey since 9. A server
// without that count is asked for the times until it turns out to lack the command.
func (r *Redis) mayHaveFieldExpiries() bool {
	for field := range strings.SplitSeq(r.info[fmt.Sprint("db", r.database.Number)], ",") {
		if name, count, _ := strings.Cut(field, "="); name == "subexpiry" || name == "keys_with_volatile_items" {
			return count != "0"
		}
	}
	return !r.lacksFieldExpiry
}

// digestAfter returns the digest of the elements that outlast a time.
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

// outlasting returns a piece without the fields that expire by a time.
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
