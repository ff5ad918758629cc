package sentinel

import (
	"slices"
	"strings"
	"testing"
)

// scene holds the views of routers whose names are single letters.
type scene map[rune]*view

// look lets a router hear the choices of those that it sees serving, and asks it for the master.
func (s scene) look(self rune, sees string) string {
	var reports []Report
	for _, r := range sees {
		report := Report{Router: Router{RedisAddr: string(r)}}
		if r != self {
			report.Choices = s[r].choices
		}
		reports = append(reports, report)
	}
	s[self] = s[self].next(Router{RedisAddr: string(self)}, reports, nil, []name{{name: DefaultName}})
	return s[self].master("")
}

// A step "b:ab=a" says that b sees a and b, and names a. Each case runs with all assignments of
// the addresses, so that the hash cannot decide it.
func TestAHealthyRouterStaysTheMaster(t *testing.T) {
	for title, steps := range map[string]string{
		"routers start":                    "a:a=a b:ab=a a:ab=a c:abc=a a:abc=a b:abc=a",
		"a replaced router thaws":          "a:a=a b:ab=a b:b=b b:ab=b a:ab=b b:ab=b",
		"one of three loses sight of it":   "a:a=a b:abc=a c:abc=a c:c=c a:abc=a b:abc=a c:abc=a",
		"one of two was cut off":           "a:a=a b:ab=a b:b=b b:=b a:ab=a b:ab=a",
		"no router has served for a while": "a:a=a b:ab=a a:=a b:=a b:ab=a a:ab=a",
	} {
		for _, order := range []string{"xyz", "xzy", "yxz", "yzx", "zxy", "zyx"} {
			s := scene{'x': {}, 'y': {}, 'z': {}}
			renamed := strings.NewReplacer("a", order[:1], "b", order[1:2], "c", order[2:]).Replace(steps)
			for i, step := range strings.Fields(renamed) {
				sees, want, _ := strings.Cut(step[2:], "=")
				if got := s.look(rune(step[0]), sees); got != want {
					t.Errorf("%s: step %d of %q names %q", title, i+1, renamed, got)
				}
			}
		}
	}
}

func TestRoutersThatChoseAloneComeToAgree(t *testing.T) {
	s := scene{'a': {}, 'b': {}, 'c': {}}
	for r := range s {
		s.look(r, string(r))
	}
	var named []string
	for r := range s {
		named = append(named, s.look(r, "abc"))
	}
	if len(slices.Compact(slices.Clone(named))) != 1 {
		t.Errorf("they name %v", named)
	}
}
