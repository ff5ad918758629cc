package redistest

import (
	"bufio"
	"slices"
	"strings"
)

// node is a parsed RESP reply. It holds either a single value, or the type and the items of an array, map or set.
type node struct {
	text  string
	items []node
}

func parseNode(raw string) node {
	if raw == "" || !strings.Contains("*%~", raw[:1]) || strings.HasPrefix(raw, "*-1") {
		return node{text: raw}
	}
	_, rest, _ := strings.Cut(raw, "\r\n")
	n := node{text: raw[:1]}
	for in := bufio.NewReader(strings.NewReader(rest)); ; {
		var item []byte
		if readAnswer(in, &item) != nil {
			return n
		}
		n.items = append(n.items, parseNode(string(item)))
	}
}

func (n node) equal(other node) bool {
	return n.text == other.text && slices.EqualFunc(n.items, other.items, node.equal)
}

// name returns the content of a bulk string.
func (n node) name() string {
	_, name, _ := strings.Cut(strings.TrimSuffix(n.text, "\r\n"), "\r\n")
	return name
}

// sameStreamReplies compares two replies to a stream command. It ignores times, the fields about Redis's radix tree,
// and the differences between Redis 7.0 and 7.2.
func sameStreamReplies(name, redis, ours string) bool {
	const unbalanced = "-ERR Unbalanced "
	theirs, mine := parseNode(redis), parseNode(ours)
	switch name {
	case "xread", "xreadgroup":
		return strings.HasPrefix(redis, unbalanced+"XREAD") && strings.HasPrefix(ours, unbalanced)
	case "xpending":
		return withoutTimes(theirs).equal(withoutTimes(mine))
	case "xinfo":
		old := release() == redis70
		return comparableInfo(theirs, old).equal(comparableInfo(mine, old))
	}
	return false
}

// withoutTimes clears the times in a Redis stream's list of pending entries, so that the replies of two servers can
// be compared.
func withoutTimes(list node) node {
	for _, entry := range list.items {
		if at := len(entry.items) - 2; at > 0 && strings.HasPrefix(entry.items[at].text, ":") {
			entry.items[at].text = ":"
		}
	}
	return list
}

// comparableInfo removes the parts of an XINFO reply that may differ between Redis and Miruvor. The argument "old" is
// true for Redis 7.0, which has three further differences:
//   - It lacks the field "active-time".
//   - It creates no consumer if a read returns no entries.
//   - It miscounts a group's entries after deletions.
func comparableInfo(n node, old bool) node {
	reduced := node{text: n.text}
	if len(n.items) == 0 || (n.items[0].name() != "name" && n.items[0].name() != "length") {
		for _, item := range n.items {
			if !old || !isIdleConsumer(item) {
				reduced.items = append(reduced.items, comparableInfo(item, old))
			}
		}
		return reduced
	}
	for pair := range slices.Chunk(n.items, 2) {
		field, value := pair[0].name(), pair[len(pair)-1]
		switch {
		case old && slices.Contains(strings.Fields("inactive active-time entries-read lag"), field):
			continue
		case value.text == ":-1\r\n":
		case slices.Contains(strings.Fields("radix-tree-keys radix-tree-nodes idle inactive seen-time active-time"), field),
			old && field == "consumers" && value.text[0] == ':':
			value = node{text: value.text[:1]}
		case field == "pending":
			value = withoutTimes(value)
		default:
			value = comparableInfo(value, old)
		}
		reduced.items = append(reduced.items, pair[0], value)
	}
	return reduced
}

// isIdleConsumer reports whether n, a part of an XINFO reply, describes a stream consumer without pending entries.
func isIdleConsumer(n node) bool {
	fields := map[string]string{}
	for pair := range slices.Chunk(n.items, 2) {
		fields[pair[0].name()] = pair[len(pair)-1].text
	}
	return (fields["idle"] != "" && fields["pending"] == ":0\r\n") || (fields["seen-time"] != "" && fields["pel-count"] == ":0\r\n")
}
