package simtest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Each call writes only its own token, so a value shows which calls have written it.
const tokenEnd = ";"

// padding makes the elements of a list so large that it soon has nodes besides its head.
var padding = strings.Repeat("_", 200)

// kind is the last letter of a key.
type kind byte

const (
	register kind = 'r' // SET replaces its token
	text     kind = 't' // APPEND adds one
	list     kind = 'l' // RPUSH adds one
)

func kindOf(key string) kind { return kind(key[len(key)-1]) }

var (
	oneTag     = []string{"{a}r", "{a}2r", "{a}t", "{a}l"}
	registers  = []string{"{a}r", "{a}2r", "{b}r", "cr", "dr"}
	spreadKeys = []string{"{a}r", "{a}2r", "{a}t", "{a}l", "{b}r", "{b}t", "cr", "dr", "et", "fl"}
	// allKeys has at least those that are no registers.
	allKeys = slices.Concat(spreadKeys, keysOfRouter[0], keysOfRouter[1])
)

// access is a read or write of one key.
type access struct {
	key string
	// token is empty for a read.
	token string
	// result has the tokens that a read saw, or the length after an APPEND or RPUSH.
	result string
}

func (a access) command() []string {
	switch k := kindOf(a.key); {
	case a.token == "" && k == list:
		return []string{"LRANGE", a.key, "0", "-1"}
	case a.token == "":
		return []string{"GET", a.key}
	case k == list:
		return []string{"RPUSH", a.key, a.token + padding}
	case k == text:
		return []string{"APPEND", a.key, a.token}
	}
	return []string{"SET", a.key, a.token}
}

type outcome string

const (
	unknown   outcome = "unknown"
	succeeded outcome = "succeeded"
	refused   outcome = "refused"
)

// call is one or more commands that must act as one transaction.
type call struct {
	name     string
	token    string
	accesses []access
	commands [][]string
	// results turns the replies into one result for each access, or returns the error reply.
	results func(replies []reply) (results []reply, failure string)
	// after holds the earlier calls of its pipeline that must take effect first.
	after []*call

	called, returned     int64 // see world.order
	calledAt, returnedAt time.Time
	outcome              outcome
	failure              string
}

func (c *call) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s [%d, %d] %s", c.token, c.called, c.returned, c.name)
	for _, a := range c.accesses[max(0, len(c.accesses)-12):] {
		fmt.Fprintf(&b, " %s(%s)=%s", a.command()[0], a.key, a.result[max(0, len(a.result)-24):])
	}
	fmt.Fprintf(&b, ": %s %s", c.outcome, c.failure)
	return b.String()
}

// newCall returns a random call. Scripts are frequent, so that they share rounds.
func newCall(r *rand.Rand, token string) (c *call) {
	switch r.IntN(13) {
	case 0:
		c = single(randomAccesses(r, spreadKeys, token)[0])
	case 1:
		c = mget(accessesOf(someKeys(r, registers), ""))
	case 2, 3:
		c = mset(accessesOf(someKeys(r, registers), token))
	case 4:
		c = multi(nil, randomAccesses(r, oneTag, token))
	case 5, 6:
		c = multi(nil, randomAccesses(r, spreadKeys, token))
	case 7:
		c = multi(accessesOf(someKeys(r, registers)[:1], ""), accessesOf(someKeys(r, spreadKeys), token))
	case 8:
		c = failingScript(accessesOf(someKeys(r, registers), ""))
	case 9, 10:
		accesses := randomAccesses(r, spreadKeys, token)
		c = eval("any keys", r.IntN(len(accesses)+1), accesses)
	default:
		c = usuallyWritingScript(r, token)
	}
	c.token = token
	return c
}

// someKeys returns one to three different keys.
func someKeys(r *rand.Rand, from []string) []string {
	keys := slices.Clone(from)
	r.Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
	return keys[:1+r.IntN(3)]
}

func accessesOf(keys []string, token string) (accesses []access) {
	for _, key := range keys {
		accesses = append(accesses, access{key: key, token: token})
	}
	return accesses
}

// randomAccesses reads some keys, writes them, or does both in that order.
func randomAccesses(r *rand.Rand, from []string, token string) (accesses []access) {
	for _, key := range someKeys(r, from) {
		both := []access{{key: key}, {key: key, token: token}}
		accesses = append(accesses, [][]access{both, both[:1], both[1:]}[r.IntN(3)]...)
	}
	return accesses
}

func single(a access) *call {
	return &call{name: "single", accesses: []access{a}, commands: [][]string{a.command()}, results: func(replies []reply) ([]reply, string) {
		return replies, replies[0].failure
	}}
}

func mget(reads []access) *call {
	command := []string{"MGET"}
	for _, a := range reads {
		command = append(command, a.key)
	}
	return &call{name: "MGET", accesses: reads, commands: [][]string{command}, results: itemsOfLast}
}

