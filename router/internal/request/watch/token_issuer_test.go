package watch

import (
	"crypto/hmac"
	"crypto/sha256"
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/partition"
)

// The versions of two shards are unrelated, so the present of one may lie in the past of another.
func TestASignedPositionServesOnlyItsOwnHashes(t *testing.T) {
	by := &issuer{cluster: testCluster, mac: hmac.New(sha256.New, []byte("secret"))}
	lastHash := partition.Range{First: partition.Whole.Last, Last: partition.Whole.Last}
	token := appendMark(beginToken(nil, testCluster, allKeys.checksum(), 1), mark{lastHash, position{history{generation: 1}, 100}})
	token = by.issue(lastHash.First, token)
	if _, d := parseToken(token, by, &selection{hashes: lastHash}); d != nil {
		t.Errorf("for its own hash: %v", d)
	}
	if marks, d := parseToken(token, by, &allKeys); d.GetReason() != kvpb.Reason_REASON_HISTORY_GONE {
		t.Errorf("for all hashes: %v, %v", marks, d)
	}
}

// Five ranges without history IDs have as many bytes as four with them.
func TestASignatureServesOnlyItsOwnFormat(t *testing.T) {
	by := &issuer{cluster: testCluster, mac: hmac.New(sha256.New, []byte("secret"))}
	ranges := make([]byte, 4*tokenPartBytes)
	if by.markFor(tokenFormat, 0, ranges) == by.markFor(tokenFormatWithoutIDs, 0, ranges) {
		t.Error("both formats have one signature")
	}
}
