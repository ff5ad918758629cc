package importer

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/shard/collection"
)

const (
	// A collection is read from Redis in pages. firstPageElements is the number of elements to request for the first
	// page. The number is low because the size of the elements is still unknown.
	firstPageElements = 16
	maxPageElements   = 512
	// pageBytes is the target size of one page. It does not apply to a collection's first page.
	pageBytes = 4 << 20
	// firstPages is the most collections per Redis pipeline. The pipeline fetches only the first few elements of each
	// collection (its first page).
	firstPages = 32
)

// pageElements returns how many of a collection's elements to request from Redis next. The reply should stay within
// pageBytes, because it takes memory in both miructl and Redis. The estimate uses the average size of the elements
// read so far.
func (b *builder) pageElements() int {
	const growth = maxPageElements / firstPageElements
	read := int64(b.piece.Offset) + int64(len(b.piece.Elements))
	return int(max(1, min(maxPageElements, growth*read, pageBytes*read/b.bytes)))
}

// typedKey is the name and type of a Redis key that holds a collection.
type typedKey struct {
	name string
	typ  collection.Type
}

// request builds the Redis command that reads the next part of a collection, such as HSCAN for a hash. The part
// starts at the cursor, and has roughly "count" elements. For a stream the command is XINFO STREAM, which reads the
// stream's metadata.
func (k typedKey) request(cursor any, count int) []any {
	switch k.typ {
	case collection.Hash:
		return []any{"hscan", k.name, cursor, "count", count}
	case collection.Set:
		return []any{"sscan", k.name, cursor, "count", count}
	case collection.SortedSet:
		return []any{"zscan", k.name, cursor, "count", count}
	case collection.List:
		return []any{"lrange", k.name, cursor, cursor.(int) + count - 1}
	default:
		return []any{"xinfo", "stream", k.name}
	}
}

func (r *Redis) readCollections(ctx context.Context, keys []typedKey, to *Dataset) error {
	for batch := range slices.Chunk(keys, firstPages) {
		pipe := r.client.Pipeline()
		pages, ttls := make([]*redis.Cmd, len(batch)), make([]*redis.Cmd, len(batch))
		for i, key := range batch {
			pages[i] = pipe.Do(ctx, key.request(0, firstPageElements)...)
			ttls[i] = pipe.Do(ctx, "pttl", key.name)
		}
		if _, err := pipe.Exec(ctx); err != nil && !isGone(err) {
			return err
		}
		// Convert the TTLs to absolute times now. Reading the elements may take long, so a later conversion would
		// make the keys expire too late.
		expiries := make([]int64, len(batch))
		for i := range batch {
			ttl, err := ttls[i].Int64()
			if err != nil {
				return err
			}
			expiries[i] = expiryOfTTL(ttl)
		}
		for i, key := range batch {
			if err := r.readCollection(ctx, key, pages[i], to.begin(key.name, key.typ, expiries[i])); err != nil {
				return err
			}
		}
	}
	return nil
}

// isGone reports whether a command on a stream has failed because its key is absent.
func isGone(err error) bool {
	return err != nil && strings.HasPrefix(err.Error(), "ERR no such key")
}

func (r *Redis) readCollection(ctx context.Context, key typedKey, first *redis.Cmd, b *builder) (err error) {
	switch key.typ {
	case collection.List:
		err = r.readList(ctx, key, first, b)
	case collection.Stream:
		err = r.readStream(ctx, key.name, first, b)
	default:
		err = r.readMembers(ctx, key, first, b)
	}
	if kind, ok := errors.AsType[uncarriable](err); ok {
		b.to.omit(string(kind), key.name)
		return nil
	}
	if isGone(err) {
		b.to.Expired++
		return nil
	}
	if err != nil {
		return fmt.Errorf("%w, while reading the %v %.80q", err, key.typ, key.name)
	}
	if r.isWhole(key.typ, first) {
		return b.finish()
	}
	return r.complete(ctx, key.name, b)
}

// isWhole reports whether the first page of a collection has all that is read of it. A hash's expiries come separately.
func (r *Redis) isWhole(t collection.Type, first *redis.Cmd) bool {
	switch reply := listOf(first.Val()); {
	case t == collection.List:
		return len(reply) < firstPageElements
	case t == collection.Stream, t == collection.Hash && r.mayHaveFieldExpiries():
		return false
	default:
		return reply[0] == "0"
	}
}

func (r *Redis) readList(ctx context.Context, key typedKey, page *redis.Cmd, b *builder) error {
	for next, count := 0, firstPageElements; ; {
		values, err := page.StringSlice()
		if err != nil {
			return err
		}
		for _, value := range values {
			if err := b.add(value); err != nil {
				return err
			}
		}
		if len(values) < count {
			return nil
		}
		next += count
		count = b.pageElements()
		page = r.client.Do(ctx, key.request(next, count)...)
	}
}

// readMembers scans a hash, a set or a sorted set. A scan may return a member twice, and the cluster would refuse to
// load a duplicate. So readMembers remembers a digest of each member, and skips repeats.
func (r *Redis) readMembers(ctx context.Context, key typedKey, page *redis.Cmd, b *builder) error {
	seen := map[[16]byte]struct{}{}
	for {
		cursor, elements, err := parseScan(page, key.typ)
		if err != nil {
			return err
		}
		if elements, err = r.addFieldExpiries(ctx, key, elements); err != nil {
			return err
		}
		for _, words := range elements {
			sum := sha256.Sum256([]byte(words[0]))
			if _, repeated := seen[[16]byte(sum[:])]; repeated {
				continue
			}
			seen[[16]byte(sum[:])] = struct{}{}
			if err := b.add(words...); err != nil {
				return err
			}
		}
		if cursor == "0" {
			return nil
		}
		page = r.client.Do(ctx, key.request(cursor, b.pageElements())...)
	}
}

var errMalformed = errors.New("its reply has another form than that of Redis")

// parseScan parses a reply of HSCAN, SSCAN or ZSCAN into the next cursor and the elements.
func parseScan(page *redis.Cmd, t collection.Type) (cursor string, elements [][]string, err error) {
	reply, err := page.Slice()
	if err != nil {
		return "", nil, err
	}
	width := 2
	if t == collection.Set {
		width = 1
	}
	if len(reply) != 2 || len(listOf(reply[1]))%width != 0 {
		return "", nil, errMalformed
	}
	elements = slices.Collect(slices.Chunk(wordsOf(reply[1]), width))
	if t != collection.SortedSet {
		return fmt.Sprint(reply[0]), elements, nil
	}
	for _, words := range elements {
		if !normalizeScore(words) {
			return "", nil, errMalformed
		}
	}
	return fmt.Sprint(reply[0]), elements, nil
}

// normalizeScore rewrites the score of a sorted set's element as the cluster will return it. It reports whether the
// score is valid.
func normalizeScore(words []string) bool {
	score, ok := collection.ParseScore([]byte(words[1]))
	if score == 0 {
		score = 0 // This assignment turns -0 into +0.
	}
	if ok {
		words[1] = string(collection.AppendScore(nil, score))
	}
	return ok
}

func listOf(reply any) []any {
	list, _ := reply.([]any)
	return list
}

func wordsOf(reply any) []string {
	words := make([]string, len(listOf(reply)))
	for i, word := range listOf(reply) {
		words[i] = fmt.Sprint(word)
	}
	return words
}
