package client

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// GetCollection reads all elements of a collection, and returns them as a single [Piece]. Methods such as
// [Piece.Hash] convert the result to Go values. If the key is written during the read, the call starts over. If that
// goes on until the deadline, it fails with [ErrChanged]. If the key holds a string, it fails with [ErrWrongType].
//
// Use [Client.Dump] to read a large collection in parts.
func (c *Client) GetCollection(ctx context.Context, key []byte) (whole Piece, found bool, err error) {
	deadline := c.deadlineOf(ctx)
	for attempt := 0; ; attempt++ {
		whole, err = c.joinPieces(ctx, key)
		if !errors.Is(err, ErrChanged) || !backOff(ctx, attempt, deadline) {
			return whole, whole.Last, err
		}
	}
}

// deadlineOf returns the time after which a read in pieces does not start over.
func (c *Client) deadlineOf(ctx context.Context) time.Time {
	if deadline, bounded := ctx.Deadline(); bounded {
		return deadline
	}
	return time.Now().Add(c.options.Timeout)
}

func (c *Client) joinPieces(ctx context.Context, key []byte) (Piece, error) {
	var whole Piece
	for p, err := range c.Dump(ctx, key, Source{}) {
		if err != nil {
			return Piece{}, err
		}
		p.Offset = 0
		p.Elements = append(whole.Elements, p.Elements...)
		whole = p
	}
	return whole, nil
}

// ScoredMember is an element of a sorted set.
type ScoredMember struct {
	Member string
	Score  float64
}

// StreamEntry is an element of a stream. If the entry has a field twice, Fields holds the last value.
type StreamEntry struct {
	ID     string
	Fields map[string]string
}

// Hash returns the fields and values of the hash in p. It fails with [ErrWrongType] if p holds another type. The
// result is empty if the key did not exist. [Piece.List] and the methods for the other types follow the same rules.
func (p Piece) Hash() (map[string]string, error) {
	if err := p.expect(TypeHash); err != nil {
		return nil, err
	}
	fields := make(map[string]string, len(p.Elements))
	for _, e := range p.Elements {
		fields[string(e[0])] = string(e[1])
	}
	return fields, nil
}

// Set returns the members of a set.
func (p Piece) Set() ([]string, error) { return p.firstWords(TypeSet) }

// List returns the values of a list, from its head.
func (p Piece) List() ([]string, error) { return p.firstWords(TypeList) }

func (p Piece) firstWords(t Type) ([]string, error) {
	if err := p.expect(t); err != nil {
		return nil, err
	}
	words := make([]string, len(p.Elements))
	for i, e := range p.Elements {
		words[i] = string(e[0])
	}
	return words, nil
}

// SortedSet returns the members of a sorted set, by ascending score.
func (p Piece) SortedSet() ([]ScoredMember, error) {
	if err := p.expect(TypeSortedSet); err != nil {
		return nil, err
	}
	members := make([]ScoredMember, len(p.Elements))
	for i, e := range p.Elements {
		score, err := strconv.ParseFloat(string(e[1]), 64)
		if err != nil {
			return nil, failure(err, kvpb.Reason_REASON_NOT_A_NUMBER, "the score %.32q is not a number", e[1])
		}
		members[i] = ScoredMember{string(e[0]), score}
	}
	return members, nil
}

// Stream returns the entries of a Redis stream, oldest first. It leaves out the stream's consumer groups. To get
// those, read p.Elements directly.
func (p Piece) Stream() ([]StreamEntry, error) {
	if err := p.expect(TypeStream); err != nil {
		return nil, err
	}
	var entries []StreamEntry
	for _, e := range p.Elements {
		if string(e[0]) != "entry" {
			continue
		}
		entry := StreamEntry{ID: string(e[1]), Fields: map[string]string{}}
		for pair := range slices.Chunk(e[2:], 2) {
			entry.Fields[string(pair[0])] = string(pair[1])
		}
		entries = append(entries, entry)
	}
	return entries, nil
}

func (p Piece) expect(t Type) error {
	if p.Type == t || (p.Type == TypeString && len(p.Elements) == 0) {
		return nil
	}
	err := failure(nil, kvpb.Reason_REASON_INVALID_ARGUMENT, "the key holds a %v, not a %v", p.Type, t)
	err.WrongType = true
	return err
}
