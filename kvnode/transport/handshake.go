package transport

import (
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/lineage"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/peerpb"
)

// format is the version of the handshake messages and the frames. A peer with a newer version is refused.
const format = 1

// Refused is the error of a rejected handshake.
type Refused struct {
	Reason peerpb.Refusal
	Text   string
	// OldCopy is set if the refused process runs on an old copy of its data directory.
	OldCopy *metapb.OldCopy
	// Mutual is set if this store and the refusing peer each believe that the other runs on an old copy of its data
	// directory.
	Mutual bool

	// witness identifies the peer that refused the handshake, and lists that peer's boots. The refused store uses it
	// to check whether the peer runs on an old copy of its data directory. It is set together with OldCopy.
	witness *peerpb.Welcome
}

func (r *Refused) Error() string { return r.Text }

// GRPCStatus converts the refusal to a gRPC status. The reason goes into the status details, from which the peer can
// decode it.
func (r *Refused) GRPCStatus() *status.Status {
	plain := status.New(codes.FailedPrecondition, r.Text)
	detailed, err := plain.WithDetails(&peerpb.Refused{Refusal: r.Reason, OldCopy: r.OldCopy, Witness: r.witness})
	if err != nil {
		return plain
	}
	return detailed
}

// refusedOf finds the refusal in the error that ended a stream.
func refusedOf(err error) (*Refused, bool) {
	if own, ok := errors.AsType[*Refused](err); ok {
		return own, true
	}
	s, ok := status.FromError(err)
	if !ok {
		return nil, false
	}
	for _, detail := range s.Details() {
		if d, ok := detail.(*peerpb.Refused); ok {
			return &Refused{Reason: d.GetRefusal(), Text: s.Message(), OldCopy: d.GetOldCopy(), witness: d.GetWitness()}, true
		}
	}
	return nil, false
}

func refuse(reason peerpb.Refusal, text string, args ...any) error {
	return &Refused{Reason: reason, Text: fmt.Sprintf(text, args...)}
}

func (c *Config) hello(to ident.StoreID) *peerpb.Hello {
	return &peerpb.Hello{
		Format: format, Cluster: uint64(c.Cluster),
		Store: uint64(c.Store), Boot: uint64(c.Life.Boot), Nonce: c.Life.Nonce, Ancestors: c.Ancestors,
		Addr: c.Addr, ToStore: uint64(to), NewestLevel: uint32(c.Newest), Uncontested: c.Uncontested != nil && c.Uncontested(),
	}
}

func (c *Config) welcome() *peerpb.Welcome {
	return &peerpb.Welcome{Store: uint64(c.Store), Boot: uint64(c.Life.Boot), Nonce: c.Life.Nonce, Ancestors: c.Ancestors, NewestLevel: uint32(c.Newest)}
}

// checkHello validates the fields of a Hello message. Whether the sender's boot is its newest is checked separately,
// in lives.admit.
func (c *Config) checkHello(h *peerpb.Hello) error {
	from := ident.StoreID(h.GetStore())
	switch {
	case h.GetFormat() > format:
		return refuse(peerpb.Refusal_REFUSAL_NEWER_FORMAT,
			"store %d knows peer format %d, store %d speaks format %d: upgrade store %d first", c.Store, format, from, h.GetFormat(), c.Store)
	case ident.ClusterID(h.GetCluster()) != c.Cluster:
		return refuse(peerpb.Refusal_REFUSAL_WRONG_CLUSTER,
			"store %d belongs to cluster %v, store %d to cluster %v: one of them has the other cluster's address",
			c.Store, c.Cluster, from, ident.ClusterID(h.GetCluster()))
	case ident.StoreID(h.GetToStore()) != c.Store:
		return refuse(peerpb.Refusal_REFUSAL_WRONG_STORE,
			"this is store %d, store %d wants store %d: it has an outdated address", c.Store, from, h.GetToStore())
	case from == c.Store:
		return refuse(peerpb.Refusal_REFUSAL_WRONG_STORE,
			"two processes call themselves store %d: the data directory was copied", from)
	}
	if err := c.checkLevel(from, h.GetNewestLevel()); err != nil {
		return err
	}
	return validLife(from, lifeOf(h.GetBoot(), h.GetNonce()))
}

// checkWelcome validates the answer to a handshake. In particular, the answer must come from the store that was
// dialed.
func (c *Config) checkWelcome(w *peerpb.Welcome, meant ident.StoreID) error {
	if ident.StoreID(w.GetStore()) != meant {
		return refuse(peerpb.Refusal_REFUSAL_WRONG_STORE, "store %d answers where store %d should be", w.GetStore(), meant)
	}
	if err := c.checkLevel(meant, w.GetNewestLevel()); err != nil {
		return err
	}
	return validLife(meant, lifeOf(w.GetBoot(), w.GetNonce()))
}

// checkLevel refuses a peer that does not support the cluster's feature level, and so might not understand this
// store's messages (L10).
//
// If the cluster is below the floor, and the peer does not support the floor, this store has to exit instead (L20). The
// peer gets an error without a refusal, and retries. REFUSAL_TOO_OLD would stop it.
func (c *Config) checkLevel(store ident.StoreID, newest uint32) error {
	name, supported, reached := "store "+store.String(), level.Of(newest), c.ClusterLevel()
	if err := level.CheckPeer(name, supported); err != nil && reached < level.Oldest {
		c.Exit(err)
		return status.Error(codes.Unavailable, err.Error())
	}
	if err := level.Check(name, supported, reached); err != nil {
		return refuse(peerpb.Refusal_REFUSAL_TOO_OLD, "%v", err)
	}
	return nil
}

func validLife(store ident.StoreID, l Life) error {
	if store == 0 || store > ident.MaxStore || l.Boot == 0 || l.Boot > ident.MaxBoot {
		return status.Errorf(codes.InvalidArgument, "no store has the id %d and the boot %d", store, l.Boot)
	}
	return nil
}

func lifeOf(boot, nonce uint64) Life { return Life{Boot: ident.Boot(boot), Nonce: nonce} }

func claimOf(h *peerpb.Hello) lineage.Claim {
	return lineage.Claim{Boot: h.GetBoot(), Nonce: h.GetNonce(), Synced: h.GetSyncedSequence(), Ancestors: h.GetAncestors(), Uncontested: h.GetUncontested()}
}

func claimOfWelcome(w *peerpb.Welcome) lineage.Claim {
	return lineage.Claim{Boot: w.GetBoot(), Nonce: w.GetNonce(), Ancestors: w.GetAncestors()}
}
