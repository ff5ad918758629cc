package load_test

import (
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

// verify lets a store that may be broken be read, written and checked.
func verify(t *testing.T, prepare func(*store)) (v *result.Verify) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := newStore(10 * time.Millisecond)
		c := config(s, "read=1,update=1")
		c.Keys, c.Duration, c.Verify = 20, 3*time.Second, true
		prepare(s)
		v = run(t, c, true).Verify
	})
	return v
}

func TestACorrectStorePasses(t *testing.T) {
	v := verify(t, func(*store) {})
	if v.Wrong != 0 || v.Reads < 1000 || v.Unverified != 0 || v.Unknown != 0 {
		t.Errorf("%+v", v)
	}
}

func TestWritesOfUnknownOutcomeMayGoEitherWay(t *testing.T) {
	v := verify(t, func(s *store) {
		s.put = func(string, []byte) (bool, error) {
			switch {
			case s.puts < 100: // filling
				return true, nil
			case s.puts%5 == 0:
				return true, errUnknown
			case s.puts%5 == 1:
				return false, errUnknown
			}
			return true, nil
		}
	})
	if v.Wrong != 0 || v.Unknown == 0 {
		t.Errorf("%+v", v)
	}
}

func TestARefusedWriteWithoutEffectPasses(t *testing.T) {
	v := verify(t, func(s *store) {
		s.put = func(string, []byte) (bool, error) {
			if s.puts%7 == 0 {
				return false, errRefused
			}
			return true, nil
		}
	})
	if v.Wrong != 0 {
		t.Errorf("%+v", v)
	}
}

// Each case is a store with one bug and the expected report.
func TestBrokenStoresAreCaught(t *testing.T) {
	after := func(s *store, n int, then func(key string, value []byte) []byte) func(string, []byte) ([]byte, error) {
		return func(key string, value []byte) ([]byte, error) {
			if value == nil || s.gets < 100 || s.gets%n != 0 {
				return value, nil
			}
			return then(key, value), nil
		}
	}
	for bug, c := range map[string]struct {
		plant func(*store)
		says  string
	}{
		"a stale read": {func(s *store) {
			s.get = after(s, 50, func(key string, _ []byte) []byte { return s.before(key, 3) })
		}, "was acknowledged or seen before"},
		"a lost key": {func(s *store) {
			s.get = after(s, 50, func(string, []byte) []byte { return nil })
		}, "not found"},
		"another key's value": {func(s *store) {
			s.get = after(s, 50, func(key string, value []byte) []byte {
				for other, row := range s.rows {
					if other != key {
						return row
					}
				}
				return value
			})
		}, "the value of key"},
		"a flipped bit": {func(s *store) {
			s.get = after(s, 50, func(_ string, value []byte) []byte {
				bent := append([]byte(nil), value...)
				bent[30] ^= 1
				return bent
			})
		}, "no client wrote"},
		"a write that was acknowledged and not kept": {func(s *store) {
			s.put = func(string, []byte) (bool, error) { return s.puts < 100 || s.puts%50 != 0, nil }
		}, "was acknowledged or seen before"},
		// Every write ends in a broken connection and has its effect all the same.
		"a stale read between writes of unknown outcome": {func(s *store) {
			s.put = func(string, []byte) (bool, error) {
				if s.puts > 100 {
					return true, errUnknown
				}
				return true, nil
			}
			s.get = after(s, 50, func(key string, _ []byte) []byte { return s.before(key, 3) })
		}, "had replaced it"},
		"a write that was refused and kept": {func(s *store) {
			s.put = func(string, []byte) (bool, error) {
				if s.puts > 100 && s.puts%50 == 0 {
					return true, errRefused
				}
				return true, nil
			}
		}, "refused"},
	} {
		t.Run(bug, func(t *testing.T) {
			v := verify(t, c.plant)
			if v.Wrong == 0 {
				t.Fatalf("not noticed: %+v", v)
			}
			if !strings.Contains(strings.Join(v.Examples, "\n"), c.says) {
				t.Errorf("no example says %q: %q", c.says, v.Examples)
			}
		})
	}
}

func TestValuesOfAnEarlierRunAreCountedSeparately(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := newStore(10 * time.Millisecond)
		c := config(s, "read=1,update=1")
		c.Duration, c.Verify = 2*time.Second, true
		run(t, c, true)
		v := run(t, c, false).Verify
		if v.Wrong != 0 || v.Unverified == 0 {
			t.Errorf("%+v", v)
		}
	})
}

// A failed attempt may take effect long after its retry and later writes were acknowledged.
func TestARetriedFillIsNotReportedAsAStaleRead(t *testing.T) {
	var late [][2]string
	v := verify(t, func(s *store) {
		s.put = func(key string, value []byte) (bool, error) {
			if s.puts <= 20 && s.puts%2 == 0 {
				late = append(late, [2]string{key, string(value)})
				return false, errUnknown
			}
			return true, nil
		}
		s.get = func(key string, value []byte) ([]byte, error) {
			if s.gets == 500 {
				for _, l := range late {
					s.rows[l[0]] = []byte(l[1])
				}
				value = s.rows[key]
			}
			return value, nil
		}
	})
	if v.Wrong != 0 || len(late) == 0 {
		t.Errorf("%d writes came late: %+v", len(late), v)
	}
}
