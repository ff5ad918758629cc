package backup

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// threeDeltas returns a chain with a base at its first delta, and the directory of its term.
func threeDeltas(t *testing.T) (x *followed, deltas []*Delta, term string) {
	x = newFollowed(t)
	f := x.follower(FollowOptions{})
	for i := range 3 {
		x.do(words("SET", "key", i))
		deltas = append(deltas, x.step(f))
	}
	return x, deltas, filepath.Join(x.at.String(), f.term)
}

func TestAnOlderDeltaDoesNotStandInForADamagedLastOne(t *testing.T) {
	x, deltas, term := threeDeltas(t)
	if err := os.Truncate(filepath.Join(term, deltaName(3)), 100); err != nil {
		t.Fatal(err)
	}
	_, err := PointAt(t.Context(), x.chains(), deltas[2].Time.Add(time.Hour))
	if !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), deltaName(3)) || !strings.Contains(err.Error(), deltas[1].Time.Format(TimeFormat)) {
		t.Errorf("the error must name the file and the time before it: %v", err)
	}
	x.mustRestore(deltas[1])
}

func TestABaseUnderTheNumberOfALaterDeltaIsDamage(t *testing.T) {
	x, deltas, term := threeDeltas(t)
	if err := os.Rename(filepath.Join(term, baseName(1)), filepath.Join(term, baseName(3))); err != nil {
		t.Fatal(err)
	}
	for _, d := range deltas {
		if p, err := PointAt(t.Context(), x.chains(), d.Time); !errors.Is(err, ErrDamaged) {
			t.Errorf("the time of delta %d gives %+v, %v", d.Number, p, err)
		}
	}
}
