package redislimit

import (
	"regexp"
	"strings"
	"sync"
)

// OfOlder returns the limit of a Redis error reply that cannot name it, or "" for any other error. Such a reply comes
// from a store of release 1.0.0-rc.2 or earlier, or from an op in a shard below feature level 14.
func OfOlder(reply string) Limit {
	reply = reply[:min(len(reply), MaxTextBytes)]
	for _, r := range olderTexts() {
		if r.text.MatchString(reply) {
			return r.limit
		}
	}
	return ""
}

type olderText struct {
	limit Limit
	text  *regexp.Regexp
}

// olderTexts is searched in order. It is frozen, like the releases and levels whose texts it has.
var olderTexts = sync.OnceValue(func() []olderText {
	return []olderText{
		{Key, startsWith(`the key (is empty|has \d+ bytes)`)},
		{Value, startsWith(
			`(a|the) value (has |would exceed )\d+ bytes`, `\d+ bytes at \d+ would make a value`, `(the fields and values of )?a stream entry ha(s|ve) more than`,
		)},
		{Member, startsWith(`a field, member or name has`, `a field and its value have`, `the name of a consumer group`)},
		{Request, startsWith(
			`the (transaction|batch|arguments|operation on a collection) ha(s|ve) (more than )?\d+ `, `XCLAIM has more than`, `a piece has \d+ elements`,
			`the offsets of the batch add up to`, `a read of one moment has`,
		)},
		{Reply, startsWith(
			`the reply would have more than`, `the transaction would return more than`, `the count is above \d+, the most random`,
			`the result of a write to a collection is too large`,
		)},
		{Work, startsWith(`the command would (read|work on) more than`, `the transaction reads more than`)},
		{Commit, startsWith(`the values that the batch makes`)},
		{Memory, startsWith(`the commit needs \d+ bytes of memory`)},
		{Level, startsWith(`the request needs feature level \d+`, `the command needs a higher feature level`)},
	}
})

// startsWith matches the error replies that begin with one of the patterns. A match further on could be an argument
// that another error quotes.
func startsWith(patterns ...string) *regexp.Regexp {
	return regexp.MustCompile("^ERR (" + strings.Join(patterns, "|") + ")")
}
