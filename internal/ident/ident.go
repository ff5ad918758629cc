// Package ident defines the IDs of clusters, stores, shards and replicas. It also defines how a Raft term encodes a
// shard's generation.
//
// Each kind of ID has its own type, to prevent mix-ups. On the wire, all IDs are plain integers.
package ident

import (
	"fmt"
	"strconv"
)

// ClusterID is drawn at random when a cluster is made. Zero means none.
type ClusterID uint64

// Conflicts reports whether both IDs are known and name different clusters.
func (c ClusterID) Conflicts(other ClusterID) bool { return c != 0 && other != 0 && c != other }

// StoreID identifies a data directory within a cluster. The placement driver allocates it,
// from 1 to MaxStore, and never reuses it.
type StoreID uint64

// ShardID identifies a shard. The placement driver allocates it, from 1.
type ShardID uint64

// Boot counts the starts of a store's process, from 1 up to MaxBoot.
type Boot uint64

const (
	storeBits = 20
	bootBits  = 22
	seqBits   = 20

	// MaxStore is the largest store ID that may appear in a PeerID. The ID with all 20 bits set is not used.
	//
	// Even with MaxStore, a PeerID has only 62 bits. It cannot collide with the IDs near 2^64 that etcd-raft
	// reserves.
	MaxStore = 1<<storeBits - 2
	// MaxBoot is the largest boot number that a PeerID can hold. It allows 4 million restarts.
	MaxBoot = 1<<bootBits - 1
	// MaxSequence is how many replica IDs a store can allocate in one boot.
	MaxSequence = 1<<seqBits - 1
)

// PeerID is the Raft ID of a replica. Its bits are store:20 | boot:22 | sequence:20. The hosting store allocates IDs
// in increasing order and never reuses them (R2). A store holds only one replica of a shard. So if a shard has two
// IDs from the same store, the lower ID belongs to a replica that no longer exists.
type PeerID uint64

// NewPeerID composes a replica ID. It panics if an argument is out of range, because a store must stop rather than
// allocate a duplicate ID.
func NewPeerID(store StoreID, boot Boot, seq uint64) PeerID {
	if store == 0 || store > MaxStore || boot == 0 || boot > MaxBoot || seq == 0 || seq > MaxSequence {
		panic(fmt.Sprintf("ident: no peer id for store %d, boot %d, sequence %d", store, boot, seq))
	}
	return PeerID(uint64(store)<<(bootBits+seqBits) | uint64(boot)<<seqBits | seq)
}

// Store returns the store that hosts the replica.
func (p PeerID) Store() StoreID { return StoreID(p >> (bootBits + seqBits)) }

// Boot returns the store's boot in which the ID was allocated.
func (p PeerID) Boot() Boot { return Boot(p >> seqBits & MaxBoot) }

// Sequence returns the last part of the replica ID, which numbers the IDs that a store allocates during one boot.
func (p PeerID) Sequence() uint64 { return uint64(p) & MaxSequence }

// String formats the ID for logs and messages, for example "s3.b2.1".
func (p PeerID) String() string {
	if p == 0 {
		return "none"
	}
	return fmt.Sprintf("s%d.b%d.%d", p.Store(), p.Boot(), p.Sequence())
}

// String writes the id in decimal.
func (s StoreID) String() string { return strconv.FormatUint(uint64(s), 10) }

// String writes the id in decimal.
func (s ShardID) String() string { return strconv.FormatUint(uint64(s), 10) }

// String writes the id as 16 hexadecimal digits.
func (c ClusterID) String() string { return fmt.Sprintf("%016x", uint64(c)) }
