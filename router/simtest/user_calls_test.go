package simtest

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/shard/command"
)

// The users share few keys, so that they meet often.
var (
	plainKeys  = []string{"a", "b", "y", "z"}
	holderKeys = []string{"holder:0", "holder:1", "holder:2", "holder:3"}
	largeKeys  = []string{"large:0", "large:1", "large:2"}
	userKeys   = slices.Concat(plainKeys, holderKeys, largeKeys, []string{lockKey})
)

const (
	lockKey    = "lock"
	maxHolders = 2
	// admitScript sets a key if there are fewer than maxHolders.
	admitScript = `if #redis.call('keys', 'holder:*') >= tonumber(ARGV[2]) then return 0 end redis.call('set', KEYS[1], ARGV[1]) return 1`
	// stepsScript runs each argument as a command.
	stepsScript = `local replies = {}
		for i, step in ipairs(ARGV) do
			local words = {}
			for word in step:gmatch('%S+') do words[#words+1] = word end
			replies[i] = redis.call(unpack(words))
		end
		return replies`
	// filler makes a value large. Replies are compared without it.
	filler = "~"
)

// theme is what the users of a seed do in most of their turns.
type theme struct {
	name string
	turn func(*user)
}

var themes = []theme{
	{"pipelines", (*user).writeAndRead},
	{"listings", (*user).useHolders},
	{"flushes", (*user).flushOrFill},
	{"watch", (*user).watchOrLock},
	{"oversized", (*user).useLargeKeys},
}

// user is a client that records its operations for [checkAsOneRedis].
type user struct {
	*client
	connection int
	history    []*operation
	values     int
}

func newUser(w *world, number int) *user { return &user{client: newClient(w, number)} }

func (u *user) run() []*operation {
	defer u.disconnect()
	for range turnsPerUser {
		turn := u.world.user.theme.turn
		if u.random.IntN(5) == 0 {
			turn = themes[u.random.IntN(len(themes))].turn
		}
		turn(u)
		u.pause(4 * time.Millisecond)
	}
	return u.history
}

func (u *user) readAll() []*operation {
	defer u.disconnect()
	for _, key := range userKeys {
		if op := plain("get", key); !u.send(op) {
			u.world.t.Errorf("after the last fault: %v", op)
		}
	}
	return u.history
}

// writeAndRead sends a pipeline that mostly writes one key and then reads another.
func (u *user) writeAndRead() {
	var pipeline []*operation
	for range 1 + u.random.IntN(2) {
		keys := u.shuffled(plainKeys)
		set, get := []string{"set", keys[0], u.value()}, []string{"get", keys[1]}
		switch u.random.IntN(8) {
		case 0:
			pipeline = append(pipeline, inScript(set), plain(get...))
		case 1:
			pipeline = append(pipeline, plain(set...), inMulti(get, []string{"del", keys[2]}))
		case 2:
			pipeline = append(pipeline, plain(set...), plain("mget", keys[1], keys[2]))
		default:
			pipeline = append(pipeline, plain(set...), plain(get...))
		}
	}
	u.send(pipeline...)
}

func (u *user) useHolders() {
	keys := u.shuffled(holderKeys)
	switch u.random.IntN(5) {
	case 0, 2:
		u.send(plain("keys", "holder:*"), plain("keys", "holder:*"))
	case 1:
		u.send(plain("rename", keys[0], keys[1]), plain("rename", keys[2], keys[3]))
	default:
		u.send(plain("del", keys[1], keys[2], keys[3]))
	}
	value := u.value()
	u.send(&operation{
		kind: "admit", steps: [][]string{{"admit", keys[0], value}},
		commands: [][]string{{"eval", admitScript, "1", keys[0], value, fmt.Sprint(maxHolders)}},
	})
}

func (u *user) flushOrFill() {
	mset := []string{"mset"}
	for _, key := range plainKeys {
		mset = append(mset, key, u.value())
	}
	flush := []string{"flushdb"}
	switch u.random.IntN(12) {
	case 0, 1, 2:
		u.send(plain(flush...))
	case 3:
		u.send(inMulti(flush, mset[:3]))
	case 4:
		u.send(inScript(flush))
	case 5:
		u.send(padded(mset), plain(flush...))
	default:
		u.send(plain(mset...))
	}
	u.send(plain(append([]string{"mget"}, plainKeys...)...))
}

// padded returns an MSET with further keys that no user reads. They lie between the first and the last of plainKeys,
// and are more than a shard deletes in one step of a range deletion.
func padded(mset []string) *operation {
	op := plain(mset...)
	op.commands[0] = slices.Clone(mset)
	for i := range command.MaxDeletes {
		op.commands[0] = append(op.commands[0], fmt.Sprint("m", i), "")
	}
	return op
}

// watchOrLock changes a key either under the lock, or provided that no user has taken the lock meanwhile.
func (u *user) watchOrLock() {
	data := plainKeys[0]
	take, change, release := []string{"set", lockKey, u.value()}, []string{"set", data, u.value()}, []string{"del", lockKey}
	switch u.random.IntN(12) {
	case 0:
		u.send(inScript(take, change, release))
	case 1:
		u.send(inMulti(take, change, release))
	case 2:
		u.send(plain(take...), plain(change...), plain("flushdb"))
	case 3, 4:
		u.send(plain(take...), plain(change...), plain(release...))
	default:
		u.execUnlessLocked(data, change)
	}
}