func itemsOfLast(replies []reply) ([]reply, string) {
	last := replies[len(replies)-1]
	return last.items, last.failure
}

func mset(writes []access) *call {
	command := []string{"MSET"}
	for _, a := range writes {
		command = append(command, a.key, a.token)
	}
	return &call{name: "MSET", accesses: writes, commands: [][]string{command}, results: func(replies []reply) ([]reply, string) {
		return make([]reply, len(writes)), replies[0].failure
	}}
}

// multi reads at most one watched key first. That read is part of the transaction if EXEC succeeds.
func multi(watched, queued []access) *call {
	c := &call{name: "MULTI", accesses: slices.Concat(watched, queued)}
	for _, a := range watched {
		c.name = "WATCH"
		c.commands = append(c.commands, []string{"WATCH", a.key}, a.command())
	}
	c.commands = append(c.commands, []string{"MULTI"})
	for _, a := range queued {
		c.commands = append(c.commands, a.command())
	}
	c.commands = append(c.commands, []string{"EXEC"})
	c.results = func(replies []reply) ([]reply, string) {
		results, failure := itemsOfLast(replies)
		switch {
		case failure == "" && results == nil:
			return nil, "a watched key has changed"
		case len(watched) == 0:
			return results, failure
		case replies[0].failure != "" || replies[1].failure != "":
			c.accesses = c.accesses[1:]
			return results, failure
		}
		return slices.Concat(replies[1:2], results), failure
	}
	return c
}

// runCommands takes each command from ARGV after its length.
const runCommands = `
local results, i = {}, 1
while i <= #ARGV do
	local n = tonumber(ARGV[i])
	local result = redis.call(unpack(ARGV, i + 1, i + n)) or ''
	results[#results + 1] = type(result) == 'table' and table.concat(result) or tostring(result)
	i = i + n + 1
end
`

// eval declares the keys of the first accesses. Routers learn about each source, so its name is in it.
func eval(name string, declared int, accesses []access) *call {
	command := []string{"EVAL", "--" + name + runCommands + "return results", strconv.Itoa(declared)}
	for _, a := range accesses[:declared] {
		command = append(command, a.key)
	}
	for _, a := range accesses {
		command = append(command, strconv.Itoa(len(a.command())))
		command = append(command, a.command()...)
	}
	return &call{name: fmt.Sprintf("EVAL(%s, %d)", name, declared), accesses: accesses, commands: [][]string{command}, results: itemsOfLast}
}

// scriptOfOneRound shares a round with its neighbours in a pipeline, even if they use other shards (X19).
func scriptOfOneRound(r *rand.Rand, token string) *call {
	c := eval("any keys", 1, accessesOf(someKeys(r, spreadKeys)[:1], token))
	c.token = token
	return c
}

// scriptOrCommand makes a pipeline switch between jobs and requests, so that it runs as a chain (X28).
func scriptOrCommand(r *rand.Rand, token string) (c *call) {
	switch r.IntN(6) {
	case 0, 1:
		c = single(randomAccesses(r, spreadKeys, token)[0])
	case 2:
		c = newCall(r, token)
	default:
		c = scriptOfOneRound(r, token)
	}
	c.token = token
	return c
}

// withoutKeys are commands that share the batch of their neighbours.
var withoutKeys = [][]string{{"SELECT", "0"}, {"PUBLISH", "news", "1"}, {"PING"}, {"UNWATCH"}}

// precedeWith adds a first command, whose reply does not matter.
func (c *call) precedeWith(command []string) {
	results := c.results
	c.commands = slices.Insert(c.commands, 0, command)
	c.results = func(replies []reply) ([]reply, string) { return results(replies[1:]) }
}

// usuallyWritingScript keeps to one tag, and gets unconfirmed reads (X23).
func usuallyWritingScript(r *rand.Rand, token string) *call {
	keys := someKeys(r, oneTag)
	accesses := accessesOf(keys, "")
	if r.IntN(16) > 0 {
		accesses = append(accesses, access{key: keys[0], token: token})
	}
	return eval("one tag", 1, accesses)
}

// failingScript reports its reads in an error, which must show one moment too.
func failingScript(reads []access) *call {
	c := eval("failing", 1, reads)
	c.commands[0][1] = runCommands + `error('<<' .. table.concat(results, '|') .. '>>')`
	c.results = func(replies []reply) (results []reply, failure string) {
		_, rest, failed := strings.Cut(replies[0].failure, "<<")
		if !failed {
			return nil, replies[0].failure
		}
		values, _, _ := strings.Cut(rest, ">>")
		for value := range strings.SplitSeq(values, "|") {
			results = append(results, reply{text: value})
		}
		return results, ""
	}
	return c
}
