package importer

import (
	"context"
	"fmt"
	"strconv"

	"github.com/miruvor/miruvor/shard/collection"
)

// bitmapStepBytes is how much of a long string one GETRANGE reads. It is a multiple of a page.
const bitmapStepBytes = 256 * collection.PageBytes

var bitmapWarning = fmt.Sprintf("the source has strings of over %d MiB, which are copied as bitmaps: gRPC and HTTP read them only in parts, "+
	"and GET reads up to %d MiB", collection.MaxValue>>20, collection.MaxLongString>>20)

func isBitmap(length int64) bool {
	return length > collection.MaxValue && length <= collection.MaxBitmap
}

// admitBitmap is like [Dataset.admit] for a string that is too long for a value.
func (s *Dataset) admitBitmap(key string) bool {
	s.warn(bitmapWarning)
	return s.admit(key, 0)
}

// readBitmap reads a long string in steps, and lets Redis skip its gaps.
func (r *Redis) readBitmap(ctx context.Context, key string, length int64, to *Dataset) error {
	if !to.admitBitmap(key) {
		return nil
	}
	ttl, err := r.client.Do(ctx, "pttl", key).Int64()
	if err != nil {
		return err
	}
	b := to.begin(key, collection.Bitmap, expiryOfTTL(ttl))
	if err := b.addPatch(collection.Patch{At: int(length)}); err != nil {
		return err
	}
	for at := int64(0); at < length; at += bitmapStepBytes {
		bit, err := r.client.BitPos(ctx, key, 1, at, length-1).Result()
		if err != nil {
			return err
		}
		if bit < 0 {
			break
		}
		at = bit / 8 / collection.PageBytes * collection.PageBytes
		step, err := r.client.GetRange(ctx, key, at, min(at+bitmapStepBytes, length)-1).Bytes()
		if err != nil {
			return err
		}
		for p := range (collection.Patch{At: int(at), Data: step}).Pages() {
			if err := b.addPatch(p); err != nil {
				return err
			}
		}
	}
	// A missing key reads as zeros, so only its length shows that it has lasted.
	switch now, err := r.client.StrLen(ctx, key).Result(); {
	case err != nil:
		return err
	case now == 0:
		to.Expired++
		return nil
	case now < length:
		return fmt.Errorf("the string %.80q was replaced while it was read: stop the writers, or import an RDB file", key)
	}
	return r.complete(ctx, key, b)
}

func (b *builder) addPatch(p collection.Patch) error {
	return b.add(strconv.Itoa(p.At), string(p.Data))
}