func (u *user) execUnlessLocked(data string, change []string) {
	if !u.send(plain("watch", lockKey), plain("get", data)) {
		u.disconnect()
		return
	}
	u.pause(6 * time.Millisecond)
	read := []string{"get", data}
	exec := inMulti(read, change)
	switch u.random.IntN(4) {
	case 0:
		exec = inMulti(read)
	case 1:
		exec.commands = [][]string{{"multi"}, inScript(read, change).commands[0], {"exec"}}
	}
	exec.kind, exec.guarded = "guarded exec", true
	u.send(exec)
}

func (u *user) useLargeKeys() {
	op := plain(append([]string{"mget"}, largeKeys...)...)
	switch u.random.IntN(6) {
	case 0:
		op = plain(append([]string{"del"}, largeKeys...)...)
	case 1, 2:
		value, sent := u.value(), []string{"mset"}
		op = plain("mset", largeKeys[0], value, largeKeys[1], value, largeKeys[2], value)
		if u.world.user.realSize {
			value += strings.Repeat(filler, 3<<20)
		}
		for _, key := range largeKeys {
			sent = append(sent, key, value)
		}
		op.commands[0] = sent
	}
	op.kind = "oversized " + op.kind
	u.send(op)
}

func plain(words ...string) *operation {
	return &operation{kind: words[0], steps: [][]string{words}, commands: [][]string{words}}
}

func inMulti(steps ...[]string) *operation {
	return &operation{kind: "exec", steps: steps, commands: slices.Concat([][]string{{"multi"}}, steps, [][]string{{"exec"}})}
}

func inScript(steps ...[]string) *operation {
	var keys, args []string
	for _, step := range steps {
		keys = append(keys, step[1:min(2, len(step))]...)
		args = append(args, strings.Join(step, " "))
	}
	eval := slices.Concat([]string{"eval", stepsScript, fmt.Sprint(len(keys))}, keys, args)
	return &operation{kind: "eval", steps: steps, commands: [][]string{eval}}
}

// send sends a pipeline, records its replies, and reports whether all its operations have succeeded.
func (u *user) send(pipeline ...*operation) bool {
	w := u.world
	if u.conn == nil {
		u.conn = w.router(u.number % len(w.routers)).listener.dial()
		u.in, u.connection = bufio.NewReader(u.conn), int(w.user.connections.Add(1))
	}
	var out strings.Builder
	for _, op := range pipeline {
		op.connection, op.called, op.outcome = u.connection, w.order.Add(1), unknown
		for _, words := range op.commands {
			out.WriteString(redistest.Encode(words...))
		}
	}
	u.history = append(u.history, pipeline...)
	go func(conn io.Writer) { _, _ = io.WriteString(conn, out.String()) }(u.conn) // a pipe has no buffer
	_ = u.conn.SetReadDeadline(time.Now().Add(2 * w.patience(len(pipeline))))
	for _, op := range pipeline {
		if err := u.receive(op); err != nil {
			if !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
				w.t.Errorf("%v: %v", op, err)
			}
			break
		}
	}
	if slices.ContainsFunc(pipeline, func(op *operation) bool { return op.outcome == unknown }) {
		u.disconnect()
		if w.user.lostPipelines.Add(1) >= maxLostPipelines {
			w.calm.Store(true)
		}
	}
	return !slices.ContainsFunc(pipeline, func(op *operation) bool { return op.outcome != succeeded })
}

func (u *user) receive(op *operation) error {
	var last reply
	for range op.commands {
		last = reply{}
		if err := last.read(u.in); err != nil {
			return err
		}
	}
	op.returned, op.reply = u.world.order.Add(1), strings.Join(last.leaves(), " ")
	switch {
	case strings.HasPrefix(last.failure, "UNKNOWN"):
	case last.failure != "" && last.failure != errNoSuchKey:
		op.outcome = refused
	case op.commands[0][0] == "multi" && last.failure == "" && last.items == nil: // a watched key may have changed
		op.outcome = refused
	default:
		op.outcome = succeeded
	}
	if op.kind == "keys" && op.outcome == succeeded {
		op.reply = strings.Join(slices.Sorted(slices.Values(last.leaves())), " ")
	}
	return nil
}

// leaves returns the simple values of a reply, in order.
func (r reply) leaves() (all []string) {
	if r.items == nil {
		return []string{cmp.Or(strings.TrimRight(r.text, filler), r.failure, null)}
	}
	for _, item := range r.items {
		all = append(all, item.leaves()...)
	}
	return all
}

// value returns a value that no other write has.
func (u *user) value() string {
	u.values++
	return fmt.Sprintf("%c%d", 'A'+u.number, u.values)
}

func (u *user) shuffled(keys []string) []string {
	keys = slices.Clone(keys)
	u.random.Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
	return keys
}

func (u *user) pause(longest time.Duration) {
	time.Sleep(time.Duration(u.random.Int64N(int64(longest)))) // on the fake clock
}
