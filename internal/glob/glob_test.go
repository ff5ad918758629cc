package glob

import (
	"bytes"
	"testing"
)

// FuzzGlob holds the matcher to a plain one that tries everything.
func FuzzGlob(f *testing.F) {
	f.Add([]byte("a*[b-d]?"), []byte("axxcz"))
	f.Add([]byte(`\*[^]`), []byte("*"))
	f.Add([]byte("[a"), []byte("a"))
	f.Fuzz(func(t *testing.T, pattern, key []byte) {
		if len(pattern) > 12 || len(key) > 12 || len(key) == 0 {
			return
		}
		if got, want := Pattern(pattern).Matches(key), slowly(pattern, key); got != want {
			t.Fatalf("%q with %q: %v, want %v", pattern, key, got, want)
		}
		if Pattern(pattern).Matches(key) && !bytes.HasPrefix(key, Pattern(pattern).Prefix()) {
			t.Fatalf("%q matches %q, which does not begin with %q", pattern, key, Pattern(pattern).Prefix())
		}
	})
}

func slowly(p, key []byte) bool {
	if len(p) == 0 {
		return len(key) == 0
	}
	if p[0] == '*' {
		for i := range len(key) + 1 {
			if slowly(p[1:], key[i:]) {
				return true
			}
		}
		return false
	}
	if len(key) == 0 {
		return false
	}
	rest, ok := one(p, key[0])
	return ok && slowly(rest, key[1:])
}
