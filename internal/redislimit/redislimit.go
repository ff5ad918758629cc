// Package redislimit names the limits that Miruvor has and Redis lacks, and recognizes a refusal at one of them. An
// application that was written for Redis does not expect such an error, so it may retry for ever or drop its work.
// Routers count these refusals, and the placement driver explains them in the cluster's health.
//
// A refusal is recognized by its text, because nothing else survives the way from a store of any release, through an
// op's reply and a script, to the client. Quotas and overload are not such limits: they have reports of their own.
//
// The package has no state, and imports nothing of Miruvor.
package redislimit

import (
	"regexp"
	"slices"
	"strings"
)

// Limit is the name of a limit, as metrics, logs and the routers' reports give it.
type Limit string

// docs/operations/troubleshooting.md explains each limit.
const (
	Key     Limit = "key"
	Value   Limit = "value"
	Member  Limit = "member"
	Request Limit = "request"
	Reply   Limit = "reply"
	Work    Limit = "work"
	Commit  Limit = "commit"
	Time    Limit = "time"
	Memory  Limit = "memory"
	Script  Limit = "script"
	Other   Limit = "other"
)

type row struct {
	limit          Limit
	bounds, remedy string
	text           *regexp.Regexp
}

const findKeys = "`miructl kv biggest` lists the largest keys"

// rows is searched in order. Its texts include those of the stores of earlier releases.
var rows = []row{
	{Key, "the length of a key", "use keys of 1 B to 4 KiB", startsWith(
		`the key (is empty|has (more than )?\d+ bytes)`,
	)},
	{Value, "the size of a value", "split or compress the value, or store it elsewhere and pass a reference", startsWith(
		`(a|the) value (has (more than )?|would exceed )\d+ bytes`, `string exceeds maximum allowed size`, `\d+ bytes at \d+ would make a value`,
		`(the fields and values of )?a stream entry ha(s|ve) more than`, `the message has more than \d+ bytes`,
	)},
	{Member, "the size of a field, member or name", "use a shorter one, and check that `miructl cluster level` shows the highest level", startsWith(
		`a field, member or name has`, `a field and its value have`, `the name of a consumer group`, `the channel or pattern has more than`,
	)},
	{Request, "the size of a command or transaction", "send less at once", startsWith(
		`the (command|transaction|batch|arguments|operation on a collection) ha(s|ve) (more than )?\d+ `, `the request has more than \d+ MiB`,
		`XCLAIM has more than`, `a piece has \d+ elements`,
	)},
	{Reply, "the size of a reply", "read in ranges or batches, or raise --memory of routers that have under 2 GiB; " + findKeys, startsWith(
		`the reply would have more than`, `reads or returns more than`, `the transaction would return more than`, `KEYS exceeds the reply size`,
		`the command needs more than \d+ bytes of elements`, `the value is too large for DUMP`, `the count is above \d+, the most random`,
		`the result of a write to a collection is too large`,
	)},
	{Work, "the work of one command", "use fewer elements at once; " + findKeys, startsWith(
		`the command would (read|work on) more than`, `the transaction reads more than`, `Insufficient memory, transient memory for LCS`,
		`the value has too many matches`,
	)},
	{Commit, "what one script or command writes", "work in batches, or use a namespace of one shard, which allows more", startsWith(
		`(writes|uses|changes collections) more than \d+ `, `uses keys that lie among`, `has more than \d+ keys and changes`,
		`the keys and writes of the command take`, `the (value|collection) is too large for`, `the values that the batch makes`,
	)},
	{Time, "the time of a script or command", "work in batches", startsWith(
		`(Script )?exceeded the time limit of`,
	)},
	{Memory, "the memory for one script or command", "raise --memory of the routers or stores, or work in batches", startsWith(
		`Script exceeded the memory limit of`, `(the command |so many keys )?needs? more (memory than this router|than the \d+ bytes of memory)`,
		`no memory for more (subscriptions|prefixes)`, `the commit needs \d+ bytes of memory`,
	)},
	{Script, "the size or nesting of a script", "pass data as arguments, and nest less deeply", startsWith(
		`Error compiling script \(new function\): \S+ script has more than`,
	)},
	{Other, "a size or count", "follow the advice in the error", startsWith(
		`[^']*more than [^']*(; nothing was (written|changed)|, the maximum)`,
		`a router has more than \d+ bytes of such names`, `a script can ask about at most`,
	)},
}

// startsWith matches the error replies that begin with one of the patterns, after their code and an optional subject.
// A match further on could be an argument that another error quotes.
func startsWith(patterns ...string) *regexp.Regexp {
	const code, subject = `^(ERR|EXECABORT Transaction discarded because of:) `, `('[a-z_|-]+' |the transaction )?`
	return regexp.MustCompile(code + subject + "(" + strings.Join(patterns, "|") + ")")
}

// MaxTextBytes is more than any refusal at a limit has. A script's own error can have megabytes.
const MaxTextBytes = 400

// Of returns the limit that an error reply reports, or "" for any other error.
func Of(reply string) Limit {
	reply = reply[:min(len(reply), MaxTextBytes)]
	for _, r := range rows {
		if r.text.MatchString(reply) {
			return r.limit
		}
	}
	return ""
}

// Behind returns the limit behind a refusal that has the words of an ordinary error of Redis, or "". The caller must
// know that Redis would not have refused.
func Behind(reply string) Limit {
	switch {
	case strings.HasPrefix(reply, "ERR bit offset is"):
		return Value
	case strings.Contains(reply, "stack overflow"):
		return Script
	}
	return ""
}

// All lists the limits.
func All() (all []Limit) {
	for _, r := range rows {
		all = append(all, r.limit)
	}
	return all
}

// Explain says what the limit bounds, and how to stay within it. A limit of a later release is explained as [Other].
func (l Limit) Explain() (bounds, remedy string) {
	i := slices.IndexFunc(rows, func(r row) bool { return r.limit == l })
	if i < 0 {
		return Other.Explain()
	}
	return rows[i].bounds, rows[i].remedy
}
