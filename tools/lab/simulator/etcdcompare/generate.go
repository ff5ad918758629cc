package etcdcompare

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

const (
	// The short lease expires in each pause. A pause is also long enough for history to be trimmed.
	shortLease = 5
	shortTTL   = 120
	pause      = 3 * time.Minute
	longTTL    = 1_000_000

	// maxWatches is the number of watches on a stream, beyond which one is canceled.
	maxWatches = 6
	// clockKey is written where a step needs a new revision.
	clockKey = "clock"
	// The keys of lists and of large values sort before the others, so that few random ranges cover them.
	listPrefix, listEnd   = "!list/", "!list0"
	largePrefix, largeEnd = "!large/", "!large0"
	listKeys              = 1500
)

// generator chooses each step by chance and by etcd's answers so far, and runs it on etcd at once.
type generator struct {
	random *rand.Rand
	etcd   *session
	steps  []step

	floor int64
	// trimmed is true if a pause has followed the latest compaction.
	trimmed bool
	// latestStart is the highest revision at which a watch starts.
	latestStart int64
	// lastWatchID numbers the IDs that clients choose, above those that servers choose.
	lastWatchID int64
	// page is the next request of a paged list, or nil.
	page *pb.RangeRequest
}

func (g *generator) generate(steps int) {
	// etcd answers no progress request on a stream without a watch, so these two are never canceled.
	for router := range g.etcd.routers {
		g.createWatch(router, &pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	}
	var choices []func()
	for _, c := range []struct {
		weight int
		do     func()
	}{
		{36, func() { g.put(g.putRequest()) }},
		{44, func() { g.get(g.rangeRequest()) }},
		{8, func() { g.deleteRange(g.deleteRequest()) }},
		{56, func() { g.txn(g.txnRequest()) }},
		{6, g.rangeStream},
		{10, g.nextPage},
		{2, g.changeList},
		{3, g.compact},
		{20, g.useLease},
		{10, g.watch},
		{2, g.collect},
	} {
		choices = append(choices, slices.Repeat([]func(){c.do}, c.weight)...)
	}
	// Each conversation has each of the costly steps, in a random order.
	rare := []func(){g.passTime, g.passTime, g.passTime, g.overwriteOften, g.writeLargeValues, g.fillList, g.exceedLimits}
	g.random.Shuffle(len(rare), func(i, j int) { rare[i], rare[j] = rare[j], rare[i] })
	for _, next := range append(rare, g.collect) {
		for range steps / (len(rare) + 1) {
			oneOf(g, choices...)()
		}
		next()
	}
}

func oneOf[T any](g *generator, choices ...T) T { return choices[g.random.IntN(len(choices))] }

func (g *generator) oneIn(n int) bool { return g.random.IntN(n) == 0 }

func (g *generator) add(request string, run func(*session, *router) string) {
	g.addAt(g.random.IntN(len(g.etcd.routers)), request, run)
}

func (g *generator) addAt(router int, request string, run func(*session, *router) string) {
	g.steps = append(g.steps, step{router, request, run, run(g.etcd, g.etcd.routers[router])})
}

// call adds a step that is one call, and returns etcd's response, which is empty after an error.
func call[R any, P interface {
	*R
	response
}](g *generator, method string, request any, note string) (ofEtcd P) {
	g.add(method+format(request)+note, func(s *session, r *router) string {
		into := P(new(R))
		if ofEtcd == nil {
			ofEtcd = into
		}
		return formatAnswer(into, s.call(r, method, request, into))
	})
	return ofEtcd
}

func (g *generator) put(r *pb.PutRequest) { call[pb.PutResponse](g, "KV/Put", r, "") }
func (g *generator) txn(r *pb.TxnRequest) { call[pb.TxnResponse](g, "KV/Txn", r, "") }

func (g *generator) deleteRange(r *pb.DeleteRangeRequest) {
	call[pb.DeleteRangeResponse](g, "KV/DeleteRange", r, "")
}

func (g *generator) get(r *pb.RangeRequest) *pb.RangeResponse {
	return call[pb.RangeResponse](g, "KV/Range", r, g.describe(r.Revision))
}

// describe tells the reader of a conversation, and [Reach], where in the history a revision lies.
func (g *generator) describe(revision int64) (note string) {
	switch {
	case revision <= 0 || revision == g.etcd.revision:
		return ""
	case revision > g.etcd.revision:
		return " (future)"
	case revision < g.floor:
		return " (compacted)"
	case revision == g.floor:
		note = " (floor)"
	default:
		note = " (past)"
	}
	if g.trimmed {
		note += " (trimmed)"
	}
	return note
}

func (g *generator) rangeStream() {
	r := g.rangeRequest()
	// RangeStream has neither sorting nor filters.
	r = &pb.RangeRequest{Key: r.Key, RangeEnd: r.RangeEnd, Limit: max(0, r.Limit), Revision: r.Revision, KeysOnly: r.KeysOnly, CountOnly: r.CountOnly}
	if g.oneIn(4) {
		r.Key, r.RangeEnd, r.Limit = []byte(listPrefix), []byte(listEnd), oneOf[int64](g, 0, 10, 11, 1100)
	}
	g.stream(r)
}

func (g *generator) stream(request *pb.RangeRequest) {
	g.add("KV/RangeStream"+format(request)+g.describe(request.Revision), func(s *session, r *router) string {
		return formatAnswer(s.rangeStream(r, request))
	})
}

// nextPage lists as Kubernetes does: each page begins after the one before, at the revision of the first.
func (g *generator) nextPage() {
	if g.page == nil {
		g.page = &pb.RangeRequest{Key: []byte(listPrefix), RangeEnd: []byte(listEnd), Limit: oneOf[int64](g, 7, 40, 40, 500), KeysOnly: g.oneIn(4)}
	}
	page, next := g.get(g.page), proto.CloneOf(g.page)
	g.page = nil
	if page.More && !g.oneIn(8) {
		next.Key = append(slices.Clone(page.Kvs[len(page.Kvs)-1].Key), 0)
		if next.Revision == 0 && !g.oneIn(8) {
			next.Revision = page.Header.Revision
		}
		g.page = next
	}
}

func listKey(n int) []byte { return fmt.Appendf(nil, "%s%04d", listPrefix, n) }

func (g *generator) changeList() {
	first := g.random.IntN(listKeys)
	if g.oneIn(2) {
		g.deleteRange(&pb.DeleteRangeRequest{Key: listKey(first), RangeEnd: listKey(first + g.random.IntN(300)), PrevKv: g.oneIn(2)})
	} else {
		g.putList(first, 1+g.random.IntN(60), oneOf(g, 0, 0, g.lease()))
	}
}

// fillList writes more keys than a page of a store's scan has.
func (g *generator) fillList() {
	for first := 0; first < listKeys; first += maxTxnOps {
		g.putList(first, maxTxnOps, 0)
	}
	g.stream(&pb.RangeRequest{Key: []byte(listPrefix), RangeEnd: []byte(listEnd)})
}

func (g *generator) putList(first, keys int, lease int64) {
	txn := &pb.TxnRequest{}
	for n := range keys {
		txn.Success = append(txn.Success, putOp(&pb.PutRequest{Key: listKey(first + n), Value: g.value(), Lease: lease}))
	}
	g.txn(txn)
}

// overwriteOften gives a key so many changes that an old read takes the shortcuts between them.
func (g *generator) overwriteOften() {
	key, before, changes := g.key(), g.etcd.revision, 300
	if g.oneIn(20) {
		changes = 4200
	}
	for n := range changes {
		if g.oneIn(100) {
			g.deleteRange(&pb.DeleteRangeRequest{Key: key})
		}
		g.put(&pb.PutRequest{Key: key, Value: fmt.Append(nil, n)})
	}
	for range 30 {
		g.get(&pb.RangeRequest{Key: key, Revision: g.between(before, g.etcd.revision)})
	}
	g.collect()
}

// writeLargeValues makes a revision whose events, with their previous values, need fragments.
func (g *generator) writeLargeValues() {
	key, end := []byte(largePrefix), []byte(largeEnd)
	g.createWatch(0, &pb.WatchCreateRequest{Key: key, RangeEnd: end, PrevKv: true, Fragment: true})
	g.createWatch(1, &pb.WatchCreateRequest{Key: key, RangeEnd: end, PrevKv: true})
	for n, size := range []int{1_500_000, 400_000, 400_000} {
		g.put(&pb.PutRequest{Key: fmt.Append(nil, largePrefix, n), Value: bytes.Repeat([]byte{byte(n)}, size)})
	}
	g.stream(&pb.RangeRequest{Key: key, RangeEnd: end})
	g.deleteRange(&pb.DeleteRangeRequest{Key: key, RangeEnd: end, PrevKv: true})
	g.collect()
}

func (g *generator) exceedLimits() {
	g.put(&pb.PutRequest{Key: g.key(), Value: make([]byte, 1_600_000)})
	g.putList(0, maxTxnOps+1, 0)
	// A nested Txn has the operations that its parent leaves.
	get := rangeOp(&pb.RangeRequest{Key: g.key(), CountOnly: true})
	for _, ops := range []int{maxTxnOps - 2, maxTxnOps - 1} {
		g.txn(&pb.TxnRequest{Success: []*pb.RequestOp{get, txnOp(&pb.TxnRequest{Failure: slices.Repeat([]*pb.RequestOp{get}, ops)})}})
	}
	call[pb.LeaseGrantResponse](g, "Lease/LeaseGrant", &pb.LeaseGrantRequest{ID: 99, TTL: 9_000_000_001}, "")
	g.createWatch(0, &pb.WatchCreateRequest{Key: g.key(), StartRevision: -1})
}

func (g *generator) compact() {
	g.collect() // A watch that lags would fail, or lose its previous values.
	r := &pb.CompactionRequest{Revision: g.revision(), Physical: true}
	// Of two changes of a key in the floor's revision, etcd drops the first. Miruvor keeps the revision whole.
	for g.etcd.routers[0].watches.changedTwice[r.Revision] {
		r.Revision--
	}
	if call[pb.CompactionResponse](g, "KV/Compact", r, g.describe(r.Revision)).Header != nil {
		g.floor, g.trimmed = r.Revision, false
	}
}

// passTime lets the short lease expire and the history be trimmed, and then reads all that must remain.
func (g *generator) passTime() {
	call[pb.LeaseGrantResponse](g, "Lease/LeaseGrant", &pb.LeaseGrantRequest{ID: shortLease, TTL: shortTTL}, "")
	g.put(&pb.PutRequest{Key: g.key(), Lease: shortLease})
	g.add(fmt.Sprint(pause, " pass"), (*session).passTime)
	g.trimmed = g.floor > 0
	g.get(&pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte{0}, Revision: g.floor})
	g.createWatch(g.random.IntN(2), &pb.WatchCreateRequest{Key: []byte("a"), RangeEnd: []byte{0}, StartRevision: max(1, g.floor), PrevKv: true})
	g.collect()
}

