package workload_test

import (
	"bytes"
	"compress/flate"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/tools/internal/workload"
)

func TestNoTwoIndexesShareAKey(t *testing.T) {
	for _, size := range []int{4, 5, 16, 40} {
		keys, err := workload.NewKeys(size, 1<<16)
		if err != nil {
			t.Fatal(err)
		}
		seen := map[string]uint64{}
		for i := range uint64(1 << 16) {
			key := string(keys.Key(i))
			if len(key) != size {
				t.Fatalf("key %q has %d bytes, want %d", key, len(key), size)
			}
			if other, taken := seen[key]; taken {
				t.Fatalf("size %d: %d and %d share %q", size, i, other, key)
			}
			seen[key] = i
		}
	}
}

func TestKeysAreScattered(t *testing.T) {
	keys, err := workload.NewKeys(16, 1000)
	if err != nil {
		t.Fatal(err)
	}
	var byFirst [16]int
	for i := range uint64(16000) {
		byFirst[strings.IndexByte("0123456789abcdef", keys.Key(i)[0])]++
	}
	for digit, n := range byFirst {
		if n < 800 || n > 1200 {
			t.Errorf("%d of 16000 keys begin with %x, want about 1000", n, digit)
		}
	}
}

func TestTooManyKeysForTheirSize(t *testing.T) {
	if _, err := workload.NewKeys(2, 257); err == nil {
		t.Error("257 keys of 2 hexadecimal digits")
	}
	if _, err := workload.NewKeys(2, 256); err != nil {
		t.Error(err)
	}
}

func TestFillerDoesNotCompress(t *testing.T) {
	b := make([]byte, 10_000)
	for i := range 100 {
		workload.Filler(b[100*i:100*i+100], uint64(i))
	}
	var packed bytes.Buffer
	w, err := flate.NewWriter(&packed, flate.BestCompression)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.Write(b); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	if packed.Len() < 9_900 {
		t.Errorf("10000 bytes of filler became %d", packed.Len())
	}
}

// The theory: key i is asked for with probability (1/(i+1)^theta) / zeta(n).
func TestZipfianFollowsTheTheory(t *testing.T) {
	const n, draws = 1000, 2_000_000
	d := distribution(t, "zipfian", n)
	r := rand.New(rand.NewPCG(1, 2))
	var seen [n]float64
	for range draws {
		seen[d.Next(r, n)]++
	}
	zeta := 0.0
	for i := 1; i <= n; i++ {
		zeta += math.Pow(float64(i), -0.99)
	}
	// The method is exact for the first two ranks and approximate beyond.
	for _, c := range []struct {
		first, last int
		tolerance   float64
	}{{0, 0, 0.01}, {1, 1, 0.02}, {2, 9, 0.10}, {10, 99, 0.06}, {100, 999, 0.06}} {
		want, got := 0.0, 0.0
		for i := c.first; i <= c.last; i++ {
			want += math.Pow(float64(i+1), -0.99) / zeta
			got += seen[i] / draws
		}
		if math.Abs(got/want-1) > c.tolerance {
			t.Errorf("ranks %d to %d: share %.4f, theory %.4f", c.first, c.last, got, want)
		}
	}
}

func TestUniformIsFlatAndLatestPrefersTheNewest(t *testing.T) {
	const n, draws = 100, 1_000_000
	r := rand.New(rand.NewPCG(3, 4))
	flat, newest := distribution(t, "uniform", n), distribution(t, "latest", n)
	var flatSeen, newestSeen [n]int
	for range draws {
		flatSeen[flat.Next(r, n)]++
		newestSeen[newest.Next(r, n)]++
	}
	for i, c := range flatSeen {
		if c < draws/n*95/100 || c > draws/n*105/100 {
			t.Errorf("uniform: key %d was asked for %d times, want about %d", i, c, draws/n)
		}
	}
	if newestSeen[n-1] < 10*newestSeen[n/2] {
		t.Errorf("latest: the newest key %d times, a middle one %d times", newestSeen[n-1], newestSeen[n/2])
	}
}

