package cut

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/partition"
)

// Snapshot describes the cut that a client takes of a range of keys. Its pins hold whole shards, but only the range is
// consistent.
//
// One shard needs one step (B27). Several need three, and all shards finish one before the next begins (B28):
//
//  1. Mark: each leader begins to note the writes to the range.
//  2. Pin: it takes its pin, unless the range is locked.
//  3. Confirm: it checks that it still leads, and that the range was not written and is not locked.
//
// So every pin was taken while no shard's range changed. Marking at the pin would not do, because a key can expire
// without a write: one shard could show the key, and another a write that has relied on its expiry.
//
// The first attempt disturbs no writer. After a conflict, a drain comes first, and the leaders hold back the writes to
// the range until they confirm (B29).
type Snapshot struct {
	// Holder names the user who may read and release the snapshot. Owner is the allowance that it counts against, and
	// is not zero.
	Holder string
	Owner  uint64
	// Keyspace is the prefix that the router has added to the client's keys.
	Keyspace []byte
	// Ranges ascend, and there is at least one.
	Ranges []*kvpb.SnapshotRange
	// Hashes are those that the keys can have. A token does not have them.
	Hashes partition.Range
}

// routes returns one shard or all.
func (s *Snapshot) routes(table *routes.Table) []*routes.Route {
	if own := table.Overlapping(s.Hashes); len(own) == 1 {
		return own
	}
	return table.Routes()
}

func snapshotSteps(single, contended bool) (steps []kvpb.CutStep) {
	if contended {
		steps = append(steps, kvpb.CutStep_CUT_STEP_SNAPSHOT_DRAIN)
	}
	if single {
		return append(steps, kvpb.CutStep_CUT_STEP_SNAPSHOT_TAKE)
	}
	return append(steps, kvpb.CutStep_CUT_STEP_SNAPSHOT_MARK, kvpb.CutStep_CUT_STEP_SNAPSHOT_PIN, kvpb.CutStep_CUT_STEP_SNAPSHOT_CONFIRM)
}

// endsSnapshot reports whether only the client can mend the failure. NOT_READY follows a closed gate, after which the
// keys have another prefix (G8).
func endsSnapshot(d *kvpb.ErrorDetail) bool {
	return d.Reason == kvpb.Reason_REASON_QUOTA_EXCEEDED || d.Reason == kvpb.Reason_REASON_NOT_READY || d.Reason == kvpb.Reason_REASON_INVALID_ARGUMENT
}

func explainSnapshot(last *kvpb.ErrorDetail, attempts int) *kvpb.ErrorDetail {
	var d *kvpb.ErrorDetail
	switch {
	case endsSnapshot(last), last.Reason == kvpb.Reason_REASON_SHUTTING_DOWN, last.Reason == kvpb.Reason_REASON_UNIMPLEMENTED:
		return last
	case last.Reason == kvpb.Reason_REASON_NO_QUORUM:
		d = kvpb.Detail(last.Reason, "a snapshot needs every shard of its range: %s", last.Message)
	default:
		d = kvpb.Detail(kvpb.Reason_REASON_DEADLINE,
			"no snapshot succeeded in the time allowed; attempt %d failed because %s: allow more time, or choose a narrower range", attempts, last.Message)
	}
	d.Shard, d.Store = last.Shard, last.Store
	return d
}

// Covers reports whether [start, end) is empty or lies within the snapshot. An empty end means no limit.
func (s *Snapshot) Covers(start, end []byte) bool {
	wanted := keyspace.Between(start, end)
	return wanted.IsEmpty() || slices.ContainsFunc(s.Ranges, func(r *kvpb.SnapshotRange) bool {
		return keyspace.Between(r.Start, r.End).Covers(wanted)
	})
}

// Bounds returns the start of the first range and the end of the last.
func (s *Snapshot) Bounds() (start, end []byte) {
	return s.Ranges[0].Start, s.Ranges[len(s.Ranges)-1].End
}

func (c *Cut) owner() uint64 {
	if c.Snapshot == nil {
		return 0
	}
	return c.Snapshot.Owner
}

// bind turns c into a snapshot. It replaces the random c.ID by a digest of that, the holder, the ranges and the shards.
//
// The stores keep the pins under this ID, and a router computes it from each token that it gets. So the ID signs the
// token without a secret: a changed token, or one in the hands of another user, names no pin (B32).
func (c *Cut) bind(s *Snapshot) {
	c.Snapshot, c.nonce = s, c.ID
	var b []byte
	number := func(n uint64) { b = binary.BigEndian.AppendUint64(b, n) }
	text := func(t []byte) { b = append(binary.BigEndian.AppendUint64(b, uint64(len(t))), t...) }
	number(uint64(c.Cluster))
	number(c.nonce)
	text([]byte(s.Holder))
	text(s.Keyspace)
	number(uint64(len(s.Ranges)))
	for _, r := range s.Ranges {
		text(r.Start)
		text(r.End)
	}
	for _, p := range c.Pins {
		number(uint64(p.Shard))
		number(uint64(p.Hashes.Last))
	}
	digest := sha256.Sum256(b)
	c.ID = binary.BigEndian.Uint64(digest[:])
}

// The token of a snapshot consists of a format byte, the ID, and a kvpb.CutToken with the nonce.
const (
	snapshotFormat = 2
	snapshotHead   = 9
)

// IsSnapshot reports whether a token is meant for ParseSnapshot.
func IsSnapshot(token []byte) bool { return len(token) > 0 && token[0] == snapshotFormat }

func (c *Cut) snapshotToken() []byte {
	body := c.encode(&kvpb.CutToken{Cut: c.nonce, Ranges: c.Snapshot.Ranges, Keyspace: c.Snapshot.Keyspace})
	return append(binary.BigEndian.AppendUint64([]byte{snapshotFormat}, c.ID), body...)
}

// ParseSnapshot decodes the token of a snapshot. The holder and the owner are those of the caller.
func ParseSnapshot(token []byte, holder string, owner uint64) (*Cut, *kvpb.ErrorDetail) {
	var t kvpb.CutToken
	if IsSnapshot(token) && len(token) > snapshotHead && len(token) <= maxTokenBytes && t.UnmarshalVT(token[snapshotHead:]) == nil {
		if c := decode(&t); c != nil && len(t.Ranges) > 0 {
			c.bind(&Snapshot{Holder: holder, Owner: owner, Keyspace: t.Keyspace, Ranges: t.Ranges})
			if c.ID == binary.BigEndian.Uint64(token[1:]) {
				return c, nil
			}
		}
	}
	return nil, kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT,
		"the token of the snapshot is missing, damaged or another user's: pass it as CreateSnapshot returned it, with the same credentials")
}
