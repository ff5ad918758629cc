package memory

import "testing"

func TestPlansFitTheirMemory(t *testing.T) {
	for least, divide := range map[Size]func(Size) Plan{
		MinStore:  func(total Size) Plan { return new(Store).Divide(total) },
		MinDriver: GoOnly,
	} {
		for total := least; total < 1<<40; total += total / 37 {
			p := divide(total)
			var within Size
			for _, part := range p.Within {
				within += part.Size
			}
			if p.Total() > total || within >= p.Go {
				t.Fatalf("%v are divided into %+v", total, p)
			}
		}
	}
}

func TestABudgetThatIsSetWinsAndTheBlockCacheShrinks(t *testing.T) {
	const total = 1024 * MiB
	plain, set := Store{}, Store{Log: 100 * MiB}
	plain.Divide(total)
	if p := set.Divide(total); set.Log != 100*MiB || set.BlockCache >= plain.BlockCache || p.Total() > total {
		t.Errorf("%+v, without the flag %+v", set, plain)
	}
	if p := (&Store{BlockCache: total}).Divide(total); p.Total() <= total {
		t.Errorf("the plan hides a block cache that does not fit: %+v", p)
	}
}

func TestMemtablesAndCollectionsGrowWithTheMemory(t *testing.T) {
	for _, c := range []struct{ total, memtables, collections Size }{
		{1024, 32, 32}, {2048, 152, 64}, {4096, 392, 128}, {8192, 1024, 256}, {64 << 10, 1024, 2048}, {256 << 10, 4096, 2048}, {1 << 20, 4096, 2048},
	} {
		var s Store
		s.Divide(c.total * MiB)
		if s.Memtables != c.memtables*MiB || s.Collections != c.collections*MiB || s.BlockCache != c.total*MiB/4 {
			t.Errorf("%v are divided into %+v", c.total*MiB, s)
		}
	}
}
