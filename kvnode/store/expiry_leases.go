package store

import (
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/etcd"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// renewsLease reports whether the request renews the lease of an etcd, or a key that is a lease. Such a request is cheap,
// and must not wait for others (E11). A key's renewal must have its owner's condition, because each one rewrites the value.
func (r *Request) renewsLease() bool {
	if r.bytes > maxRenewalBytes {
		return false
	}
	w := write.Of(r.Call)
	return (w.Expiry.GetLease() && request.IsRenewal(r.Call)) || (w.Op == command.Etcd && etcd.IsRenewal(w.Value))
}

// noteRefusal gives the shard's leases a grace period if the store was too busy or too slow for a renewal.
func (h *replicaHandle) noteRefusal(r *Request, d *kvpb.ErrorDetail) {
	if h != nil && r.showsOverload(d) && r.renewsLease() {
		h.upkeep.NoteRefusedRenewal()
	}
}

// showsOverload ignores a short timeout, which passes in a healthy store too. Otherwise one impatient client could keep all
// leases of its shard from ending.
func (r *Request) showsOverload(d *kvpb.ErrorDetail) bool {
	return d.Reason == kvpb.Reason_REASON_BUSY || (d.Reason == kvpb.Reason_REASON_DEADLINE && r.Call.TimeoutMs >= minRenewalWaitMs)
}

// dropEarlyLease turns a lease into a plain TTL while the shard's level is too low, because locks must work during an
// upgrade.
func (h *replicaHandle) dropEarlyLease(c *command.Command) {
	if h.level.load() < level.Leases {
		c.Expiry.IsLease = false
	}
}

func (rh *replicaHost) Version() uint64 { return rh.replica.version.Load() }

func (rh *replicaHost) LastIndex() uint64 { return rh.replica.raft.LastIndex() }
