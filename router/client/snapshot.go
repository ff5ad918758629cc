package client

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"slices"
	"sync/atomic"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// ErrSnapshotLost means that a [Snapshot] has ended, or that one of its stores has restarted or has been unreachable for
// 2 s. Take another one, and read it from the start. It is the same error as [ErrCutLost].
var ErrSnapshotLost = ErrCutLost

// Snapshot is the state of a range at one moment. It has every write that was acknowledged before it was taken, and
// never only a part of a transaction. Its reads do not conflict with writers. It is safe for concurrent use.
//
// A snapshot ends with [Snapshot.Close], after 30 s without a read, and after an hour at the latest. Its reads then
// fail with [ErrSnapshotLost]. Each record that the application takes from a scan counts as a read.
type Snapshot struct {
	client *Client
	token  []byte
	bounds keyRange
	closed atomic.Bool
}

// Snapshot takes a snapshot of the keys within the bounds of r, which the caller must close. It needs only the read
// permission on them. If the range lies within one {tag}, or in a namespace of one shard, no write pauses for it.
func (c *Client) Snapshot(ctx context.Context, r Range) (*Snapshot, error) {
	s, _, err := c.createSnapshot(ctx, r, false)
	return s, err
}

// SnapshotForWatch is like [Client.Snapshot], and also returns the watch that continues from the snapshot's state,
// without a gap or a repeat. Pass it to [Client.Watch] or [Client.WatchCommits]. It outlives the snapshot.
func (c *Client) SnapshotForWatch(ctx context.Context, r Range) (*Snapshot, Watch, error) {
	return c.createSnapshot(ctx, r, true)
}

func (c *Client) createSnapshot(ctx context.Context, r Range, withWatch bool) (*Snapshot, Watch, error) {
	if r.StaleBy != 0 || r.Cut != nil {
		return nil, Watch{}, invalid("a snapshot is taken of the current records: leave out StaleBy and Cut")
	}
	r = r.simplified()
	request := &kvpb.CreateSnapshotRequest{Start: bytes.Clone(r.Start), End: bytes.Clone(r.End), Prefix: bytes.Clone(r.Prefix), WithWatch: withWatch}
	var created *kvpb.CreateSnapshotResponse
	err := c.callUnary(ctx, "create_snapshot", resumable, func(ctx context.Context, router kvpb.KVClient) (err error) {
		created, err = router.CreateSnapshot(ctx, request)
		return err
	})
	if err != nil {
		return nil, Watch{}, err
	}
	w := Watch{Start: request.Start, End: request.End, Prefix: request.Prefix, ResumeToken: created.ResumeToken}
	return &Snapshot{client: c, token: created.Token, bounds: r.bounds()}, w, nil
}

// Get reads a key of the snapshot's range. It takes the options [OmitValue] and [WithTypes].
func (s *Snapshot) Get(ctx context.Context, key []byte, options ...ReadOption) (record Record, found bool, err error) {
	answers, err := s.GetMany(ctx, [][]byte{key}, options...)
	if err != nil {
		return Record{}, false, err
	}
	return answers[0].Record, answers[0].Found, nil
}

// snapshotGetKeys is the most keys that one GetSnapshot may have.
const snapshotGetKeys = 1024

// GetMany is [Snapshot.Get] for many keys, and takes one round trip for every 1,024. It returns one answer per key,
// in order. An error for any key fails the call, so no answer has one.
func (s *Snapshot) GetMany(ctx context.Context, keys [][]byte, options ...ReadOption) ([]Answer, error) {
	var o readOptions
	for _, option := range options {
		option(&o)
	}
	if s.closed.Load() {
		return nil, closedSnapshot()
	}
	answers := make([]Answer, 0, len(keys))
	for some := range slices.Chunk(keys, snapshotGetKeys) {
		got, err := s.get(ctx, some, o)
		if err != nil {
			return nil, err
		}
		answers = append(answers, got...)
	}
	return answers, nil
}

