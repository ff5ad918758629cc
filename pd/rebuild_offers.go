package pd

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/rebuild"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// OfferRecords implements pdpb.PDServer. A store calls it to offer its copy of etcd's records to a driver that has
// lost them. A driver that does not need the copy answers Unavailable, so that the store tries the next driver.
func (s *service) OfferRecords(_ context.Context, offer *pdpb.OfferRecordsRequest) (*pdpb.OfferRecordsResponse, error) {
	t, err := s.leading()
	if err != nil {
		return nil, err
	}
	switch id := offer.Identity; {
	case id.GetCluster() == 0 || id.Store == 0 || id.Store > uint64(ident.MaxStore) || id.DirectoryId == "" || offer.Copy == nil:
		return nil, status.Error(codes.InvalidArgument, "an offer needs a store's identity and its copy")
	case !t.needsRecords(), t.copies.outdated && id.Cluster != uint64(t.cluster.ID):
		return nil, status.Error(codes.Unavailable, "this placement driver does not need these records")
	}
	if t.copies.outdated && len(offer.Replicas) == 0 && t.copies.history.Covers(offer.Copy) {
		// This store has no replicas, and got its backup copy of the records from the outdated etcd. Treat the copy
		// as empty, so that etcd is not rebuilt from it. It could otherwise look like the newest copy, because the
		// outdated etcd has kept raising its version numbers.
		offer.Copy = &pdpb.RecordsCopy{Term: offer.Copy.Term}
	}
	wanted, err := t.offers.add(offer, time.Now())
	return &pdpb.OfferRecordsResponse{WantsRecords: wanted}, err
}

// needsRecords reports whether this driver's etcd records are empty or outdated. Only then may they be replaced with
// a copy from a store.
func (t *term) needsRecords() bool {
	var empty bool
	t.withView(func(v *cluster.View) { empty = v.StoresVersion() == 0 })
	return empty || t.copies.outdated
}

// storeOffers collects the input for rebuilding a lost etcd. Each store has a backup copy of etcd's records, and
// sends an offer that describes it. Only the newest copy is fetched in full.
type storeOffers struct {
	mu sync.Mutex
	// byAddr holds each store's latest offer to help rebuild etcd. An offer gives the version of the store's backup
	// copy, but not its contents. The map uses addresses instead of store IDs, because two processes may claim the
	// same ID.
	byAddr map[string]receivedOffer
	// The field "whole" holds the full contents of the newest backup copy of etcd that any store has sent. A lost
	// etcd is rebuilt from it. wholeOf is the cluster ID of the sending store.
	whole   *pdpb.RecordsCopy
	wholeOf uint64
}

type receivedOffer struct {
	offer *rebuild.Offer
	at    time.Time
	bytes int
}

// add remembers that a store offers its copy of etcd's records. It returns true if the store should now send the
// contents, because its copy is the newest and this driver does not have it yet.
func (s *storeOffers) add(offer *rebuild.Offer, now time.Time) (wanted bool, err error) {
	sent := offer.Copy
	offer.Copy = &pdpb.RecordsCopy{Term: sent.Term, Version: sent.Version, Abandoned: sent.Abandoned}
	received := receivedOffer{offer, now, proto.Size(offer)}

	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byAddr, offer.Identity.Addr)
	newest := rebuild.Newest(s.recent(now))
	bytes := received.bytes
	for _, other := range s.byAddr {
		bytes += other.bytes
	}
	if len(s.byAddr) >= maxOffers || bytes > maxOfferBytes {
		return false, status.Error(codes.Unavailable, "this placement driver holds too many offers: stop the stores of other clusters that call it")
	}
	if s.byAddr == nil {
		s.byAddr = map[string]receivedOffer{}
	}
	s.byAddr[offer.Identity.Addr] = received

	if sent.Version == 0 || sent.Version < newest.GetCopy().GetVersion() || s.holds(offer) {
		return false, nil
	}
	if len(sent.Records) == 0 {
		return true, nil
	}
	s.whole, s.wholeOf = sent, offer.Identity.Cluster
	return false, nil
}

// holds reports whether this driver has already received the version of etcd's records that a store offers. The
// caller holds mu.
func (s *storeOffers) holds(offer *rebuild.Offer) bool {
	return offer != nil && s.wholeOf == offer.Identity.Cluster && s.whole.GetVersion() == offer.Copy.Version
}

// recent deletes the offers that have not been repeated within offerLifetime, and returns the rest. The caller must
// hold s.mu.
func (s *storeOffers) recent(now time.Time) (offers []*rebuild.Offer) {
	maps.DeleteFunc(s.byAddr, func(_ string, r receivedOffer) bool { return now.Sub(r.at) > offerLifetime })
	for _, addr := range slices.Sorted(maps.Keys(s.byAddr)) {
		offers = append(offers, s.byAddr[addr].offer)
	}
	return offers
}

// get returns the input for rebuilding a lost etcd. "records" holds the contents of the newest copy, or is nil if they
// have not arrived yet.
func (s *storeOffers) get(now time.Time) (offers []*rebuild.Offer, records map[string][]byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	offers = s.recent(now)
	if s.holds(rebuild.Newest(offers)) {
		records = s.whole.Records
	}
	return offers, records
}
