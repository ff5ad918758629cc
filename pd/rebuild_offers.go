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

// OfferRecords implements pdpb.PDServer. It declines a valid offer with the code Unavailable, so that the store tries
// its next driver.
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
		// Ignore the copy of a new store. It comes from the outdated records, and its version may by now exceed that of
		// the records to be recovered.
		offer.Copy = &pdpb.RecordsCopy{Term: offer.Copy.Term}
	}
	wanted, err := t.offers.add(offer, time.Now())
	return &pdpb.OfferRecordsResponse{WantsRecords: wanted}, err
}

// needsRecords reports whether this driver's records are empty or outdated, so that a rebuild would replace nothing
// of value.
func (t *term) needsRecords() bool {
	var empty bool
	t.withView(func(v *cluster.View) { empty = v.StoresVersion() == 0 })
	return empty || t.copies.outdated
}

// storeOffers tracks the stores that have recently offered their copies of etcd's records for a rebuild. It keeps the
// contents of the newest copy only.
type storeOffers struct {
	mu sync.Mutex
	// byAddr holds the offers without their records. The key is the address, because two processes may claim to be
	// the same store.
	byAddr map[string]receivedOffer
	// whole has the records of the copy that was last found to be the newest. The field wholeOf is the ID of that
	// copy's cluster.
	whole   *pdpb.RecordsCopy
	wholeOf uint64
}

type receivedOffer struct {
	offer *rebuild.Offer
	at    time.Time
	bytes int
}

// add remembers that a store offers its copy of the records, and reports whether the store should send the copy's
// contents.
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

// holds reports whether the records of the offered copy have arrived. The caller holds mu.
func (s *storeOffers) holds(offer *rebuild.Offer) bool {
	return offer != nil && s.wholeOf == offer.Identity.Cluster && s.whole.GetVersion() == offer.Copy.Version
}

// recent returns the offers that have not expired. A store stops repeating its offer when it exits, or finds a
// driver of its cluster. The caller holds mu.
func (s *storeOffers) recent(now time.Time) (offers []*rebuild.Offer) {
	maps.DeleteFunc(s.byAddr, func(_ string, r receivedOffer) bool { return now.Sub(r.at) > offerLifetime })
	for _, addr := range slices.Sorted(maps.Keys(s.byAddr)) {
		offers = append(offers, s.byAddr[addr].offer)
	}
	return offers
}

// get returns the recent offers, and the records of the newest copy if they have arrived.
func (s *storeOffers) get(now time.Time) (offers []*rebuild.Offer, records map[string][]byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	offers = s.recent(now)
	if s.holds(rebuild.Newest(offers)) {
		records = s.whole.Records
	}
	return offers, records
}
