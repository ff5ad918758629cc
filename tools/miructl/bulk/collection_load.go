package bulk

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/cenkalti/backoff/v5"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
)

// Collections is the part of a client with which collections are written and read.
type Collections interface {
	Reader
	Dump(ctx context.Context, key []byte, from client.Source) iter.Seq2[client.Piece, error]
	Load(ctx context.Context, key []byte, p client.Piece, options ...client.WriteOption) (client.Write, error)
	BatchDump(ctx context.Context, keys [][]byte) ([]client.Answer, error)
	BatchLoad(ctx context.Context, loads ...client.LoadOp) ([]client.Outcome, error)
}

// Outcome is the result of loading a collection.
type Outcome uint8

// The outcomes of a CollectionLoad. Once the outcome is Kept (an existing key was left unchanged) or Expired, the
// load ignores the remaining pieces.
const (
	Unfinished Outcome = iota
	Written
	Kept
	Expired
)

const (
	// maxTakeovers bounds how often a load sends a collection's first piece while other writes keep changing the key.
	maxTakeovers = 16
	// clockSlack is how far the cluster's clock may be ahead of this machine's, so that a key seems to expire early.
	clockSlack = time.Minute
)

var errDisturbed = errors.New("another client wrote the key while it was loaded")

// CollectionLoad writes one collection, piece by piece, and holds no piece after its write.
//
// Each piece is written on condition that the key still has the version from the previous piece. A piece can
// therefore be sent again after an unknown outcome, and an attempt that arrives late has no effect. The expiry is
// sent with the first piece, so that an abandoned load expires too.
type CollectionLoad struct {
	To     Collections
	Key    []byte
	Expiry time.Time
	// KeepExisting makes the load leave an existing key unchanged, unless the key holds a half-loaded collection.
	KeepExisting bool
	Options      Options
	// Done is the Progress in which the load counts its retries.
	Done *Progress

	Outcome Outcome
	// Touched is set once a piece may have been stored.
	Touched bool

	version uint64 // the key's version after the last piece
}

// Add writes the next piece.
func (l *CollectionLoad) Add(ctx context.Context, p client.Piece) (err error) {
	switch {
	case l.Outcome != Unfinished:
		return nil
	case l.expiresWithin(0):
		l.Outcome = Expired
	case p.Offset == 0:
		err = l.begin(ctx, p)
	default:
		err = l.proceed(ctx, p)
	}
	if err != nil {
		return fmt.Errorf("write the %v %.80s: %w", p.Type, kvtext.Escape(l.Key), err)
	}
	if l.Outcome == Unfinished && p.Last {
		l.Outcome = Written
	}
	return nil
}

func (l *CollectionLoad) expiresWithin(d time.Duration) bool {
	return !l.Expiry.IsZero() && time.Until(l.Expiry) <= d
}

func (l *CollectionLoad) expiry() []client.WriteOption {
	if l.Expiry.IsZero() {
		return nil
	}
	return []client.WriteOption{client.ExpireAt(l.Expiry)}
}

// begin writes the collection's first piece, unless the key exists and the field KeepExisting protects it.
func (l *CollectionLoad) begin(ctx context.Context, p client.Piece) error {
	if p.Last && !l.KeepExisting {
		_, _, err := l.send(ctx, p, l.expiry()...)
		return err
	}
	condition := client.IfAbsent()
	for range maxTakeovers {
		applied, _, err := l.send(ctx, p, append(l.expiry(), condition)...)
		if applied || err != nil {
			return err
		}
		held, err := l.inspect(ctx)
		switch {
		case err != nil:
			return err
		case !held.Found:
			condition = client.IfAbsent()
		case !l.KeepExisting || held.HalfLoaded():
			condition = client.IfVersion(held.Version)
		// An earlier attempt with an unknown outcome has written the collection.
		case l.Touched && p.Last && held.equals(p, l.Expiry):
			return nil
		default:
			l.Outcome = Kept
			return nil
		}
	}
	return errDisturbed
}

// proceed writes a piece other than the collection's first.
func (l *CollectionLoad) proceed(ctx context.Context, p client.Piece) error {
	inDoubt := false
	if l.version != 0 { // Version 0 means that the key had already expired when its first piece was written.
		applied, unknown, err := l.send(ctx, p, client.IfVersion(l.version))
		if applied || err != nil {
			return err
		}
		inDoubt = unknown
	}
	held, err := l.inspect(ctx)
	switch {
	case err != nil:
		return err
	case !held.Found && l.expiresWithin(clockSlack):
		l.Outcome = Expired
		return nil
	case inDoubt && held.Type == p.Type && held.HalfLoaded() != p.Last:
		// Assume that an earlier attempt with an unknown outcome has stored the piece. If it has not, the next piece
		// has the wrong offset, and the store refuses it.
		l.version = held.Version
		return nil
	}
	return errDisturbed
}

