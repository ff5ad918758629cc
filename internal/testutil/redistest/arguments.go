package redistest

import (
	"math/rand/v2"
	"strconv"
	"strings"
	"time"
)

// plainKeys are the keys that random sequences use. They are few, so that commands often use the same key.
var plainKeys = []string{"a", "b", "counter", "float", "\x00\xff bin", "long" + strings.Repeat("x", 300), "glob*[k]?"}

// taggedKeys are the keys for atomic multi-key commands. They have the same hash tag, so they lie in one shard.
var taggedKeys = []string{"{tag}a", "{tag}b", "x{tag}c"}

var values = []string{
	"", "0", "1", "-1", "10", "42", "9223372036854775807", "-9223372036854775808", "9223372036854775808",
	"3.0", "10.5", "-2.5e3", "5e-3", "abc", "hello world", " 12", "12 ", "+5", "007", "-0", "1e3", "nan", "inf",
	"\x00\x01\xff\r\n", strings.Repeat("v", 2000),
}

var integers = []string{
	"0", "1", "-1", "2", "7", "-13", "100", "9223372036854775807", "-9223372036854775808", "9223372036854775808",
	"-9223372036854775809", "abc", "", "1.5", " 1", "+1", "01", "-0", "1e2",
}

var floats = []string{"0", "1", "-1", "0.5", "3.0e3", "-2.25", "1e-3", "100000000", "abc", "", " 1", "1 ", "nan", "inf", "-inf", "+3", ".5", "5."}

func one(r *rand.Rand, of []string) string { return of[r.IntN(len(of))] }

func key(r *rand.Rand) string {
	if r.IntN(4) == 0 {
		return one(r, taggedKeys)
	}
	return one(r, plainKeys)
}

// readKey picks a random key to read. Occasionally it picks the empty key, which never exists.
func readKey(r *rand.Rand) string {
	if r.IntN(30) == 0 {
		return ""
	}
	return key(r)
}

// seconds and milliseconds draw a time to live: either one that outlasts the test, or an edge case such as 0 or
// "abc".
func seconds(r *rand.Rand) string {
	return one(r, []string{"100", "1000", "86400", "100", "5000", "0", "-1", "-100", "abc", "", "9223372036854775807", "9223372036854776", "1.5"})
}

func milliseconds(r *rand.Rand) string {
	return one(r, []string{"100000", "1000000", "86400000", "100000", "0", "-1", "abc", "9223372036854775807", "9223370399119966807"})
}

func unixSeconds(r *rand.Rand) string {
	if r.IntN(2) == 0 {
		return strconv.FormatInt(time.Now().Unix()+1000+r.Int64N(10_000), 10)
	}
	return one(r, []string{"1", "0", "-1", "4102444800", "abc", "9223372036854775807"})
}

func unixMilliseconds(r *rand.Rand) string {
	if r.IntN(2) == 0 {
		return strconv.FormatInt(time.Now().UnixMilli()+1_000_000+r.Int64N(10_000_000), 10)
	}
	return one(r, []string{"1", "0", "-1", "4102444800000", "abc", "9223372036854775807"})
}

// expiry draws an expiry option for SET or GETEX, together with the option's argument.
func expiry(r *rand.Rand, bare string) []string {
	switch r.IntN(6) {
	case 0:
		return []string{mixed(r, "ex"), seconds(r)}
	case 1:
		return []string{mixed(r, "px"), milliseconds(r)}
	case 2:
		return []string{mixed(r, "exat"), unixSeconds(r)}
	case 3:
		return []string{mixed(r, "pxat"), unixMilliseconds(r)}
	case 4:
		return []string{mixed(r, bare)}
	}
	return nil
}

// mixed randomizes the case of a word. With a probability of 1/3, it converts the word to upper case.
func mixed(r *rand.Rand, word string) string {
	if r.IntN(3) == 0 {
		return strings.ToUpper(word)
	}
	return word
}

// some calls f a random number of times, from 1 up to the given maximum, and returns the results.
func some(r *rand.Rand, most int, f func(*rand.Rand) string) []string {
	var all []string
	for range 1 + r.IntN(most) {
		all = append(all, f(r))
	}
	return all
}
