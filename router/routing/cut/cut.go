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

// Cut identifies a consistent snapshot of all shards at one moment. For each shard, it names the store that holds the
// shard's snapshot. Any router can read the data with this information alone (B4).
type Cut struct {
	Cluster ident.ClusterID
	ID      uint64
	// Pins holds one pin for each shard, sorted by hash range. Together the ranges cover the whole hash space.
	Pins []Pin
	// Snapshot is nil for the cut of a backup.
	Snapshot *Snapshot
	// nonce is the random part of a snapshot's ID.
	nonce uint64
}

// Pin describes a snapshot of one shard, which a store holds open for reading. The snapshot stays on that store even
// if the shard moves or splits.
type Pin struct {
	Shard  ident.ShardID
	Hashes partition.Range
	Store  ident.StoreID
	// Index is the index of the last log entry in the snapshot.
	Index uint64
	// Position is the snapshot's position in the shard's history of changes. It is set for a client's snapshot, and if
	// the shards keep that history for a continuous backup (B8). Cut.Token does not encode this field.
	Position *kvpb.FeedPosition
}

// Pieces plans a scan of the cut. It returns one Piece for each shard that overlaps the given hash range.
func (c *Cut) Pieces(hashes partition.Range) (pieces []parts.Piece) {
	for _, p := range c.Pins {
		switch {
		case p.Hashes.First > hashes.Last || hashes.First > p.Hashes.Last:
		case c.Snapshot != nil:
			pieces = append(pieces, parts.AtStore(p.Store, p.Shard, p.Hashes))
		default:
			pieces = append(pieces, parts.Piece{Pin: parts.Pin{Shard: p.Shard}, Hashes: p.Hashes})
		}
	}
	return pieces
}

// Page returns the request for a scan page from the shard snapshot p. The request also postpones the snapshot's
// expiry.
func (c *Cut) Page(p Pin, page *kvpb.ScanPageRequest) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_PinPage{PinPage: &kvpb.PinPageRequest{Cut: c.ID, Owner: c.owner(), Index: p.Index, Page: page}}}
}

// PinOf returns the pin whose hash range covers the key.
func (c *Cut) PinOf(key []byte) Pin { return c.PinAt(partition.Of(key)) }

// PinAt returns the pin whose range contains the hash.
func (c *Cut) PinAt(hash partition.Hash) Pin {
	return c.Pins[sort.Search(len(c.Pins), func(i int) bool { return c.Pins[i].Hashes.Last >= hash })]
}

// Get returns the request that reads a key from the shard snapshot p. The request also postpones the snapshot's
// expiry.
func (c *Cut) Get(p Pin, get *kvpb.GetRequest) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_PinGet{PinGet: &kvpb.PinGetRequest{Cut: c.ID, Owner: c.owner(), Index: p.Index, Get: get}}}
}

// Positions returns the position of the cut in each shard's history of changes. It returns nil for a backup, unless
// the shards were asked to keep that history.
func (c *Cut) Positions() (all []*kvpb.CutPosition) {
	for _, p := range c.Pins {
		if c.Snapshot != nil && len(c.Pins) == 1 {
			p.Hashes = c.Snapshot.Hashes
		}
		if p.Position != nil {
			all = append(all, &kvpb.CutPosition{Range: &metapb.HashRange{First: uint32(p.Hashes.First), Last: uint32(p.Hashes.Last)}, Position: p.Position})
		}
	}
	return all
}

// Changes returns a request that reads a page of changed records from the shard snapshot p. A record counts as
// changed if it was written after the given position in the shard's history (B9). The request also postpones the
// snapshot's expiry.
func (c *Cut) Changes(p Pin, after *kvpb.CutPosition) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_PinPage{PinPage: &kvpb.PinPageRequest{Cut: c.ID, Index: p.Index, ChangedAfter: after}}}
}

// ChangesOf converts a page of changed records from the store's format to the client's. The page is the response to a
// request that Cut.Changes has built.
func ChangesOf(page *kvpb.ScanPageResponse) *kvpb.CutChangesResponse {
	return &kvpb.CutChangesResponse{Records: page.GetRecords(), Edits: page.GetEdits(), Reached: page.GetReached()}
}

// Renewals returns the requests that postpone the expiry of all pins (B5).
func (c *Cut) Renewals(deadline time.Time) []*Step {
	return c.steps(kvpb.CutStep_CUT_STEP_RENEW, deadline)
}

