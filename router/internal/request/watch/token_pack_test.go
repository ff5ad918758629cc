package watch

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/partition"
)

const (
	testCluster = 0x1234
	// maxPlainRanges is that of a token without history IDs.
	maxPlainRanges = 350
)

var allKeys = selection{hashes: partition.Whole}

func plainToken(marks []mark) []byte {
	b := beginToken(nil, testCluster, allKeys.checksum(), len(marks))
	for _, m := range marks {
		b = appendMark(b, m)
	}
	return (&issuer{cluster: testCluster}).issue(0, b)
}

// marksOf are those of a cluster that began with some shards and has grown to n by splits. The
// numbers of writes of its shards differ by up to spread.
func marksOf(began, n int, spread uint64) []mark {
	random := rand.New(rand.NewPCG(1, 2))
	var marks []mark
	for _, hashes := range partition.Even(began) {
		marks = append(marks, mark{hashes, position{history: history{generation: 1}}})
	}
	for i := 0; len(marks) < n; i = (i + 1) % len(marks) {
		if random.IntN(4) == 0 {
			continue
		}
		marks[i].generation++
		high := marks[i]
		marks[i].hashes.Last = high.hashes.First + (high.hashes.Last-high.hashes.First)/2
		high.hashes.First = marks[i].hashes.Last + 1
		marks = slices.Insert(marks, i+1, high)
		i++
	}
	for i := range marks {
		marks[i].version = 1<<52 + 1_800_000_000_000_000 + random.Uint64N(spread)
	}
	return marks
}

func wantRoundTrip(t *testing.T, marks []mark) (packed []byte) {
	t.Helper()
	plain := plainToken(marks)
	packed = PackToken(plain)
	if len(packed) > len(plain) || !bytes.Equal(PackToken(packed), packed) {
		t.Errorf("a token of %d bytes is packed into %d, and then into %d", len(plain), len(packed), len(PackToken(packed)))
	}
	for _, token := range [][]byte{plain, packed} {
		if got, d := parseToken(token, &issuer{cluster: testCluster}, &allKeys); !slices.Equal(got, marks) {
			t.Fatalf("%d marks come back as %d others: %v", len(marks), len(got), d)
		}
	}
	return packed
}

// docs/guides/watch.md gives the lowest of these figures.
func TestPackedTokensFitAHeaderOf8KiB(t *testing.T) {
	for _, c := range []struct {
		began, shards, stores int
		spread                uint64
	}{
		{3600, 3600, 3, 500},
		{2000, 2000, 3, 1e6},
		{1400, 1400, 3, 1e9},
		{850, 850, 3, 1e15},
		{16, 3000, 3, 500},
		{16, 1800, 3, 1e6},
		{16, 1300, 3, 1e9},
		{16, 800, 3, 1e15},
		{16, 2100, 100, 500},
		{16, 700, 100, 1e15},
	} {
		marks := marksOf(c.began, c.shards, c.spread)
		for i := range marks {
			marks[i].id = 1 + uint32(i%c.stores)
		}
		packed := wantRoundTrip(t, marks)
		line := len("Last-Event-ID: \r\n") + base64.RawURLEncoding.EncodedLen(len(packed))
		if line > 8192 {
			t.Errorf("%+v: the header has %d bytes", c, line)
		}
	}
}

func TestAnyPositionsSurvivePacking(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	for round := range 70 {
		n := maxPlainRanges + 1 + random.IntN(maxParts-maxPlainRanges)
		marks := marksOf(1+random.IntN(n), n, 1)
		for i := range marks {
			marks[i].version = random.Uint64() >> random.IntN(round+1)
			marks[i].generation = random.Uint32() >> (round % 33)
			marks[i].id = random.Uint32() >> (round % 35)
		}
		wantRoundTrip(t, marks)
	}
}

func TestATokenThatProxiesAllowStaysPlain(t *testing.T) {
	plain := plainToken(marksOf(maxPlainRanges, maxPlainRanges, 1))
	if !bytes.Equal(PackToken(plain), plain) {
		t.Error("routers of release 0.3 could not resume it")
	}
}

// These are the checks of release 0.3, up to the one that answers HISTORY_GONE.
func TestARouterWithoutPackingTakesAPackedTokenForThatOfAnotherCluster(t *testing.T) {
	token := PackToken(plainToken(marksOf(400, 400, 1000)))
	body := token[:len(token)-4]
	wellFormed := crc32.ChecksumIEEE(body) == binary.BigEndian.Uint32(token[len(body):]) && body[0] == 1
	if !wellFormed || binary.BigEndian.Uint32(body[9:]) != allKeys.checksum() || binary.BigEndian.Uint64(body[1:]) == testCluster {
		t.Errorf("the token begins with %x", token[:tokenHeadBytes])
	}
	if _, d := parseToken(token, &issuer{cluster: testCluster + 1}, &allKeys); d.GetReason() != kvpb.Reason_REASON_HISTORY_GONE {
		t.Errorf("in another cluster: %v", d)
	}
}

func FuzzAForgedPackedTokenIsRefusedOrCoversAllHashes(f *testing.F) {
	token := PackToken(plainToken(marksOf(3, 400, 1000)))
	packed := token[tokenHeadBytes : len(token)-checksumBytes]
	for i := range 200 {
		f.Add(packed[:i])
		changed := bytes.Clone(packed)
		changed[i] ^= 0xff
		f.Add(changed)
	}
	f.Fuzz(func(t *testing.T, packed []byte) {
		for _, format := range []byte{tokenFormatWithoutIDs, tokenFormat} {
			forged := append(beginToken(nil, packedMark, allKeys.checksum(), 0), packed...)
			forged[0] = format
			marks, d := parseToken(endToken(forged), &issuer{cluster: testCluster}, &allKeys)
			if d == nil && (len(marks) > maxParts || marks[0].hashes.First != 0 || marks[len(marks)-1].hashes.Last != partition.Whole.Last) {
				t.Errorf("%d marks from %v to %v", len(marks), marks[0], marks[len(marks)-1])
			}
		}
	})
}
