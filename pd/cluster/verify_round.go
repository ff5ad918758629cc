package cluster

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/keys"
)

// verifyRound is one step of a shard's verification. The replicas hash the same range of keys at the same log index,
// and the driver compares the hashes.
type verifyRound struct {
	request *pdpb.Verify
	began   time.Time
	reports map[uint64]*pdpb.VerifyReport // by store
}

// digest holds the hashes that one replica has computed over a range of its keys, for comparison with the other
// replicas.
type digest struct {
	*pdpb.VerifyReport
	replica *pdpb.ReplicaVerdict
}

// isOver reports whether every store that was asked to hash the key range has answered, disconnected or timed out.
func (r *verifyRound) isOver(v *View, now time.Time) bool {
	return !slices.ContainsFunc(r.request.Stores, func(id uint64) bool {
		s, report := v.stores[ident.StoreID(id)], r.reports[id]
		// Choose how long to wait for this store's hashes of the key range. Reading the keys can be slow, so allow
		// verifyReadTimeout once the store has confirmed the request. Use a shorter timeout if the store has not
		// confirmed the request, or has reconnected since it was sent.
		timeout := v.timing.Leaderless
		if report != nil && !s.fullReportAt.After(r.began) {
			timeout = verifyReadTimeout
		}
		return !report.GetDone() && v.connected(s, now) && s.isReporting() && now.Sub(r.began) < timeout
	})
}

// evaluateRound compares the hashes that the replicas have reported for one range of keys, and chooses the range to
// compare next. It reports whether the shard's verification is complete.
func (s *verification) evaluateRound() (complete bool) {
	pass := s.record.Running
	digests := largestGroup(s.round.digests(pass), atOneIndex)
	missing := slices.DeleteFunc(pendingOf(pass), func(r *pdpb.ReplicaVerdict) bool {
		return slices.ContainsFunc(digests, func(d digest) bool { return d.replica == r })
	})
	s.attempts++
	if len(missing) > 0 && s.attempts < verifyAttempts {
		return false
	}
	s.attempts = 0
	setVerdicts(missing, verdictUnchecked, "it has not answered in time")

	agreeing := largestGroup(digests, agree)
	if request := s.round.request; len(agreeing) < len(digests) && request.PartBytes > 1 {
		// The replicas' hashes differ for one part of the key range. To find the differing key, compare again from
		// the start of that part, in smaller pieces. Read twice the part's size, because newly inserted keys may have
		// pushed the differing key further back.
		pass.Next = firstDifference(digests)
		s.narrowedBytes = max(1, 2*request.PartBytes/request.Parts)
		return false
	}
	s.narrowedBytes = 0
	if len(agreeing) == 0 || 2*len(agreeing) <= len(agreeing[0].Voters) {
		noteDispute(digests)
		setVerdicts(pendingOf(pass), verdictUnchecked, "too few replicas could be compared with it")
		return true
	}
	for _, d := range digests {
		if !agree(d, agreeing[0]) {
			d.noteDifference(verdictDiffers, "the majority", agreeing[0])
		}
	}
	pass.Next = agreeing[0].Next
	pass.Bytes += agreeing[0].Bytes
	return len(pass.Next) == 0
}

// digests collects the hashes that the replicas have computed over the key range being verified. It leaves out some
// replicas, and gives them a verdict instead:
//   - A replica that has found corrupt data is marked as damaged.
//   - A replica is marked as unchecked after any other error, or if its data has been replaced.
func (r *verifyRound) digests(pass *pdpb.VerifyPass) (digests []digest) {
	for _, replica := range pendingOf(pass) {
		switch report := r.reports[replica.Store]; {
		case !report.GetDone():
		case report.Damaged:
			replica.Verdict, replica.Reason = verdictDamaged, report.Error
		case report.Error != "":
			replica.Verdict, replica.Reason = verdictUnchecked, report.Error
		case report.Copy != replica.Copy:
			replica.Verdict, replica.Reason = verdictUnchecked, reasonReplaced
		case slices.Contains(report.Voters, replica.Store):
			digests = append(digests, digest{report, replica})
		}
	}
	return digests
}

func largestGroup(digests []digest, same func(a, b digest) bool) (largest []digest) {
	for _, a := range digests {
		group := slices.DeleteFunc(slices.Clone(digests), func(b digest) bool { return !same(a, b) })
		if len(group) > len(largest) {
			largest = group
		}
	}
	return largest
}

// atOneIndex reports whether two replicas have hashed their data at the same log position. The positions can differ,
// because two successive leaders may each have put the same verification request into the log.
func atOneIndex(a, b digest) bool { return a.Generation == b.Generation && a.Index == b.Index }

func agree(a, b digest) bool {
	return bytes.Equal(a.Next, b.Next) && slices.EqualFunc(a.Parts, b.Parts, samePart)
}

func samePart(a, b *pdpb.DigestPart) bool {
	return a.Sum == b.Sum && bytes.Equal(a.FirstKey, b.FirstKey)
}

// part returns the first key and the hash of the i-th piece of the verified key range. If there are not that many
// pieces, it returns an empty piece that starts where the range ends.
func (d digest) part(i int) *pdpb.DigestPart {
	if i < len(d.Parts) {
		return d.Parts[i]
	}
	return &pdpb.DigestPart{FirstKey: d.Next}
}

// firstDifference finds the first piece of the key range for which the replicas' hashes differ, and returns the key
// at which that piece starts.
func firstDifference(digests []digest) (key []byte) {
	i, first := 0, digests[0]
	for i < len(first.Parts) && !slices.ContainsFunc(digests, func(d digest) bool { return !samePart(d.part(i), first.part(i)) }) {
		i++
	}
	for _, d := range digests {
		key = lowerEnd(key, d.part(i).FirstKey)
	}
	return key
}

// lowerEnd returns the lower of two keys. An empty key stands for the end of the shard.
func lowerEnd(a, b []byte) []byte {
	if len(a) == 0 || (len(b) > 0 && bytes.Compare(b, a) < 0) {
		return b
	}
	return a
}

func noteDispute(digests []digest) {
	for _, d := range digests {
		if i := slices.IndexFunc(digests, func(other digest) bool { return !agree(d, other) }); i >= 0 {
			d.noteDifference(verdictDisputed, fmt.Sprintf("store %d", digests[i].replica.Store), digests[i])
		}
	}
}

func (d digest) noteDifference(verdict pdpb.VerifyVerdict, otherName string, other digest) {
	d.replica.Verdict = verdict
	d.replica.Reason = fmt.Sprintf("it differs from %s at log index %d", otherName, d.Index)
	d.replica.Keys = differingKeys(d, other)
}

// differingKeys returns the first few keys in which two replicas differ, in printable form. Each digest holds one
// replica's hashes, and must have a separate hash for every key. The two digests must differ. The result has at least
// one key.
func differingKeys(a, b digest) (described []string) {
	end := lowerEnd(a.Next, b.Next)
	sums := map[string]uint64{}
	for _, part := range slices.Concat(a.Parts, b.Parts) {
		sums[string(part.FirstKey)] ^= part.Sum
	}
	for _, key := range slices.Sorted(maps.Keys(sums)) {
		if sums[key] != 0 && keyspace.Below(key, string(end)) && len(described) < maxDifferingKeys {
			described = append(described, keys.Describe([]byte(key)))
		}
	}
	// If all hashed keys match, the digests differ only in Next, the first key after the hashed range. Return the
	// lower of the two Next keys, which exists in only one replica.
	if len(described) == 0 {
		return []string{keys.Describe(end)}
	}
	return described
}
