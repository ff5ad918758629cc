package resp_test

import (
	"strings"
	"sync"
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/shard/write"
)

func TestAScanReadsPastTheKeysThatItsScriptHasDeleted(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), nil)
	c.Do(strings.Fields("MSET a 1 b 1 c 1 d 1 e 1 f 1")...)
	got := c.Do("EVAL", "redis.call('DEL', 'a', 'b', 'c') return table.concat(redis.call('SCAN', 0, 'COUNT', 2)[2])", "0")
	if got != "$2\r\nde\r\n" {
		t.Errorf("got %q", got)
	}
}

// A job's commit has several forms, and each must compare the listing.
func TestAScriptRunsAgainIfAKeyHasComeIntoItsListing(t *testing.T) {
	for form, work := range map[string]string{
		"one string": "redis.call('get', 'n') redis.call('set', 'n', 1)",
		"no write":   "",
		"wide":       "for i = 1, 17000 do redis.call('incr', 'w' .. i) end",
		"in pieces":  "for i = 1, 4 do redis.call('set', 'w' .. i, string.rep('x', 3000000)) end",
	} {
		m := resptest.NewStore()
		c := resptest.Dial(t, m, resptest.InShop)
		c.Do("set", "holder:1", "v")
		rival := strings.Replace(m.Keys()[0], "holder:1", "holder:2", 1)
		var once sync.Once
		m.Mu.Lock()
		m.Hold = func(r *kvpb.Request, _ func()) bool {
			if write.HasRanges(resptest.TxnOf(r)) || r.GetLargeTxn().GetPiece() != nil {
				once.Do(func() { m.Data.Put(rival, "v") })
			}
			return false
		}
		m.Mu.Unlock()
		if got := c.Do("eval", "local n = #redis.call('keys', 'holder:*') "+work+" return n", "1", "n"); got != ":2\r\n" {
			t.Errorf("%s: the script has seen %q holders", form, got)
		}
	}
}

func TestOverlappingListingsOfAScriptCommitTogether(t *testing.T) {
	const script = `
		local cursor, pages = '0', 0
		repeat
			local page = redis.call('scan', cursor, 'count', 2)
			cursor, pages = page[1], pages + 1
			redis.call('randomkey')
			redis.call('keys', 'c*')
		until cursor == '0'
		redis.call('del', 'a')
		return pages * 100 + redis.call('dbsize')`
	c := resptest.Dial(t, resptest.NewStore(), nil)
	c.Do(strings.Fields("MSET a 1 b 1 c 1 c2 1 e 1 f 1 g 1")...)
	if got := c.Do("eval", script, "0"); got != ":406\r\n" {
		t.Errorf("got %q", got)
	}
}
