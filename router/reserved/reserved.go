// Package reserved names the keys that routers store for themselves. Clients can neither
// read nor write them, and scans and range deletions skip them.
//
// Routers write them only in transactions. So they exist only from feature level 3 on,
// when every router hides them.
package reserved

import "bytes"

// The reserved keys lie in [Prefix, End). No text starts with these bytes.
const (
	Prefix = "\xff\xfe\x00miruvor/"
	End    = "\xff\xfe\x00miruvor0"
)

// Refusal is the error for a client that names such a key.
const Refusal = `keys that start with "\xff\xfe\x00miruvor/" are reserved for the cluster: use another key`

// Scripts is the prefix of stored scripts. The tag keeps them in one shard.
const Scripts = Prefix + "{scripts}"

// Is reports whether a key is reserved.
func Is(key []byte) bool { return bytes.HasPrefix(key, []byte(Prefix)) }

// Script returns the key of a script's source.
func Script(sha string) []byte { return []byte(Scripts + sha) }

// Turn returns the key by which routers take turns on the keys of a tag.
func Turn(tag []byte) []byte { return []byte(Prefix + "turn{" + string(tag) + "}") }

// Around returns the parts of [start, end) that are not reserved. An empty end is open.
func Around(start, end []byte) (parts [][2][]byte) {
	if string(start) >= End || len(end) > 0 && string(end) <= Prefix {
		return [][2][]byte{{start, end}}
	}
	if string(start) < Prefix {
		parts = append(parts, [2][]byte{start, []byte(Prefix)})
	}
	if len(end) == 0 || string(end) > End {
		parts = append(parts, [2][]byte{[]byte(End), end})
	}
	return parts
}