func (g *generator) lease() int64 { return oneOf[int64](g, 1, 1, 2, 2, -3, 1<<62, shortLease) }

func (g *generator) useLease() {
	switch id := g.lease(); g.random.IntN(12) {
	case 0, 1, 2, 3:
		ttl := longTTL + g.random.Int64N(10)
		if id == shortLease {
			ttl = shortTTL
		}
		call[pb.LeaseGrantResponse](g, "Lease/LeaseGrant", &pb.LeaseGrantRequest{ID: id, TTL: ttl}, "")
	case 4, 5:
		call[pb.LeaseRevokeResponse](g, "Lease/LeaseRevoke", &pb.LeaseRevokeRequest{ID: oneOf(g, id, id, id, 0)}, "")
	case 6, 7, 8:
		call[pb.LeaseTimeToLiveResponse](g, "Lease/LeaseTimeToLive", &pb.LeaseTimeToLiveRequest{ID: oneOf(g, id, id, id, 0), Keys: !g.oneIn(4)}, "")
	case 9:
		call[pb.LeaseLeasesResponse](g, "Lease/LeaseLeases", &pb.LeaseLeasesRequest{}, "")
	case 10:
		ids := []int64{id, oneOf(g, g.lease(), 0)}
		g.add(fmt.Sprint("Lease/LeaseKeepAlive", ids), func(s *session, r *router) string { return formatAnswer(s.keepAlive(r, ids)) })
	default:
		g.add("grant and revoke a lease without an ID", (*session).grantAndRevoke)
	}
}

