package memory

import "testing"

func TestSizesAreReadWithUnitsAndPrintedExactly(t *testing.T) {
	for text, want := range map[string]Size{"512MiB": 512 * MiB, "512Mi": 512 * MiB, " 1.5 gib\r\n": 1536 * MiB, "2GB": 2e9, "1000": 1000, "0": 0} {
		var got, again Size
		if err := got.Set(text); err != nil || got != want || again.Set(got.String()) != nil || again != want {
			t.Errorf("%q is %v, then %v (%v), want %v", text, got, again, err, want)
		}
	}
	for _, text := range []string{"", "-1GiB", "1,5GiB", "50%", "much", "9EiB"} {
		if err := new(Size).Set(text); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}

func TestPlansFitTheirMemory(t *testing.T) {
	for least, divide := range map[Size]func(Size) Plan{
		MinStore:  func(total Size) Plan { return new(Store).Divide(total) },
		MinRouter: func(total Size) Plan { return new(Router).Divide(total) },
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
