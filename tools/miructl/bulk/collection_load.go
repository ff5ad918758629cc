package bulk

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/cenkalti/backoff/v7"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
)

// Collections has the client's methods for reading and writing collections.
type Collections interface {
	Reader
	Dump(ctx context.Context, key []byte, from client.Source) iter.Seq2[client.Piece, error]
	Load(ctx context.Context, key []byte, p client.Piece, options ...client.WriteOption) (client.Write, error)
	BatchDump(ctx context.Context, keys [][]byte) ([]client.Answer, error)
	BatchLoad(ctx context.Context, loads ...client.LoadOp) ([]client.Outcome, error)
}

// Outcome is the result of loading a collection.
type Outcome uint8

// These are the outcomes of writing one collection. Kept means that an existing key was left unchanged. After Kept or
// Expired, the collection's remaining elements are ignored.
const (
	Unfinished Outcome = iota
	Written
	Kept
	Expired
)

const (
	// maxTakeovers is how many times a CollectionLoad tries to write the first chunk of its collection. That write
	// takes the key over from any previous value. It fails if another client has just changed the key.
	maxTakeovers = 16
	// clockSlack is how far the cluster's clock may be ahead of this machine's. It matters if a collection vanishes
	// while it is being written. If the collection was due to expire within clockSlack, it counts as expired rather
	// than as an error.
	clockSlack = time.Minute
)

var (
	errDisturbed   = errors.New("another client wrote the key while it was loaded")
	errUnconfirmed = errors.New("a write had an unknown outcome, and the key now has other elements: another client may have written it")
)

// CollectionLoad writes one collection in pieces, which are chunks of its elements. It does not keep written pieces
// in memory.
//
// Each write is conditional: the key's version must not have changed since the previous piece was written. So a piece
// is never applied twice, and can safely be sent again after an unknown outcome. The first piece sets the expiry, so
// the key expires even if the load is abandoned.
type CollectionLoad struct {
	To     Collections
	Key    []byte
	Expiry time.Time
	// ClockLead is how far this machine's clock is known to be ahead of the cluster's time.
	ClockLead time.Duration
	// KeepExisting makes the load leave an existing key unchanged. A collection that an earlier load has written only
	// in part is still replaced.
	KeepExisting bool
	Options      Options
	// Done holds the progress counters, to which this load adds its retries.
	Done *Progress

	Outcome Outcome
	// Touched is set once the load may have written anything to the key.
	Touched bool

	version uint64 // the key's version after this load's latest write
	// added is the digest of the pieces so far, if the collection has several.
	added Digest
	// assumed is set once the load has taken a version of the key for its own without proof.
	assumed bool
}

// Add writes the next chunk of the collection's elements.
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
	if p.Offset > 0 || !p.Last {
		l.added.Add(p)
	}
	if err == nil && l.assumed && p.Last && l.Outcome == Unfinished {
		err = l.confirm(ctx)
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
	return !l.Expiry.IsZero() && time.Until(l.Expiry.Add(l.ClockLead)) <= d
}

func (l *CollectionLoad) expiry() []client.WriteOption {
	if l.Expiry.IsZero() {
		return nil
	}
	return []client.WriteOption{client.ExpireAt(l.Expiry)}
}

// begin writes the first chunk of the collection's elements. If l.KeepExisting is set, it leaves an existing key
// unchanged, unless that key holds the remains of an interrupted load.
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
		// If an earlier attempt had an unknown outcome, and the key now holds exactly this collection, assume that
		// the attempt has succeeded.
		case l.Touched && p.Last && held.equals(p, l.Expiry):
			return nil
		default:
			l.Outcome = Kept
			return nil
		}
	}
	return errDisturbed
}

// proceed writes the second or a later chunk of the collection's elements.
func (l *CollectionLoad) proceed(ctx context.Context, p client.Piece) error {
	inDoubt := false
	// Skip the write if the version is 0, which means that the key had already expired when the first chunk was
	// written.
	if l.version != 0 {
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
		// An earlier attempt to write this chunk had an unknown outcome, and the key looks as if it succeeded.
		// Another client could have caused that too, so the load confirms its result at the end.
		l.version, l.assumed = held.Version, true
		return nil
	}
	return errDisturbed
}

// confirm fails unless the key holds exactly the elements that were added.
func (l *CollectionLoad) confirm(ctx context.Context) error {
	held, err := Retry(ctx, l.Options, l.Done, func() (held Digest, _ error) {
		for p, err := range l.To.Dump(ctx, l.Key, client.Source{}) {
			if err != nil {
				return held, err
			}
			held.Add(p)
		}
		return held, nil
	})
	if err == nil && held != l.added {
		return errUnconfirmed
	}
	return err
}

// send writes one chunk of the collection's elements, with retries. "unknown" is true if a failed attempt may have
// stored the chunk.
func (l *CollectionLoad) send(ctx context.Context, p client.Piece, options ...client.WriteOption) (applied, unknown bool, err error) {
	w, err := Retry(ctx, l.Options, l.Done, func() (client.Write, error) {
		w, err := l.To.Load(ctx, l.Key, p, options...)
		unknown = unknown || (err != nil && !errors.Is(err, client.ErrRefused))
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

// Held describes what the cluster holds under one key. Inspect returns it.
type Held struct {
	Found bool
	client.Record
	// first holds the leading elements of the collection, as Dump returns them. It is nil if the key holds no
	// collection, or one that is only partly written.
	first *client.Piece
}

// Inspect returns a key's type and version, and whether the key holds a partly loaded collection. It does not read a
// string's value.
//
// The caller may overwrite a partly loaded collection, on condition that the version is unchanged. So Inspect must
// read the version before it looks at the collection. If another client completes the collection afterwards, the
// version changes, and the caller's write fails.
func Inspect(ctx context.Context, in Collections, key []byte) (Held, error) {
	answer := in.BatchGet(ctx, [][]byte{key}, client.OmitValue())[0]
	held := Held{Found: answer.Found, Record: answer.Record}
	if answer.Err != nil || held.Type == client.TypeString {
		return held, answer.Err
	}
	for p, err := range in.Dump(ctx, key, client.Source{}) {
		// A wrong type means that a string has replaced the collection since the read above.
		if errors.Is(err, client.ErrWrongType) {
			held.Type = client.TypeString
			return held, nil
		}
		held.first = &p
		return held, err
	}
	return held, nil
}

// HalfLoaded reports whether the key holds a collection whose load has begun but not finished.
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

// Retry calls the given function until a call succeeds, an error is not retryable, or Options.Patience has passed.
func Retry[T any](ctx context.Context, o Options, done *Progress, do func() (T, error)) (T, error) {
	first := true
	return retry(ctx, o.withDefaults(), func() (T, error) {
		if !first {
			done.Retries.Add(1)
		}
		first = false
		result, err := do()
		if err != nil && !Retryable(err) {
			return result, backoff.Permanent(err)
		}
		return result, err
	})
}
