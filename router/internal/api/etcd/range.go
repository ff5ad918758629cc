package etcd

import (
	"bytes"
	"cmp"
	"context"
	"math"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	core "github.com/miruvor/miruvor/shard/etcd"
)

// Range reads keys. A serializable read is linearizable too.
func (k kvService) Range(ctx context.Context, req *pb.RangeRequest) (response *pb.RangeResponse, err error) {
	if err := checkRange(req); err != nil {
		return nil, err
	}
	ctx, sp, done, err := k.admit(ctx, call{name: "range", keys: 1, bytes: proto.Size(req), request: req})
	if err != nil {
		return nil, err
	}
	defer done()
	err = sp.read(ctx, appendPoint(nil, req.Key, req.RangeEnd), func(r *reader) error {
		bound, err := r.boundOf(req.Revision)
		if err != nil {
			return err
		}
		if response, err = r.rangeAt(req, bound); err == nil {
			response.Header = k.header(sp, r.head.Revision)
		}
		return err
	})
	if err != nil {
		return nil, toEtcd(err)
	}
	return response, nil
}

// appendPoint adds a key to the list if it stands alone.
func appendPoint(keys [][]byte, key, end []byte) [][]byte {
	if len(end) > 0 {
		return keys
	}
	return append(keys, key)
}

// rangeAt answers a Range, apart from its header and the values that [reader.finish] adds.
func (r *reader) rangeAt(req *pb.RangeRequest, bound core.Position) (*pb.RangeResponse, error) {
	s := selection{reader: r, req: req, limit: limitOf(req)}
	scanned := s.keysToScan()
	c, err := r.open(core.Span{Key: req.Key, End: req.RangeEnd}, bound, scanned)
	if err != nil {
		return nil, err
	}
	start, passed := c.start, 0
	for passed < scanned && !c.done() {
		page, err := c.next()
		if err == nil {
			err = s.add(page[:min(len(page), scanned-passed)])
		}
		if err != nil {
			return nil, err
		}
		passed += len(page)
	}
	total, err := c.total(start, passed)
	if err == nil {
		err = s.sortAndCut()
	}
	if err != nil {
		return nil, err
	}
	switch {
	case req.CountOnly:
		c.rememberCount(start, total)
	case s.more && inKeyOrder(req) && !hasFilters(req):
		c.rememberCount(r.entryAfter(s.keys), total-len(s.keys))
	}
	response := &pb.RangeResponse{Count: int64(total), More: s.more}
	response.Kvs, err = r.keyValues(s.keys, !req.KeysOnly)
	return response, err
}

// entryAfter returns where the next page of a list starts.
func (r *reader) entryAfter(page []keyState) []byte {
	return append(r.space.keys.Entry(page[len(page)-1].key), 0)
}

func limitOf(req *pb.RangeRequest) int {
	if req.Limit <= 0 {
		return math.MaxInt - 1
	}
	return int(min(req.Limit, math.MaxInt-1))
}

func inKeyOrder(req *pb.RangeRequest) bool {
	return req.SortTarget == pb.RangeRequest_KEY && req.SortOrder != pb.RangeRequest_DESCEND
}

func hasFilters(req *pb.RangeRequest) bool {
	return req.MinModRevision != 0 || req.MaxModRevision != 0 || req.MinCreateRevision != 0 || req.MaxCreateRevision != 0
}

// selection applies the filters, the order and the limit of a Range.
type selection struct {
	reader *reader
	req    *pb.RangeRequest
	limit  int

	keys []keyState
	more bool
	// keyBytes is the memory of the keys, and heldBytes the most that it has been.
	keyBytes, heldBytes int
}

// keysToScan returns how many keys the selection must see. Given a sort target without an order, etcd sorts only the
// first keys.
func (s *selection) keysToScan() int {
	switch req := s.req; {
	case req.CountOnly:
		return 0
	case hasFilters(req) || (req.SortOrder != pb.RangeRequest_NONE && !inKeyOrder(req)):
		return math.MaxInt
	}
	return s.limit + 1
}

func (s *selection) add(page []keyState) error {
	within := func(n, low, high int64) bool { return (low == 0 || n >= low) && (high == 0 || n <= high) }
	s.keys = slices.Grow(s.keys, len(page))
	for _, k := range page {
		if within(k.at.Revision, s.req.MinModRevision, s.req.MaxModRevision) && within(k.create, s.req.MinCreateRevision, s.req.MaxCreateRevision) {
			s.keys = append(s.keys, k)
			s.keyBytes += keyValueBytes + len(k.key)
		}
	}
	if err := s.hold(s.keyBytes); err != nil {
		return err
	}
	if len(s.keys)-s.limit > max(s.limit, maxSurplusKeys) {
		return s.sortAndCut()
	}
	return nil
}

func (s *selection) hold(bytes int) error {
	lacking := max(0, bytes-s.heldBytes)
	s.heldBytes += lacking
	return s.reader.hold(lacking)
}

func (s *selection) sortAndCut() error {
	if !inKeyOrder(s.req) {
		order, err := s.ascending()
		if err != nil {
			return err
		}
		if s.req.SortOrder == pb.RangeRequest_DESCEND {
			slices.SortFunc(s.keys, func(a, b keyState) int { return order(b, a) })
		} else {
			slices.SortFunc(s.keys, order)
		}
	}
	if len(s.keys) > s.limit {
		for _, k := range s.keys[s.limit:] {
			s.keyBytes -= keyValueBytes + len(k.key)
		}
		s.keys, s.more = slices.Delete(s.keys, s.limit, len(s.keys)), true
	}
	return nil
}

func (s *selection) ascending() (func(a, b keyState) int, error) {
	switch s.req.SortTarget {
	case pb.RangeRequest_VERSION:
		return func(a, b keyState) int { return cmp.Compare(a.version, b.version) }, nil
	case pb.RangeRequest_CREATE:
		return func(a, b keyState) int { return cmp.Compare(a.create, b.create) }, nil
	case pb.RangeRequest_MOD:
		return func(a, b keyState) int { return cmp.Compare(a.at.Revision, b.at.Revision) }, nil
	case pb.RangeRequest_VALUE:
		values, err := s.loadValues()
		return func(a, b keyState) int { return bytes.Compare(values[a.at], values[b.at]) }, err
	default:
		return func(a, b keyState) int { return bytes.Compare(a.key, b.key) }, nil
	}
}

func (s *selection) loadValues() (map[core.Position][]byte, error) {
	all, size := valuesOf(s.keys)
	if err := s.hold(s.keyBytes + size); err != nil {
		return nil, err
	}
	values := make(map[core.Position][]byte, len(all))
	return values, s.reader.visitChanges(all, func(_ int, c *change) { values[c.At] = c.Value })
}

func valuesOf(keys []keyState) (all []wanted, size int) {
	all = make([]wanted, len(keys))
	for i := range keys {
		all[i] = keys[i].wanted
		size += keys[i].size
	}
	return all, size
}