// send writes a piece, with retries. Its second result is true if a failed attempt may have stored the piece.
func (l *CollectionLoad) send(ctx context.Context, p client.Piece, options ...client.WriteOption) (applied, unknown bool, err error) {
	w, err := Retry(ctx, l.Options, l.Done, func() (client.Write, error) {
		w, err := l.To.Load(ctx, l.Key, p, options...)
		unknown = unknown || err != nil && !errors.Is(err, client.ErrRefused)
		return w, err
	})
	l.Touched = l.Touched || w.Applied || unknown
	if w.Applied {
		l.version = w.Version
	}
	return w.Applied, unknown, err
}

func (l *CollectionLoad) inspect(ctx context.Context) (Held, error) {
	return Retry(ctx, l.Options, l.Done, func() (Held, error) { return Inspect(ctx, l.To, l.Key) })
}

// Held describes a key of the cluster, as Inspect has found it.
type Held struct {
	Found bool
	client.Record
	// first is the collection's first piece. It is nil if the collection is only half loaded.
	first *client.Piece
}

// Inspect describes a key without reading a string's value. It reads the key's version first, and then checks whether
// the key holds a half-loaded collection. If the collection's load completes in between, the returned version is
// stale, so a write that is conditional on that version fails.
func Inspect(ctx context.Context, in Collections, key []byte) (Held, error) {
	answer := in.BatchGet(ctx, [][]byte{key}, client.OmitValue())[0]
	held := Held{Found: answer.Found, Record: answer.Record}
	if answer.Err != nil || held.Type == client.TypeString {
		return held, answer.Err
	}
	for p, err := range in.Dump(ctx, key, client.Source{}) {
		if errors.Is(err, client.ErrWrongType) { // a string has replaced the collection meanwhile
			held.Type = client.TypeString
			return held, nil
		}
		held.first = &p
		return held, err
	}
	return held, nil
}

// HalfLoaded reports whether the key is a collection that waits for more pieces.
func (h Held) HalfLoaded() bool { return h.Type != client.TypeString && h.first == nil }

func (h Held) equals(whole client.Piece, expiry time.Time) bool {
	if h.first == nil || !h.first.Last || !h.Expiry.Equal(expiry) {
		return false
	}
	var has, want Digest
	has.Add(*h.first)
	want.Add(whole)
	return has == want
}

// Probes are some keys of the collections that are to be written. Reading these keys shows whether the cluster
// supports collections. Shards adopt a feature level one by one, so the list holds enough keys to reach every shard
// of most clusters.
type Probes [][]byte

const maxProbes = 64

// Note adds a key, unless the list already has maxProbes keys.
func (p *Probes) Note(key []byte) {
	if len(*p) < maxProbes {
		*p = append(*p, key)
	}
}

// Check fails if the cluster cannot hold collections. It only reads.
func (p Probes) Check(ctx context.Context, to Collections, o Options, done *Progress) error {
	for _, key := range p {
		_, err := Retry(ctx, o, done, func() (client.Piece, error) {
			for piece, err := range to.Dump(ctx, key, client.Source{}) {
				return piece, err
			}
			return client.Piece{}, nil
		})
		if failed, ok := errors.AsType[*client.Error](err); ok && failed.Reason == kvpb.Reason_REASON_UNIMPLEMENTED {
			return fmt.Errorf("nothing was written: collections such as %.80s need feature level %d; upgrade the cluster, and see miructl cluster level: %w",
				kvtext.Escape(key), level.Collections, err)
		}
		if err != nil && !errors.Is(err, client.ErrWrongType) {
			return fmt.Errorf("read key %.80s: %w", kvtext.Escape(key), err)
		}
	}
	return nil
}

// Retry calls the given function until a call succeeds, an error is not retryable, or Options.Patience has passed.
func Retry[T any](ctx context.Context, o Options, done *Progress, do func() (T, error)) (T, error) {
	first := true
	return backoff.Retry(ctx, func() (T, error) {
		if !first {
			done.Retries.Add(1)
		}
		first = false
		result, err := do()
		if err != nil && !Retryable(err) {
			return result, backoff.Permanent(err)
		}
		return result, err
	}, retries(o.withDefaults())...)
}