func TestEveryDistributionStaysBelowAGrowingCount(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		name := rapid.SampledFrom([]string{"uniform", "zipfian", "latest"}).Draw(t, "name")
		n := rapid.Uint64Range(1, 2000).Draw(t, "n")
		d, err := workload.NewDistribution(name, n)
		if err != nil {
			t.Fatal(err)
		}
		r := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 0))
		for range 50 {
			if got := d.Next(r, n); got >= n {
				t.Fatalf("%d of %d", got, n)
			}
			n += rapid.Uint64Range(0, 20).Draw(t, "grow")
		}
	})
}

func TestAMixFollowsItsProportions(t *testing.T) {
	m, err := workload.ParseMix("read=6,update=3,scan=1")
	if err != nil {
		t.Fatal(err)
	}
	g := workload.NewGenerator(m, distribution(t, m.Distribution, 1000), workload.NewPopulation(1000), 5, 0)
	var seen [workload.Kinds]int
	for range 100_000 {
		op := g.Next()
		seen[op.Kind]++
		if (op.Kind == workload.Scan) != (op.Limit > 0) {
			t.Fatalf("%v has limit %d", op.Kind, op.Limit)
		}
	}
	for kind, want := range map[workload.Kind]int{workload.Read: 60_000, workload.Update: 30_000, workload.Scan: 10_000} {
		if got := seen[kind]; got < want*97/100 || got > want*103/100 {
			t.Errorf("%v came %d times, want about %d", kind, got, want)
		}
	}
}

func TestBadMixes(t *testing.T) {
	for _, text := range []string{"", "ycsb-z", "read=x", "read=-1", "fly=1", "read=0"} {
		if m, err := workload.ParseMix(text); err == nil {
			t.Errorf("%q was taken for %v", text, m)
		}
	}
}

func TestASeedDeterminesTheOperations(t *testing.T) {
	script := func(seed, caller uint64) (ops []workload.Op) {
		m, err := workload.ParseMix("ycsb-a")
		if err != nil {
			t.Fatal(err)
		}
		g := workload.NewGenerator(m, distribution(t, m.Distribution, 100), workload.NewPopulation(100), seed, caller)
		for range 100 {
			ops = append(ops, g.Next())
		}
		return ops
	}
	first, again, other := script(1, 2), script(1, 2), script(1, 3)
	if !slices.Equal(first, again) {
		t.Error("one seed gave two scripts")
	}
	if slices.Equal(first, other) {
		t.Error("two callers follow one script")
	}
}

func TestThePopulationCountsOnlyInsertedKeys(t *testing.T) {
	p := workload.NewPopulation(10)
	first, second := p.New(), p.New()
	p.Inserted(second)
	if p.Size() != 10 {
		t.Fatalf("key %d is missing, yet the size is %d", first, p.Size())
	}
	p.Inserted(first)
	if p.Size() != 12 {
		t.Fatalf("size %d, want 12", p.Size())
	}

	var callers sync.WaitGroup
	for range 8 {
		callers.Go(func() {
			for range 1000 {
				p.Inserted(p.New())
			}
		})
	}
	callers.Wait()
	if p.Size() != 8012 {
		t.Errorf("size %d, want 8012", p.Size())
	}
}

func distribution(t *testing.T, name string, n uint64) workload.Distribution {
	t.Helper()
	d, err := workload.NewDistribution(name, n)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func TestSortedYieldsTheSameKeysInOrder(t *testing.T) {
	const count = 1000
	for _, size := range []int{3, 16, 40} {
		keys, _ := workload.NewKeys(size, count)
		var got, want []string
		for key := range keys.Sorted(count, 2, func(key []byte) int { return int(key[2] % 2) }) {
			got = append(got, string(key))
		}
		for index := range uint64(count) {
			want = append(want, string(keys.Key(index)))
		}
		slices.Sort(want)
		slices.SortStableFunc(want, func(a, b string) int { return int(a[2]%2) - int(b[2]%2) })
		if !slices.Equal(got, want) {
			t.Errorf("keys of %d B differ", size)
		}
	}
}
