package importer

import (
	"context"
	"errors"
	"fmt"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/rdb"
)

// maxDumpBytes bounds a key that is read with DUMP, which stalls the server and needs memory on both sides.
const maxDumpBytes = 64 << 20

var errTooLargeToDump = uncarriable(fmt.Sprintf(
	"key over %d MiB of a server that is written to, which only an RDB file holds as one version", maxDumpBytes>>20))

// complete adds a key that was read with several commands. In a server that is in use, they may have met different
// versions of the key, so it is then read again with one.
func (r *Redis) complete(ctx context.Context, key string, b *builder) error {
	if !r.database.InUse {
		return b.finish()
	}
	if !r.isWritten {
		now, err := r.readInfo(ctx)
		if err != nil {
			return err
		}
		changed, certain := compareInfo(r.info, now)
		r.isWritten = changed || !certain
	}
	if !r.isWritten {
		return b.finish()
	}
	err := error(errTooLargeToDump)
	if b.bytes <= maxDumpBytes {
		err = r.readDump(ctx, key, b.to)
	}
	if kind, ok := errors.AsType[uncarriable](err); ok {
		b.to.omit(string(kind), key)
		return nil
	}
	return err
}

func (r *Redis) readDump(ctx context.Context, key string, to *Dataset) error {
	pipe := r.client.Pipeline()
	dump, ttl := pipe.Dump(ctx, key), pipe.Do(ctx, "pttl", key)
	if _, err := pipe.Exec(ctx); errors.Is(err, redis.Nil) {
		to.Expired++
		return nil
	} else if err != nil {
		return err
	}
	ms, err := ttl.Int64()
	if err != nil {
		return err
	}
	// Decode counts the overhead of each element too.
	value, err := rdb.Decode([]byte(dump.Val()), 8*maxDumpBytes, func(int) error { return nil })
	switch {
	case err != nil:
		return uncarriable(fmt.Sprintf("key of a server that is written to, whose DUMP cannot be read (%v)", err))
	case value.Type == collection.String:
		return to.add(entry{Key: []byte(key), Value: value.String, ExpiryMs: expiryOfTTL(ms)})
	}
	b := to.begin(key, value.Type, expiryOfTTL(ms))
	for _, encoded := range value.Pieces {
		piece, err := collection.ParsePiece(encoded)
		if err != nil {
			return err
		}
		for _, element := range piece.Elements {
			if err := b.addDecoded(element); err != nil {
				return err
			}
		}
	}
	return b.finish()
}
