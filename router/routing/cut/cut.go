package cut

import (
	"encoding/binary"
	"hash/crc32"
	"sort"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/shard/partition"
)

// Cut is a consistent snapshot of all shards at one moment. It says which store holds each shard's snapshot, which is
// all that a router needs to read them (B4).
type Cut struct {
	Cluster ident.ClusterID
	ID      uint64
	// Pins are sorted by their hashes, and together cover the whole hash space.
	Pins []Pin
}

// Pin is the snapshot of one shard. It stays on its store when the shard moves or splits.
type Pin struct {
	Shard  ident.ShardID
	Hashes partition.Range
	Store  ident.StoreID
	// Index is the index of the last log entry in the snapshot.
	Index uint64
	// Position is the position of the snapshot in the shard's change history. It is set if the shards keep their
	// history for a continuous backup (B8). Cut.Token does not encode this field.
	Position *kvpb.FeedPosition
}

// Pieces divides a scan into one piece for each shard's snapshot that contains some of the given hashes.
func (c *Cut) Pieces(hashes partition.Range) (pieces []parts.Piece) {
	for _, p := range c.Pins {
		if p.Hashes.First <= hashes.Last && hashes.First <= p.Hashes.Last {
			pieces = append(pieces, parts.Piece{Pin: parts.Pin{Shard: p.Shard}, Hashes: p.Hashes})
		}
	}
	return pieces
}

// Page returns the request for a scan page from a pinned snapshot. The request also postpones the snapshot's expiry.
func (c *Cut) Page(p Pin, page *kvpb.ScanPageRequest) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_PinPage{PinPage: &kvpb.PinPageRequest{Cut: c.ID, Index: p.Index, Page: page}}}
}

// PinOf returns the pinned snapshot of the shard that owns a key.
func (c *Cut) PinOf(key []byte) Pin { return c.PinAt(partition.Of(key)) }

// PinAt returns the pinned snapshot of the shard that owns a hash.
func (c *Cut) PinAt(hash partition.Hash) Pin {
	return c.Pins[sort.Search(len(c.Pins), func(i int) bool { return c.Pins[i].Hashes.Last >= hash })]
}

// Get returns the request that reads a key from a pinned snapshot. The request also postpones the snapshot's expiry.
func (c *Cut) Get(p Pin, get *kvpb.GetRequest) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_PinGet{PinGet: &kvpb.PinGetRequest{Cut: c.ID, Index: p.Index, Get: get}}}
}

// Positions returns the position of each shard's change history, or nil if the cut does not hold that history.
func (c *Cut) Positions() (all []*kvpb.CutPosition) {
	for _, p := range c.Pins {
		if p.Position != nil {
			all = append(all, &kvpb.CutPosition{Range: &metapb.HashRange{First: uint32(p.Hashes.First), Last: uint32(p.Hashes.Last)}, Position: p.Position})
		}
	}
	return all
}

// Changes returns the request for a page of those records in a pinned snapshot that were changed after a position
// (B9). The request also postpones the snapshot's expiry.
func (c *Cut) Changes(p Pin, after *kvpb.CutPosition) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_PinPage{PinPage: &kvpb.PinPageRequest{Cut: c.ID, Index: p.Index, ChangedAfter: after}}}
}

// ChangesOf converts a store's response to a request from Cut.Changes into the response for the client.
func ChangesOf(page *kvpb.ScanPageResponse) *kvpb.CutChangesResponse {
	return &kvpb.CutChangesResponse{Records: page.GetRecords(), Edits: page.GetEdits(), Reached: page.GetReached()}
}

// Renewals returns the requests that postpone the expiry of all pinned snapshots of the cut (B5).
func (c *Cut) Renewals(deadline time.Time) []*Step {
	return c.steps(kvpb.CutStep_CUT_STEP_RENEW, deadline)
}

// Releases returns the requests that release all pinned snapshots of the cut.
func (c *Cut) Releases(deadline time.Time) []*Step {
	return c.steps(kvpb.CutStep_CUT_STEP_RELEASE, deadline)
}

func (c *Cut) steps(step kvpb.CutStep, deadline time.Time) []*Step {
	steps := make([]*Step, len(c.Pins))
	for i, p := range c.Pins {
		steps[i] = c.step(step, p, deadline)
	}
	return steps
}

func (c *Cut) step(step kvpb.CutStep, p Pin, deadline time.Time) *Step {
	return &Step{
		Request: &kvpb.Request{Call: &kvpb.Request_CutStep{CutStep: &kvpb.CutStepRequest{Cut: c.ID, Step: step}}},
		Pin:     parts.Pin{Shard: p.Shard}, Store: p.Store, Deadline: deadline,
	}
}

// A token is a format (u8), a checksum of the rest (u32) and a kvpb.CutToken.
const (
	tokenFormat = 1
	tokenHead   = 5
	// maxTokenBytes bounds the size of a client's token, and thus the cost of decoding it. The size is enough for
	// 25,000 shards.
	maxTokenBytes = 1 << 20
)

// Token encodes the cut for a client.
func (c *Cut) Token() []byte {
	t := &kvpb.CutToken{Cluster: uint64(c.Cluster), Cut: c.ID}
	for _, p := range c.Pins {
		hashes := &metapb.HashRange{First: uint32(p.Hashes.First), Last: uint32(p.Hashes.Last)}
		t.Pins = append(t.Pins, &kvpb.CutPin{Shard: uint64(p.Shard), Range: hashes, Store: uint64(p.Store), Index: p.Index})
	}
	body, err := t.MarshalVT()
	invariant.NoError(err, "encode the token of a cut")
	return append(binary.BigEndian.AppendUint32([]byte{tokenFormat}, crc32.ChecksumIEEE(body)), body...)
}

// Parse decodes a client's token.
func Parse(token []byte) (*Cut, *kvpb.ErrorDetail) {
	if len(token) <= tokenHead || len(token) > maxTokenBytes {
		return nil, damagedToken()
	}
	if token[0] != tokenFormat {
		return nil, kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT,
			"the token of the cut has format %d, this router knows %d: pass it unchanged, to a router of the release that made it", token[0], tokenFormat)
	}
	var t kvpb.CutToken
	if body := token[tokenHead:]; binary.BigEndian.Uint32(token[1:]) != crc32.ChecksumIEEE(body) || t.UnmarshalVT(body) != nil {
		return nil, damagedToken()
	}
	c := &Cut{Cluster: ident.ClusterID(t.Cluster), ID: t.Cut}
	next, seen := uint64(0), map[uint64]bool{}
	for _, p := range t.Pins {
		first, last := p.GetRange().GetFirst(), p.GetRange().GetLast()
		if uint64(first) != next || last < first || p.Store == 0 || seen[p.Shard] {
			return nil, damagedToken()
		}
		next, seen[p.Shard] = uint64(last)+1, true
		hashes := partition.Range{First: partition.Hash(first), Last: partition.Hash(last)}
		c.Pins = append(c.Pins, Pin{Shard: ident.ShardID(p.Shard), Hashes: hashes, Store: ident.StoreID(p.Store), Index: p.Index})
	}
	if next != uint64(partition.Whole.Last)+1 {
		return nil, damagedToken()
	}
	return c, nil
}

func damagedToken() *kvpb.ErrorDetail {
	return kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "the token of the cut is missing or damaged: pass it as CreateCut returned it")
}