func (g *generator) watch() {
	at := g.random.IntN(len(g.etcd.routers))
	ids := slices.Sorted(maps.Keys(g.etcd.routers[at].watches.watches))[1:]
	if len(ids) >= maxWatches {
		g.collect()
		for _, id := range ids {
			if g.oneIn(2) {
				g.addAt(at, fmt.Sprint("Watch/Cancel ", id), func(_ *session, r *router) string { return r.watches.cancel(id) })
			}
		}
		return
	}
	r := &pb.WatchCreateRequest{PrevKv: g.oneIn(2), Fragment: g.oneIn(4), ProgressNotify: g.oneIn(4)}
	r.Key, r.RangeEnd = g.keyRange()
	if !g.oneIn(3) {
		r.StartRevision = g.revision()
	}
	for g.oneIn(3) {
		r.Filters = append(r.Filters, oneOf(g, pb.WatchCreateRequest_NOPUT, pb.WatchCreateRequest_NODELETE, 7))
	}
	switch {
	case g.oneIn(4):
		g.lastWatchID++
		r.WatchId = 1000 + g.lastWatchID
	case g.oneIn(6) && len(ids) > 0:
		r.WatchId = oneOf(g, ids...)
	}
	g.createWatch(at, r)
}

func (g *generator) createWatch(at int, request *pb.WatchCreateRequest) {
	compacted := request.StartRevision > 0 && request.StartRevision < g.floor
	g.latestStart = max(g.latestStart, request.StartRevision)
	g.addAt(at, "Watch/Create"+format(request)+g.describe(request.StartRevision), func(_ *session, r *router) string {
		return r.watches.create(request, compacted)
	})
}

// collect compares the events that all watches have had since the last time.
func (g *generator) collect() {
	// etcd answers no progress request while a watch starts in the future.
	for range max(1, g.latestStart-g.etcd.revision) {
		g.put(&pb.PutRequest{Key: []byte(clockKey)})
	}
	for at := range g.etcd.routers {
		g.addAt(at, "Watch/Progress", func(s *session, r *router) string { return r.watches.collect(s.revision) })
	}
}
