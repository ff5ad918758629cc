package cluster

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/keys"
)

// verifyRound compares one range of a shard at one log index.
type verifyRound struct {
	request *pdpb.Verify
	began   time.Time
	reports map[uint64]*pdpb.VerifyReport // by store
}

// digest is a replica's complete answer in a verification round: the hashes of one range of its data.
type digest struct {
	*pdpb.VerifyReport
	replica *pdpb.ReplicaVerdict
}

// isOver reports whether no further answer can be expected.
func (r *verifyRound) isOver(v *View, now time.Time) bool {
	return !slices.ContainsFunc(r.request.Stores, func(id uint64) bool {
		s, report := v.stores[ident.StoreID(id)], r.reports[id]
		timeout := v.timing.Leaderless // the time allowed for applying the Verify entry
		if report != nil && !s.fullReportAt.After(r.began) {
			timeout = verifyReadTimeout
		}
		return !report.GetDone() && v.connected(s, now) && s.isReporting() && now.Sub(r.began) < timeout
	})
}

// evaluateRound compares the replicas' answers for one range, and advances the shard's verification. It reports
// whether the verification is complete.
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
		// The next round covers twice the size of the differing part, because writes may shift the records meanwhile.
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

// digests returns the usable answers, and gives a verdict on each replica that has failed.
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

// atOneIndex reports whether two digests were taken at the same log position. They may not be, because two
// leaders can each have proposed the same request.
func atOneIndex(a, b digest) bool { return a.Generation == b.Generation && a.Index == b.Index }

func agree(a, b digest) bool {
	return bytes.Equal(a.Next, b.Next) && slices.EqualFunc(a.Parts, b.Parts, samePart)
}

func samePart(a, b *pdpb.DigestPart) bool {
	return a.Sum == b.Sum && bytes.Equal(a.FirstKey, b.FirstKey)
}

// part returns part i of the digest. Beyond the last part, it returns an empty part at the end of the range.
func (d digest) part(i int) *pdpb.DigestPart {
	if i < len(d.Parts) {
		return d.Parts[i]
	}
	return &pdpb.DigestPart{FirstKey: d.Next}
}

// firstDifference returns the first key of the first part in which the digests differ.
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
	if len(a) == 0 || len(b) > 0 && bytes.Compare(b, a) < 0 {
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

// differingKeys describes the first keys in which two unequal digests disagree. It returns at least one key. Each
// part of the digests must be a single record.
func differingKeys(a, b digest) (described []string) {
	end := lowerEnd(a.Next, b.Next)
	sums := map[string]uint64{}
	for _, part := range slices.Concat(a.Parts, b.Parts) {
		sums[string(part.FirstKey)] ^= part.Sum
	}
	for _, key := range slices.Sorted(maps.Keys(sums)) {
		if sums[key] != 0 && (len(end) == 0 || key < string(end)) && len(described) < maxDifferingKeys {
			described = append(described, keys.Describe([]byte(key)))
		}
	}
	if len(described) == 0 { // only one of the two replicas has the first record after the range
		return []string{keys.Describe(end)}
	}
	return described
}