// get reads keys with one call, and asks again for those whose values did not fit into the response.
func (s *Snapshot) get(ctx context.Context, keys [][]byte, o readOptions) ([]Answer, error) {
	var got *kvpb.BatchGetResponse
	err := s.client.callUnary(ctx, "get_snapshot", resumable, func(ctx context.Context, router kvpb.KVClient) (err error) {
		got, err = router.GetSnapshot(ctx, &kvpb.GetSnapshotRequest{Token: s.token, Keys: keys, OmitValues: o.omitValue, WithTypes: o.withTypes})
		return err
	})
	if err != nil {
		return nil, err
	}
	if len(got.Answers) != len(keys) {
		return nil, miscounted(len(got.Answers), len(keys))
	}
	answers := make([]Answer, len(keys))
	var left [][]byte
	var places []int
	for i, a := range got.Answers {
		d := a.GetError()
		switch {
		case d == nil:
			answers[i] = Answer{Record: foundRecord(keys[i], a.GetValue()), Found: a.GetValue().GetFound()}
		case isLongString(fromDetail(d)):
			record, err := s.client.readLongString(ctx, keys[i], Source{Cut: s.token})
			if err != nil {
				return nil, err
			}
			answers[i] = Answer{Record: record, Found: true}
		case d.Reason == kvpb.Reason_REASON_TOO_LARGE, d.Reason == kvpb.Reason_REASON_BUSY:
			left, places = append(left, keys[i]), append(places, i)
		default:
			return nil, fromDetail(d)
		}
	}
	switch len(left) {
	case 0:
		return answers, nil
	case len(keys):
		return nil, fromDetail(got.Answers[0].GetError())
	}
	later, err := s.get(ctx, left, o)
	if err != nil {
		return nil, err
	}
	for i, place := range places {
		answers[place] = later[i]
	}
	return answers, nil
}

// Scan is [Client.Scan] in the snapshot. The range must lie within the snapshot's. A missing bound is that of the
// snapshot, so the zero Range selects all of it.
func (s *Snapshot) Scan(ctx context.Context, r Range) iter.Seq2[Record, error] {
	b := r.bounds()
	if b.start == "" {
		b.start = s.bounds.start
	}
	if b.end == "" {
		b.end = s.bounds.end
	}
	open := func(ctx context.Context, router kvpb.KVClient, request *kvpb.ScanRequest) (kvpb.KV_ScanClient, error) {
		return router.ScanSnapshot(ctx, &kvpb.ScanSnapshotRequest{Token: s.token, Scan: request})
	}
	return func(yield func(Record, error) bool) {
		switch {
		case s.closed.Load():
			yield(Record{}, closedSnapshot())
		case r.Cut != nil:
			yield(Record{}, invalid("a snapshot has its own state: leave out Cut"))
		default:
			renewing(ctx, s.client.scan(ctx, r.between(b), open), renewSnapshotEvery, s.renew)(yield)
		}
	}
}

func (s *Snapshot) renew(ctx context.Context, key []byte) { _, _, _ = s.Get(ctx, key, OmitValue()) }

// Count returns the number of records that [Snapshot.Scan] yields. It reads every key, but no values.
func (s *Snapshot) Count(ctx context.Context, r Range) (uint64, error) { return count(ctx, r, s.Scan) }

// Token identifies the snapshot in [Source.Cut], to read a collection from it. It grants no permissions.
func (s *Snapshot) Token() []byte { return bytes.Clone(s.token) }

// Close ends the snapshot, and frees the disk space that it holds. Further calls do nothing. It waits for a second
// at most. If that is too short, or after an error, the snapshot ends by itself.
func (s *Snapshot) Close() error {
	if s.closed.Swap(true) {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), upkeepTimeout)
	defer cancel()
	err := s.client.callUnary(ctx, "release_snapshot", resumable, func(ctx context.Context, router kvpb.KVClient) error {
		_, err := router.ReleaseSnapshot(ctx, &kvpb.ReleaseSnapshotRequest{Token: s.token})
		return err
	})
	if errors.Is(err, context.DeadlineExceeded) {
		return nil
	}
	return err
}

func closedSnapshot() error {
	return failure(nil, kvpb.Reason_REASON_CUT_LOST, "the snapshot is closed: take another one")
}
