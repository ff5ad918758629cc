package load

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/tools/internal/workload"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

// maxParent bounds the part of a prefix that the user chooses. It leaves room for a tag and for all digits of a name.
const maxParent = 1024

var (
	// runPrefix matches the end of a prefix from NewPrefix.
	runPrefix = regexp.MustCompile(`miruload-[0-9a-f]{8}/$`)
	// loadKey matches what a layout puts behind the prefix.
	loadKey = regexp.MustCompile(`^(\{[0-9a-f]+\})?[0-9a-f]{1,16}\.*$`)
)

// NewPrefix returns the prefix for the keys of one run: the parent, which may be empty, and a random name.
//
// The name is what makes a run safe among other data. No application and no other run uses it, whatever the parent
// holds. So the run needs no lock, and its keys can be told from all others even after it was killed.
func NewPrefix(parent string) (string, error) {
	if len(parent) > maxParent || !utf8.ValidString(parent) || strings.ContainsFunc(parent, unicode.IsControl) {
		return "", fmt.Errorf("prefix %.40q: give text of at most %d bytes, without control characters", parent, maxParent)
	}
	return fmt.Sprintf("%smiruload-%08x/", parent, rand.Uint32()), nil
}

// ParsePrefix accepts only a prefix that [NewPrefix] can have returned. It adds the final slash if that is missing.
func ParsePrefix(text string) (string, error) {
	prefix := strings.TrimSuffix(text, "/") + "/"
	if name := runPrefix.FindStringIndex(prefix); name == nil || name[0] > maxParent {
		return "", fmt.Errorf("%q is not the prefix of a run: give the one that miruload run has printed, which ends like miruload-5f0c91ab/", text)
	}
	return prefix, nil
}

// layout turns the index of a key into its bytes.
type layout struct {
	prefix string
	names  workload.Keys
	size   int // the bytes of a name
	// ranges gives each [target.KeysPerRange] consecutive keys a common hash tag, so that they form a range in one shard.
	ranges bool
}

// key lets the prefix and the tag lengthen a key only up to the limit of a key, so that every size works that the
// cluster accepts. The cut removes only padding, so keys stay distinct and under the prefix.
func (l layout) key(index uint64) []byte {
	var key []byte
	if l.ranges {
		key = l.rangeOf(index)
	} else {
		key = append(make([]byte, 0, len(l.prefix)+l.size), l.prefix...)
	}
	key = l.names.Append(key, index)
	return key[:min(len(key), command.MaxKey)]
}

// rangeOf returns what the keys in the range of the given key begin with.
func (l layout) rangeOf(index uint64) []byte {
	return append(strconv.AppendUint([]byte(l.prefix+"{"), index/target.KeysPerRange, 16), '}')
}
