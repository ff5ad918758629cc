package redistest

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// unordered lists the commands whose replies may list their elements in any order.
var unordered = []string{
	"keys", "scan",
	"smembers", "spop", "srandmember", "sscan", "sinter", "sunion", "sdiff",
}

// Differ describes how two replies to a command differ. It returns "" if they are equal or
// differ only as docs/reference/redis.md allows.
func Differ(args []string, redis, ours string) string {
	if redis == ours {
		return ""
	}
	const unknown = "-ERR Unknown Redis command called from script"
	if redis == unknown+"\r\n" && ours == fmt.Sprintf("%s: %q\r\n", unknown, args[0]) {
		return ""
	}
	name := strings.ToLower(args[0])
	if (slices.Contains(unordered, name) && sameBulks(redis, ours)) || sameStreamReplies(name, redis, ours) {
		return ""
	}
	switch name {
	case "ttl", "expiretime":
		return near(redis, ours, 1)
	case "pttl", "pexpiretime":
		return near(redis, ours, 1000)
	case "incrbyfloat": // Miruvor does not accept infinities as numbers
		if redis == "-ERR increment would produce NaN or Infinity\r\n" && ours == "-ERR value is not a valid float\r\n" {
			return ""
		}
	case "dbsize": // Redis may report more keys, because it counts expired keys until it removes them
		if atMost(ours, redis) {
			return ""
		}
	case "get", "mget":
		if withoutCachedCounts(redis) == withoutCachedCounts(ours) {
			return ""
		}
	case "randomkey":
		if strings.HasPrefix(redis, "$") == strings.HasPrefix(ours, "$") && (redis == "$-1\r\n") == (ours == "$-1\r\n") {
			return ""
		}
	}
	return fmt.Sprintf("redis answers %.200q, this one %.200q", redis, ours)
}

// withoutCachedCounts removes the cached count, eight bytes, from each HyperLogLog in a reply. PFCOUNT updates that
// count in Redis, but not in Miruvor.
func withoutCachedCounts(answer string) string {
	parts := strings.Split(answer, "\r\nHYLL\x01\x00\x00\x00")
	for i := 1; i < len(parts); i++ {
		parts[i] = parts[i][min(8, len(parts[i])):]
	}
	return strings.Join(parts, "HYLL")
}

func atMost(a, b string) bool {
	n, ok1 := integer(a)
	m, ok2 := integer(b)
	return ok1 && ok2 && n <= m
}

func integer(answer string) (int64, bool) {
	n, err := strconv.ParseInt(strings.TrimSuffix(strings.TrimPrefix(answer, ":"), "\r\n"), 10, 64)
	return n, err == nil
}

// endOfTime is the value from which all expiry times count as equal. Miruvor supports times only up to 2^62 ms, so
// very distant times can differ from Redis's.
//
// The value is just below that limit, in seconds. Such distant times thus reach it whether a reply uses seconds or
// milliseconds.
const endOfTime = (1<<62 - 1<<42) / 1000

// near compares two replies that hold times. It returns "" if they are within the given tolerance, and otherwise
// describes the difference.
func near(redis, ours string, most int64) string {
	a, ok1 := integer(redis)
	b, ok2 := integer(ours)
	if ok1 && ok2 && a > 0 && b > 0 && (max(a-b, b-a) <= most || min(a, b) >= endOfTime) {
		return ""
	}
	return fmt.Sprintf("redis answers %q, this one %q", redis, ours)
}

// sameBulks reports whether two replies hold the same bulk strings, in any order.
func sameBulks(a, b string) bool {
	return slices.Equal(bulks(a), bulks(b))
}

// bulks returns the strings within an answer, sorted.
func bulks(answer string) []string {
	var all []string
	rest := []byte(answer)
	for len(rest) > 0 {
		line, behind, _ := bytes.Cut(rest, []byte("\r\n"))
		rest = behind
		if len(line) == 0 || line[0] != '$' {
			all = append(all, string(line))
			continue
		}
		n, err := strconv.Atoi(string(line[1:]))
		if err != nil || n < 0 || n+2 > len(rest) {
			all = append(all, string(line))
			continue
		}
		all = append(all, string(rest[:n]))
		rest = rest[n+2:]
	}
	slices.Sort(all)
	return all
}
