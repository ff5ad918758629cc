package importer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
)

const (
	// expiryTolerance is how far the expiry of a copied key may differ from the key's expiry in Redis. The external
	// tools that copy Redis data send each key's remaining TTL rather than an absolute time. Any delay on the way
	// therefore makes the copy expire later.
	expiryTolerance = 5 * time.Second
	// pageAttempts is the maximum number of attempts to read a batch of keys from Redis. An attempt fails if a key
	// changes its type during the read.
	pageAttempts = 5
	// shownBytes is how many bytes of a value are printed when Redis and the cluster have different values.
	shownBytes = 60
)

// mirrorDatabase compares one Redis database with its copy in the cluster, and repairs the copy. It works on one
// batch of keys at a time.
type mirrorDatabase struct {
	source   *Redis
	target   Target
	keyspace keyspace.Keyspace
}

// page is the result of reading a batch of keys from Redis, in order to compare them with the cluster.
type page struct {
	*Dataset
	absent      []string   // the requested keys that do not exist in Redis
	uncarriable []Mismatch // the keys that the cluster cannot hold
}

func (d mirrorDatabase) compare(ctx context.Context, names []string) ([]Mismatch, error) {
	p, err := d.read(ctx, names)
	if err != nil {
		return nil, err
	}
	defer p.Close()
	differences, err := d.target.Compare(ctx, p.Dataset, new(Progress))
	if err != nil {
		return nil, err
	}
	found := p.uncarriable
	for _, difference := range differences {
		found = append(found, Mismatch{Key: Key{d.keyspace.DB, string(difference.Key[len(p.keyPrefix):])}, Problem: problemOf(difference)})
	}
	surplus, err := d.surplusAmong(ctx, p.absent)
	return append(found, surplus...), err
}

func problemOf(d bulk.Difference) string {
	switch {
	case !d.Found:
		return "is missing"
	case !bytes.Equal(d.Has, d.Want):
		return fmt.Sprintf("holds %s, in Redis %s", beginningOf(d.Has), beginningOf(d.Want))
	}
	return fmt.Sprintf("expires %v, in Redis %v", kvtext.Expiry{At: d.HasExpiry}, d.WantExpiry)
}

func beginningOf(value []byte) string {
	if len(value) > shownBytes {
		return fmt.Sprintf("%s... (%d bytes)", kvtext.Escape(value[:shownBytes]), len(value))
	}
	return kvtext.Escape(value)
}

// surplusAmong checks the given keys, which Redis lacks, and returns those that exist in the cluster. It ignores a
// key that will expire within expiryTolerance. Such a key may just have expired in Redis, since a copy can expire
// slightly later than the original.
func (d mirrorDatabase) surplusAmong(ctx context.Context, absent []string) (found []Mismatch, err error) {
	for names := range slices.Chunk(absent, scanCount) {
		keys := make([][]byte, len(names))
		for i, name := range names {
			keys[i] = d.keyspace.Key([]byte(name))
		}
		held, err := bulk.InspectAll(ctx, d.target.Cluster, keys, d.target.Options, new(bulk.Progress))
		if err != nil {
			return nil, err
		}
		for i, h := range held {
			if h.Found && (h.Record.Expiry.IsZero() || time.Until(h.Record.Expiry) > expiryTolerance) {
				found = append(found, Mismatch{Key: Key{d.keyspace.DB, names[i]}, Problem: notInRedis})
			}
		}
	}
	return found, nil
}

func (d mirrorDatabase) repair(ctx context.Context, names []string) error {
	p, err := d.read(ctx, names)
	if err != nil {
		return err
	}
	defer p.Close()
	if _, err := d.target.Write(ctx, p.Dataset, new(Progress)); err != nil {
		return err
	}
	return bulk.Singly(p.absent, func(name string) error {
		_, err := bulk.Retry(ctx, d.target.Options, new(bulk.Progress), func() (client.Write, error) {
			return d.target.Cluster.Delete(ctx, d.keyspace.Key([]byte(name)))
		})
		return err
	})
}

// read copies the named keys from Redis into a temporary dataset, which the caller must close.
func (d mirrorDatabase) read(ctx context.Context, names []string) (p page, err error) {
	var omitted bytes.Buffer
	for range pageAttempts {
		omitted.Reset()
		p.Dataset, err = newDataset(&omitted, new(atomic.Int64), func(s *Dataset) error {
			s.keyPrefix = d.keyspace.Prefix()
			return d.source.readPage(ctx, names, s)
		})
		if !wasReplaced(err) {
			break
		}
	}
	if err != nil {
		return page{}, d.source.explain(err)
	}
	if err := p.sortOut(d.keyspace.DB, names, omitted.String()); err != nil {
		p.Close()
		return page{}, err
	}
	return p, nil
}

func wasReplaced(err error) bool {
	reply, ok := errors.AsType[redis.Error](err)
	return ok && (strings.HasPrefix(reply.Error(), "WRONGTYPE") || strings.HasPrefix(reply.Error(), "NOGROUP"))
}

// sortOut runs after an attempt to read the named keys from Redis into p. It classifies each key that did not end up
// in p:
//   - A key that the cluster cannot hold goes into p.uncarriable. The last argument lists these keys, as lines of the
//     form "reason<TAB>name".
//   - Any other key does not exist in Redis, and goes into p.absent.
func (p *page) sortOut(database int, names []string, omitted string) error {
	held, err := p.names()
	if err != nil {
		return temporaryFileError(err)
	}
	kinds := map[string]string{}
	for line := range strings.Lines(omitted) {
		kind, escaped, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "\t")
		kinds[escaped] = kind
	}
	for _, name := range names {
		if held[name] {
			continue
		}
		if kind, ok := kinds[kvtext.Escape([]byte(name))]; ok {
			p.uncarriable = append(p.uncarriable, Mismatch{Key: Key{database, name}, Problem: "cannot be carried: " + kind})
		} else {
			p.absent = append(p.absent, name)
		}
	}
	return nil
}

// names returns the names of the keys that were read from Redis into p. It strips the prefix that the cluster uses
// for the namespace and the database.
func (p *page) names() (map[string]bool, error) {
	names := map[string]bool{}
	for c, err := range p.collections() {
		if err != nil {
			return nil, err
		}
		names[string(c.Key[len(p.keyPrefix):])] = true
	}
	for records := p.records(); ; {
		record, err := records.Next()
		if errors.Is(err, io.EOF) {
			return names, nil
		}
		if err != nil {
			return nil, err
		}
		names[string(record.Key[len(p.keyPrefix):])] = true
	}
}