// Releases returns the requests that tell the stores to drop all pins.
func (c *Cut) Releases(deadline time.Time) []*Step {
	return c.steps(kvpb.CutStep_CUT_STEP_RELEASE, deadline)
}

// steps returns one request for each pin of a cut, and for each store of a snapshot.
func (c *Cut) steps(step kvpb.CutStep, deadline time.Time) (steps []*Step) {
	asked := map[ident.StoreID]bool{}
	for _, p := range c.Pins {
		if c.Snapshot == nil || !asked[p.Store] {
			asked[p.Store] = true
			steps = append(steps, c.step(step, p, deadline))
		}
	}
	return steps
}

func (c *Cut) step(step kvpb.CutStep, p Pin, deadline time.Time) *Step {
	return &Step{
		Request: &kvpb.Request{Call: &kvpb.Request_CutStep{CutStep: &kvpb.CutStepRequest{Cut: c.ID, Owner: c.owner(), Step: step}}},
		Pin:     parts.Pin{Shard: p.Shard}, Store: p.Store, Deadline: deadline,
	}
}

// A token identifies a Cut. A client sends the token with each read from that snapshot. A token consists of a format
// byte, a 32-bit checksum of the rest, and a kvpb.CutToken.
const (
	tokenFormat = 1
	tokenHead   = 5
	// maxTokenBytes limits the token with which a client names a snapshot of all shards. The limit bounds the cost of
	// decoding. It is enough for 25,000 shards.
	maxTokenBytes = 1 << 20
)

// Token encodes the cut for a client.
func (c *Cut) Token() []byte {
	if c.Snapshot != nil {
		return c.snapshotToken()
	}
	body := c.encode(&kvpb.CutToken{Cut: c.ID})
	return append(binary.BigEndian.AppendUint32([]byte{tokenFormat}, crc32.ChecksumIEEE(body)), body...)
}

// encode adds the cluster and the pins to t.
func (c *Cut) encode(t *kvpb.CutToken) []byte {
	t.Cluster = uint64(c.Cluster)
	for _, p := range c.Pins {
		hashes := &metapb.HashRange{First: uint32(p.Hashes.First), Last: uint32(p.Hashes.Last)}
		t.Pins = append(t.Pins, &kvpb.CutPin{Shard: uint64(p.Shard), Range: hashes, Store: uint64(p.Store), Index: p.Index})
	}
	body, err := t.MarshalVT()
	invariant.NoError(err, "encode the token of a cut")
	return body
}

// Parse decodes and checks a token that Cut.Token has made and a client has sent back.
func Parse(token []byte) (*Cut, *kvpb.ErrorDetail) {
	if len(token) <= tokenHead || len(token) > maxTokenBytes {
		return nil, damagedToken()
	}
	if IsSnapshot(token) {
		return nil, kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "the token is that of a snapshot, not of a cut: use ScanSnapshot and ReleaseSnapshot")
	}
	if token[0] != tokenFormat {
		return nil, kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT,
			"the token of the cut has format %d, this router knows %d: pass it unchanged, to a router of the release that made it", token[0], tokenFormat)
	}
	var t kvpb.CutToken
	if body := token[tokenHead:]; binary.BigEndian.Uint32(token[1:]) != crc32.ChecksumIEEE(body) || t.UnmarshalVT(body) != nil {
		return nil, damagedToken()
	}
	c := decode(&t)
	if c == nil {
		return nil, damagedToken()
	}
	return c, nil
}

// decode returns nil unless the pins have each hash once.
func decode(t *kvpb.CutToken) *Cut {
	c := &Cut{Cluster: ident.ClusterID(t.Cluster), ID: t.Cut}
	next, seen := uint64(0), map[uint64]bool{}
	for _, p := range t.Pins {
		first, last := p.GetRange().GetFirst(), p.GetRange().GetLast()
		if uint64(first) != next || last < first || p.Store == 0 || seen[p.Shard] {
			return nil
		}
		next, seen[p.Shard] = uint64(last)+1, true
		hashes := partition.Range{First: partition.Hash(first), Last: partition.Hash(last)}
		c.Pins = append(c.Pins, Pin{Shard: ident.ShardID(p.Shard), Hashes: hashes, Store: ident.StoreID(p.Store), Index: p.Index})
	}
	if next != uint64(partition.Whole.Last)+1 {
		return nil
	}
	return c
}

func damagedToken() *kvpb.ErrorDetail {
	return kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "the token of the cut is missing or damaged: pass it as CreateCut returned it")
}
