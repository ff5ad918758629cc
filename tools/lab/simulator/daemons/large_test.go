package daemons

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/internal/threshold"
	"github.com/miruvor/miruvor/shard/collection/tree"
	"github.com/miruvor/miruvor/shard/keys"
)

func TestLargeDataMeetsASplitPowerFailuresBackupsAndAStandby(t *testing.T) {
	t.Setenv("MIRUVOR_PROFILE", os.DevNull)
	t.Cleanup(threshold.UseTiny())
	waittest.InVirtualTime(t, func(t *testing.T) {
		time.Sleep(30 * 365 * 24 * time.Hour)         // a bubble begins in 2000, before the epoch of versions
		t.Cleanup(func() { time.Sleep(time.Minute) }) // in virtual time, until the last timeouts have ended
		site, chain, full := NewSite(io.Discard), t.TempDir(), t.TempDir()
		primary := &rounds{cluster: startCluster(t, site, layout{stores: 3, shards: 1})}
		primary.redis.Do("set", "{t}text", string(make([]byte, textBytes)))
		primary.write(func() {})
		primary.begin("backup follow --every 1s", chain)
		standby := &rounds{cluster: startCluster(t, site, layout{stores: 1, shards: 2, raftLog: "disk"})}
		standby.await(time.Second, func() error { return standby.miructl(t.Context(), "backup restore --dry-run --settings=false", chain) })
		standby.begin("standby follow", chain)
		standby.expect(primary.done, primary.done)

		var firstInFull, lastInFull int
		for _, event := range []func(){
			func() { primary.write(primary.losePower) },
			func() { primary.writeDuring("shard split 1 --yes --wait") },
			primary.losePower,
			func() {
				firstInFull = primary.done
				primary.writeDuring("backup create", full)
				lastInFull = primary.done
			},
		} {
			event()
			primary.awaitHealth()
			primary.expect(primary.done, primary.done)
			standby.expect(primary.done, primary.done)
		}
		primary.must(primary.miructl(t.Context(), "cluster verify"))

		for from, span := range map[string][2]int{full: {firstInFull, lastInFull}, chain: {primary.done, primary.done}} {
			restored := &rounds{cluster: startCluster(t, site, layout{stores: 1, shards: 3})}
			restored.must(restored.miructl(t.Context(), "backup restore --settings=false", from))
			restored.expect(span[0], span[1])
			restored.write(func() {})
			restored.expect(restored.done, restored.done)
		}
	})
}

// rounds writes to a cluster in numbered rounds. Each is one commit in pieces, which edits a chunked string, and adds and
// removes large members. The data follows from the number of the last round, so a torn or lost commit shows.
type rounds struct {
	*cluster
	done int
}

// roundScript can be repeated after an unknown outcome. Its arguments are the round, how many members stay, and the
// new members.
const roundScript = `if redis.call('get', KEYS[1]) == ARGV[1] then return 1 end
redis.call('setrange', '{t}text', ARGV[1] % 50 * 7, 'round ' .. ARGV[1])
redis.call('setbit', '{t}text', ARGV[1], 1)
for i = 3, #ARGV do redis.call('zadd', '{t}set', ARGV[1], ARGV[i]) end
redis.call('zremrangebyrank', '{t}set', 0, -ARGV[2] - 1)
redis.call('set', KEYS[1], ARGV[1])
return 1`

const textBytes, membersPerRound, keptMembers = 400, 10, 35

// membersOf returns members that differ only beyond the part that a leaf holds.
func membersOf(round int) (members []string) {
	for i := range membersPerRound {
		members = append(members, fmt.Sprintf("%0600d", round*membersPerRound+i))
	}
	return members
}

func dataAfter(last int) (text []byte, members []string) {
	text = make([]byte, textBytes)
	for round := 1; round <= last; round++ {
		copy(text[round%50*7:], fmt.Sprint("round ", round))
		text[round/8] |= 0x80 >> (round % 8)
		members = append(members, membersOf(round)...)
	}
	return text, members[max(0, len(members)-keptMembers):]
}

// write completes the next round. It calls midway when only some pieces of the commit are stored.
func (r *rounds) write(midway func()) {
	r.t.Helper()
	next := r.done + 1
	eval := append([]string{"eval", roundScript, "1", "{t}round", strconv.Itoa(next), strconv.Itoa(keptMembers)}, membersOf(next)...)
	r.redis.Send(redistest.Encode(eval...))
	r.await(10*latency, func() error {
		return r.findRow("a piece of a commit", keys.Pieces, func(_, _ []byte) bool { return true })
	})
	midway()
	r.await(time.Millisecond, func() error {
		answer := r.redis.Answer()
		if answer == ":1\r\n" {
			return nil
		}
		r.expect(next-1, next)
		r.redis.Send(redistest.Encode(eval...))
		return errors.New(answer)
	})
	r.done = next
	r.expectChunks()
}

// writeDuring starts miructl in the middle of a commit, and writes without a pause until it has ended.
func (r *rounds) writeDuring(command string, paths ...string) {
	r.t.Helper()
	var ended <-chan error
	r.write(func() { ended = r.begin(command, paths...) })
	for len(ended) == 0 {
		r.write(func() {})
	}
	r.must(<-ended)
	r.t.Logf("%s ended in round %d", command, r.done)
}

// expect waits until the cluster holds exactly the data of a round from first to last, and continues from that round.
func (r *rounds) expect(first, last int) {
	r.t.Helper()
	r.await(200*time.Millisecond, func() error {
		got := r.redis.Do("mget", "{t}round", "{t}text") + r.redis.Do("zrange", "{t}set", "0", "-1")
		for r.done = first; r.done <= last; r.done++ {
			if text, members := dataAfter(r.done); got == redistest.Encode(strconv.Itoa(r.done), string(text))+redistest.Encode(members...) {
				return nil
			}
		}
		return fmt.Errorf("no round from %d to %d leaves %q", first, last, strings.ReplaceAll(got, "0000", ""))
	})
	member := []byte(membersOf(r.done)[0])
	r.must(r.findRow("a member in a node of its own", keys.Nodes, func(key, value []byte) bool {
		node, _ := keys.ParseTreeKey(key)
		return tree.IsValue(node.Number()) && bytes.Contains(value, member)
	}))
}

// expectChunks holds after a write. A restore and a standby put a string whole.
func (r *rounds) expectChunks() {
	r.t.Helper()
	r.must(r.findRow("a chunked string", keys.Data, func(_, value []byte) bool {
		record, err := keys.ParseRecord(value)
		return err == nil && record.IsChunked()
	}))
}
